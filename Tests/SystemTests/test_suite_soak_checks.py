"""Each check of `script/soak everything` can fail: a run that is sabotaged for one check fails that check and no other."""

import pytest

from everything.checks import PATIENCE, Check
from everything.run import Run
from everything.sabotage import SABOTAGES


@pytest.mark.soak
@pytest.mark.timeout(10 * PATIENCE)
@pytest.mark.parametrize("name", [check.name.lower() for check in Check])
def test_a_sabotage_fails_its_own_check(name, tmp_path):
    findings = Run(tmp_path, seed=1).play(SABOTAGES[name].scenario)
    assert SABOTAGES[name].is_caught(findings), findings.report()
