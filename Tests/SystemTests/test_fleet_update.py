"""`piko fleet update`: its checks, its steps and its verdict. test_fleet_updater.py has the rules of a single device."""
# ruff: noqa: F811

import contextlib
import itertools
import json
import os
from pathlib import Path
from types import SimpleNamespace

import pytest

import abilities
from peer.http1 import Connection, wait_until
from programs import BIN, SLOW
from support.domain import DEADLINE, certificate
from support.events import call, events
from support.fleets import fleet, piko, web  # noqa: F401
from support.load import Load
from support.tokens import SECRET
from support.updates import ManagedDevice, Signer, managed, program_host, script, signer  # noqa: F401
from support.users import team  # noqa: F401


def sign(folder, signer, text):
    """Returns the text's file."""
    (folder / "update").write_text(text)
    (folder / "update.sig").write_bytes(signer.key.sign(text.encode()))
    return folder / "update"


def results(done):
    assert done.stdout, done.stderr
    return {row["device"]: row["result"] for row in json.loads(done.stdout)}


def test_a_mistake_that_the_command_can_see_reaches_no_device(fleet, managed, signer, program_host):
    device = managed()
    text = program_host.publish(script())

    def refusal(text, *flags):
        done = fleet.command("update", sign(fleet.folder, signer, text), "--all", *flags)
        assert (done.returncode, done.stdout) == (1, ""), done
        return done.stderr

    assert "line 1: has no URL" in refusal(text.replace(text.split()[2], ""))
    assert "line 2" in refusal(text.replace("linux", "windows"))
    assert "not a valid URL" in refusal(text.replace(program_host.url, "http://127.0.0.1:99999"))
    assert "answers 404" in refusal(text.replace("99.0.0", "98.0.0"))
    for status, words in (302, "only https"), (401, "no credentials"), (200, "ranges"):
        program_host.status = lambda _, status=status: status
        assert words in refusal(text)
    program_host.status = lambda _: None
    assert "openssl pkeyutl" in refusal(text, "--signature", fleet.folder / "missing")
    assert "not an Ed25519 signature" in refusal(text, "--signature", fleet.folder / "update")
    assert "no public Ed25519 key" in refusal(text, "--keys", fleet.folder / "update")
    (fleet.folder / "other.pem").write_bytes(Signer().public)
    assert "has signed this text" in refusal(text, "--keys", fleet.folder / "other.pem")
    for words in ["--all"], [fleet.folder / "update", "--revert", "--all"], [fleet.folder / "update"]:
        assert fleet.command("update", *words).returncode == 2
    assert not device.program.logged("order from the server")

    # The devices may have access that this machine lacks.
    statuses = iter([403])
    program_host.status = lambda _: next(statuses, None)
    (fleet.folder / "both.pem").write_bytes(Signer().public + signer.public)
    done = fleet.command("update", fleet.folder / "update", "--all", "--trial", "1s", "--keys", fleet.folder / "both.pem")
    assert done.returncode == 0 and "answers 403" in done.stderr and "1 updated" in done.stderr, done


def test_a_bad_program_stops_the_rollout_and_a_device_without_keys_does_not(fleet, managed, signer, program_host):
    closed, first, second = sorted((managed() for _ in range(3)), key=lambda one: one.name)
    closed.keys.unlink()

    def update(content):
        file = sign(fleet.folder, signer, program_host.publish(content))
        done = fleet.command("update", file, "--all", "--steps", "1,100%", "--trial", "1s", "-o", "json")
        assert done.returncode == 1
        return list(results(done).values())

    assert update(script("exit 1")) == ["not allowed", "failed", "not started"]
    assert update(script()) == ["not allowed", "updated", "updated"]
    assert {one.name: fleet.listed()[one.name]["update"] for one in (closed, first)} == {closed.name: None, first.name: "kept"}
    shown = json.loads(fleet.command("show", first.name, "-o", "json").stdout)["update"]
    assert (shown["status"], shown["kept"], shown["fallbacks"]) == ("kept", "99.0.0", 0)
    assert shown["serial"] == int((fleet.folder / "update").read_text().split()[1])

    done = fleet.command("update", "--revert", "--device", second.name, "--device", closed.name, "-o", "json")
    assert (done.returncode, results(done)) == (0, {closed.name: "unchanged", second.name: "reverted"})
    assert [fleet.listed()[one.name]["update"] for one in (first, second)] == ["kept", ""]
    older = sign(fleet.folder, signer, program_host.publish(script(), version="0.0.1"))
    assert results(fleet.command("update", older, "--device", second.name, "-o", "json")) == {second.name: "unchanged"}


