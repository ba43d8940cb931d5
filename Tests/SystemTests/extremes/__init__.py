"""The parts of test_config_extremes.py: the keys, their extreme values, and a trial of the programs with them."""
