"""The decisions of script/check mutations: which lines it chooses, which tests it runs, and what it remembers. Nothing is built."""

import sys

import pytest

from programs import ROOT

sys.path.append(str(ROOT / "Tests"))

from Mutations import choice, switchboard, trials  # noqa: E402
from Mutations.build import suspects  # noqa: E402
from Mutations.progress import Group, Progress  # noqa: E402
from Mutations.report import verdict  # noqa: E402
from Mutations.runner import Result  # noqa: E402
from Mutations.switches import Switch, with_switches  # noqa: E402

UNIT, SYSTEM = Group("WireTests.Heads", "1"), Group("test_a.py", "1")
QUICK, SLOW, LONG = "test_a.py::quick", "test_a.py::slow", "test_a.py::long"


def switch(number=0, path="Sources/Wire/A.swift", line=1, kind="true", offsets=range(0)):
    return Switch(number, path, kind, offsets, range(line, line + 1), range(1, 10), f"code {line}")


class FakeRunner:
    """`fails` takes a test's name and the numbers of the switches that are on."""

    def __init__(self, fails):
        self.fails = fails
        self.runs = []

    def run(self, names, switches_on, seconds_max):
        self.runs.append(names)
        return [Result(name, not self.fails(name, set(switches_on))) for name in names]


@pytest.fixture
def progress(tmp_path):
    """Switch 0 affects every test, switch 1 only a broken one."""
    progress = Progress(tmp_path / "journal", [UNIT, SYSTEM], {0, 1})
    broken = Result("test_a.py::broken", False, 0, 0b11)
    progress.note_recording(SYSTEM, [Result(LONG, True, 60, 1), Result(SLOW, True, 5, 1), Result(QUICK, True, 0.1, 1), broken])
    progress.note_recording(UNIT, [Result(UNIT.name, True, 1, 1)])
    yield progress
    progress.close()


def try_to_the_end(progress, fails, count=1, functions=16):
    runner = FakeRunner(fails)
    switches = [switch(number, f"Sources/{number % functions}.swift") for number in range(count)]
    for one in switches:
        while trials.try_alone(progress, one, runner):
            pass
    for group in progress.groups.values():
        while trials.try_together(progress, switches, group, runner):
            pass
    return runner.runs


def test_places_name_folders_files_and_lines():
    switches = [switch(line=2), switch(line=3), switch(line=5), switch(path="Sources/Wireless/B.swift")]
    assert choice.within(switches, [choice.Place.parse("Sources/Wire/")]) == switches[:3]
    assert choice.within(switches, [choice.Place.parse("Sources/Wire/A.swift:3-5")]) == switches[1:3]
    assert choice.within(switches, [choice.Place.parse("Sources/Wire/A.swift:2")]) == switches[:1]


def test_a_diff_chooses_only_its_added_lines():
    places = choice.added_lines("+++ Sources/Wire/A.swift\n@@ -1,2 +1,0 @@\n@@ -4 +3 @@ f\n@@ -7,0 +6,2 @@\n")
    assert [one.lines.start for one in choice.within([switch(line=line) for line in range(1, 10)], places)] == [3, 6, 7]


def test_a_sample_depends_on_its_seed_and_outlasts_other_edits():
    switches = [switch(line=line) for line in range(50)]
    order = choice.shuffled(switches, 1)
    assert order != choice.shuffled(switches, 2)
    assert choice.shuffled(switches[1:], 1) == [one for one in order if one != switches[0]]


def test_switches_nest():
    switches = [switch(1, offsets=range(3, 4)), switch(2, kind="unmet", offsets=range(3, 7)), switch(3, offsets=range(6, 7)),
                switch(4, kind="skipped", offsets=range(10, 13))]
    assert with_switches(b"if a, b { f() }", switches).endswith(
        b"if mutation_true(1, a), mutation_true(3, b), !mutation_is_on(2) { if !mutation_is_on(4) { f() } }")


def test_a_compiler_error_drops_only_nearby_switches():
    condition, statement = switch(line=5), switch(line=2, kind="skipped")
    switches = [condition, statement, switch(path="Sources/B.swift", line=5)]
    assert suspects(switches, condition.path, 5, "cannot convert value") == [condition]
    assert suspects(switches, condition.path, 5, "'x' used before being initialized") == [statement]
    assert suspects(switches, condition.path, 20, "cannot convert value") == []


