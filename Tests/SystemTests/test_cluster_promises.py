"""Each promise holds after every transition. Tests/README.md says how to add one."""

import contextlib
import itertools
import os
import random

import pytest

from programs import SEED, SLOW
from promises.owners import OWNERS
from promises.promise import Place
from promises.run import Run
from promises.site import Site, Source
from promises.table import TABLE
from promises.transitions import TRANSITIONS
from support.ports import releasing_ports

NAMES = os.environ.get("PIKO_PROMISES", "").split()
CLUSTERS = list(itertools.product(OWNERS, Source))
ORDER = random.Random(SEED).sample(TRANSITIONS, len(TRANSITIONS))


def name_of(value):
    if isinstance(value, list):
        return "-".join(map(name_of, value))
    return value.value if isinstance(value, Source) else value.__name__.lower()


def cross(folder, owner, source, transitions, share_of_pairs):
    assert set(NAMES) <= {kind.__name__ for kind in TABLE}, "PIKO_PROMISES names an unknown class"
    dice = random.Random(f"{SEED} {owner.__name__} {source}")
    with releasing_ports(), contextlib.closing(Site(folder, source)) as site:
        site.start()
        run = Run(site, dice)
        for kind in TABLE:
            if owner not in kind.leaves_out and (not NAMES or kind.__name__ in NAMES):
                run.add(kind, owner, is_pair=dice.random() < share_of_pairs and Place.SECOND not in kind.leaves_out)
        try:
            run.start()
            for transition in transitions:
                run.cross(transition)
        finally:
            run.close_streams(run.promises)


@pytest.mark.timeout(600 * SLOW)
@pytest.mark.parametrize(
    "owner, source, transitions", [(*cluster, ORDER[place :: len(CLUSTERS)]) for place, cluster in enumerate(CLUSTERS)], ids=name_of
)
def test_sample(tmp_path_factory, owner, source, transitions):
    """The transitions are dealt out among the clusters."""
    cross(tmp_path_factory.mktemp("promises"), owner, source, transitions, share_of_pairs=0.25)


@pytest.mark.soak
@pytest.mark.timeout(1800 * SLOW)
@pytest.mark.parametrize("share_of_pairs", [0, 1], ids=["alone", "pairs"])
@pytest.mark.parametrize("owner, source", CLUSTERS, ids=name_of)
def test_whole_table(tmp_path_factory, owner, source, share_of_pairs):
    cross(tmp_path_factory.mktemp("promises"), owner, source, ORDER, share_of_pairs)


def test_whatever_is_left_out_has_a_reason():
    for kind in TABLE:
        for case, reason in kind.leaves_out.items():
            assert case in [*TRANSITIONS, *OWNERS, Place.SECOND] and reason, kind
