"""Every file of system tests belongs to an area of Tests/README.md, and the short run covers every area."""

import fnmatch
import re

from programs import ROOT

FOLDER = ROOT / "Tests/SystemTests"
# Each area, with the names of its older files.
AREAS = dict(re.findall(r"^\| `([a-z]+)` \|.*\|(.*)\|$", (ROOT / "Tests/README.md").read_text(), re.MULTILINE))


def area_of(test):
    name = test.removeprefix("test_").partition(".py")[0]
    for area, older in AREAS.items():
        if any(fnmatch.fnmatch(name, pattern) for pattern in re.findall("`(.*?)`", older)):
            return area
    return name.partition("_")[0]


def test_every_file_has_an_area():
    assert [file.name for file in FOLDER.glob("test_*.py") if area_of(file.name) not in AREAS] == []


def test_the_short_run_covers_every_area():
    listed = re.findall("^test_.*", (FOLDER / "short.txt").read_text(), re.MULTILINE)
    assert set(map(area_of, listed)) == set(AREAS)