class Visitors(Load):
    """Each client has its own node, and asks all devices in turn."""

    def __init__(self, nodes, names):
        self.nodes = nodes
        self.turns = [itertools.cycle(names) for _ in nodes]
        super().__init__(nodes[0].address, "the devices", clients=len(nodes))

    def connect(self, client):
        return Connection(self.nodes[client].address, timeout=30 * SLOW)

    def ask(self, client, connection):
        # A POST is never repeated, so no retry can hide a loss.
        answer = connection.request("POST", host=f"{next(self.turns[client])}.localhost", body=b"hello")
        assert answer.status == 200, answer
        return "close" not in answer.options()


@abilities.USER_NAMESPACES.needed
@pytest.mark.timeout(1_200 * SLOW)
@pytest.mark.parametrize("count", [5, pytest.param(30, marks=pytest.mark.soak)])
def test_a_cluster_updates_its_devices_under_traffic(team, web, signer, program_host, tmp_path, count):
    nodes = [team.add() for _ in range(3)]
    (tmp_path / "fleet.key").write_text(SECRET)
    (tmp_path / "fleet.yaml").write_text(json.dumps({"fleet": {"key_file": [str(tmp_path / "fleet.key")]}}))

    def run(*words):
        return piko(*words, *nodes[0].control, timeout=900)

    for words in ["records-key"], ["apply", tmp_path / "fleet.yaml", "--yes"]:
        done = run("server", *words)
        assert done.returncode == 0, done
    (tmp_path / "enrol.token").write_text(run("fleet", "key", "--prefix", "pump").stdout)
    content = script() if count < 30 else (BIN / "piko-agent").read_bytes()
    file = sign(tmp_path, signer, program_host.publish(content))

    def update():
        done = run("fleet", "update", file, "--all", "--steps", "5%,50%,100%", "--trial", "4s", "-o", "json")
        return done.returncode, results(done), done

    with contextlib.ExitStack() as stack:

        def device(node, **options):
            site = SimpleNamespace(
                folder=tmp_path,
                enrolment=tmp_path / "enrol.token",
                nodes=[SimpleNamespace(upstream=node.address)],
                get=lambda _, path: node.status(path),
            )
            flags = ["--connect.url", node.url, "--connect.tls.root-cas", certificate() / "cert"]
            return stack.enter_context(contextlib.closing(ManagedDevice(site, web, signer.public, flags, **options)))

        # The fifth word is the configuration file.
        small_disk = f'mount -t tmpfs -o size={len(content) + 2**21} none "$(dirname "$5")/state" && exec "$@"'
        full = device(nodes[1], prefix=["unshare", "-rm", "sh", "-c", small_disk, "-"])
        filler = Path(f"/proc/{full.program.pid}/root{full.state}/filler")
        filler.write_bytes(bytes(len(content) + 2**20))
        offline = device(nodes[2])
        others = [device(nodes[number % 3]) for number in range(count - 2)]
        offline.kill()
        wait_until(lambda: offline.name in run("fleet", "list", "--status", "offline").stdout, DEADLINE, every=0.1)
        online = [full, *others]

        with Visitors(nodes, [one.name for one in online]) as visitors:
            status, found, done = update()
            assert status == 1
            assert found == {one.name: "updated" for one in others} | {full.name: "not allowed", offline.name: "offline"}, done
            assert "too full" in done.stdout and "step 3 of 3" in done.stderr
            assert ": 1 device\n" in done.stderr or count >= 30
            table = run("fleet", "update", file, "--all").stdout
            assert full.name in table and offline.name in table and others[0].name not in table

            filler.unlink()
            offline.boot()
            wait_until(lambda: offline.facts.get("instances"), DEADLINE, every=0.1)
            status, found, done = update()
            assert status == 0
            assert found == {one.name: "unchanged" for one in others} | {full.name: "updated", offline.name: "updated"}, done
            visitors.more(len(online))
        for one in [offline, *online]:
            assert one.main_pid != one.program.pid
            assert count < 30 or "/state/update/" in os.readlink(f"/proc/{one.main_pid}/exe")
        assert [one["update"]["status"] for one in call(nodes[2], "GET", "devices")["items"]] == ["kept"] * count
        # The command has repeated each order throughout the trial.
        orders = [one for one in events(nodes[0]) if one["cause"] == "device.update"]
        assert 1 <= sum(others[0].name in one["detail"] for one in orders) <= 2
