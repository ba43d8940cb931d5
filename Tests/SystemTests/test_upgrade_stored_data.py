"""This build opens what every release has stored, whole. Tests/Stored has the folders, and script/record-state writes them."""

import json
import re
import shutil

import pytest

from programs import BIN, ROOT
from stored.checks import open_copy
from stored.site import STORED
from support.confinement import is_sanitized

FACTS = {file.parent.name: json.loads(file.read_text()) for file in sorted(STORED.glob("*/facts.json"))}
FOLDERS = [name for name, facts in FACTS.items() if not facts.get("only_backup")]
BACKUPS = [name for name, facts in FACTS.items() if "backup" in facts["files"]]
# Visits that the releases admitted, and that are refused on purpose since 0.12.0.
STRICTER = {"a stranger at an entry before a guard": 403, "a private tenant at an SNI port without tenants": "closed"}


@pytest.fixture
def copy(name, tmp_path, peers):
    if is_sanitized():
        pytest.skip("a sanitizer's runtime must be loaded before the clock")
    with open_copy(STORED / name, tmp_path / "copy", BIN, peers) as one:
        yield one


def check_server(copy):
    copy.check_listings()
    copy.check_usage()
    copy.check_access_history()
    copy.check_access(STRICTER)
    copy.check_no_damage()


@pytest.mark.parametrize("name", FOLDERS)
def test_a_state_folder_opens(copy):
    copy.start_recorded_servers()
    copy.import_tenants()
    copy.check_rate_limit()
    check_server(copy)
    copy.check_events()
    copy.check_machines()
    copy.stop_servers()
    assert not list(copy.folder.glob("*/state/peers"))

    # Now the folder has what this build has saved.
    copy.start_recorded_servers()
    check_server(copy)
    copy.check_events()
    copy.check_exchanges()
    copy.check_suspensions()
    copy.stop_servers()
    copy.check_no_damage()


@pytest.mark.parametrize("name", BACKUPS)
def test_a_backup_restores(copy):
    copy.restore()
    assert ("piko tenants import" in copy.servers["server"].log) == copy.import_tenants()
    check_server(copy)
    copy.check_restored_events()
    copy.check_machines()
    copy.stop_servers()

    copy.restart_restored()
    check_server(copy)
    copy.check_restored_events()
    copy.check_suspensions()
    copy.stop_servers()


@pytest.mark.parametrize("name", ["0.12.0"])
def test_a_backup_replaces_one_whose_tenants_were_imported(copy):
    copy.restore()
    assert copy.import_tenants()
    settings = copy.folder / "server/state/node.yaml"
    settings.write_text(re.sub(r".*tenants_dir.*\n", "", settings.read_text()))
    shutil.rmtree(copy.folder / "server/state/restored-tenants")
    copy.manage("server", "reload")
    copy.check_listings()
    copy.manage("server", "backup", "../backup")


def test_every_finished_release_has_a_folder():
    versions = re.findall(r"^## (\d+\.\d+\.\d+)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    versions += [f"0.{minor}.0" for minor in range(1, 12)]  # The changelog has only the last two releases.
    unfinished = re.search(r'"([\d.]+)"', (ROOT / "Sources/Base/BuildInfo.swift").read_text())[1]
    assert set(versions) - set(FOLDERS) <= {unfinished}
    for version in set(versions) & set(FOLDERS):
        assert FACTS[version]["openings"], version
        assert FACTS[version].get("exchanges") or not FACTS[version].get("devices"), version
