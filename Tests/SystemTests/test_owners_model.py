"""A few seeded histories of the model test. `script/soak owners` plays hundreds, also on three nodes with faults."""

import pytest

from owners import histories
from owners.machine import OneNode
from programs import SLOW


@pytest.mark.timeout(600 * SLOW)
@pytest.mark.parametrize("seed", [1, 2, 4, 5])
def test_the_seven_rules_hold(seed):
    """On version 0.4.0, these four histories break six of the rules."""
    histories.play(OneNode, histories.draw(OneNode, seed, length=14))