def test_the_switchboard_reports_each_mark_once(tmp_path):
    board = tmp_path / "board"
    switchboard.create(board, 3, [0, 2])
    created = board.read_bytes()
    board.write_bytes(created[:-1] + b"\1")
    assert [switchboard.take_affecting(board) for _ in range(2)] == [0b100, 0]
    assert board.read_bytes() == created == b"\1\0\0\0\1\0"


def test_a_survivor_passes_all_affected_tests_cheapest_first(progress):
    assert try_to_the_end(progress, lambda name, on: False) == [[UNIT.name], [QUICK, SLOW], [LONG]]
    assert [verdict(progress, number)[0] for number in (0, 1)] == ["survived", "survived unreached"]


def test_the_first_failure_ends_the_trial(progress):
    assert [LONG] not in try_to_the_end(progress, lambda name, on: name == SLOW and 0 in on)
    assert progress.catcher(0).name == SLOW


def test_a_test_that_also_fails_without_the_switch_catches_nothing(progress):
    try_to_the_end(progress, lambda name, on: name == SLOW)
    assert verdict(progress, 0)[0] == "survived" and SLOW in progress.unreliable


def test_a_single_failure_catches_nothing(progress):
    failures = iter([True])
    try_to_the_end(progress, lambda name, on: next(failures, False))
    assert verdict(progress, 0)[0] == "survived"


@pytest.fixture
def crowded(tmp_path):
    """Sixteen switches affect ten long tests."""
    progress = Progress(tmp_path / "journal", [SYSTEM], set(range(16)))
    progress.note_recording(SYSTEM, [Result(f"{LONG}{number}", True, 60, 0xFFFF) for number in range(10)])
    yield progress
    progress.close()


def test_survivors_share_one_run_of_their_later_tests(crowded):
    runs = try_to_the_end(crowded, lambda name, on: False, count=16)
    assert runs == [[f"{LONG}0"]] * 16 + [[f"{LONG}{number}" for number in range(1, 10)]]
    assert {verdict(crowded, number)[0] for number in range(16)} == {"survived"}


@pytest.mark.parametrize("fails, caught", [
    (lambda on: on & {3, 4, 15}, [3, 4, 15]),
    (lambda on: on >= {2, 3}, []),
    (lambda on: True, []),
], ids=["each", "only-together", "always"])
def test_a_shared_failure_catches_only_the_switches_that_cause_it_alone(crowded, fails, caught):
    try_to_the_end(crowded, lambda name, on: name == f"{LONG}7" and fails(on), count=16)
    assert [verdict(crowded, number)[0] for number in range(16)] == ["caught" if number in caught else "survived" for number in range(16)]


def test_a_switch_hides_no_other_in_its_function(crowded):
    try_to_the_end(crowded, lambda name, on: name == f"{LONG}7" and 0 in on and 8 not in on, count=16, functions=8)
    assert [number for number in range(16) if crowded.catcher(number)] == [0]


def test_a_run_of_one_switch_repeats_the_tests_that_it_passed_beside_others(crowded, tmp_path):
    def fails(name, on):
        return name == f"{LONG}7" and 0 in on and 1 not in on

    try_to_the_end(crowded, fails, count=16)
    assert verdict(crowded, 0)[0] == "survived"
    alone = Progress(tmp_path / "journal", [SYSTEM], {0})
    try_to_the_end(alone, fails)
    assert verdict(alone, 0)[0] == "caught"
    alone.close()


def test_a_later_run_goes_on_and_repeats_only_edited_tests(progress, tmp_path):
    trials.try_alone(progress, switch(), FakeRunner(lambda name, on: False))
    progress.journal.write('{"half a')
    progress.close()
    resumed = Progress(tmp_path / "journal", [UNIT, SYSTEM], {0, 1})
    assert verdict(resumed, 0)[0] == "undecided"
    assert try_to_the_end(resumed, lambda name, on: False) == [[QUICK, SLOW], [LONG]]
    resumed.close()
    edited = Group(UNIT.name, "2")
    again = Progress(tmp_path / "journal", [edited, SYSTEM], {0, 1})
    assert again.unrecorded() == [edited]
    again.note_recording(edited, [Result(UNIT.name, True, 1, 1)])
    assert try_to_the_end(again, lambda name, on: False) == [[UNIT.name]]
    again.close()
