"""Three TLS nodes with all features on at once, under seeded random operator actions and faults.

    script/soak everything
    PYTHONPATH=Tests/SystemTests .venv/bin/python -m everything --seed 17 --minutes 1

A run is a row of rounds. Each round has graceful actions, during which nothing may fail, and then faults, during which requests
may fail until the cluster has recovered. A run ends with a restart of all nodes. checks.py lists what must hold.

The seed decides the actions and their order. No verdict depends on speed: each wait is for a condition, and PIKO_SLOW stretches the
deadlines. PIKO_BIN names the folder of the programs. A failed run keeps its logs and files.

To add a feature, write a `Feature` (feature.py) in features/, and list it in features/__init__.py.
"""
