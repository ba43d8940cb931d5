"""`piko server setup` and `join` can be repeated and interrupted."""
# ruff: noqa: F811

import signal

from peer.http1 import wait_until
from support.joined import DEADLINE, DOMAIN
from support.machines import network  # noqa: F401
from support.packaged import OWN_FLAGS, SETUP, packaged  # noqa: F401

# Root can read this key, so only the service's start fails.
UNREADABLE_KEY = ["--proxy.tls.key", "/etc/piko/private"]


def test_a_repeated_setup_finishes_the_job_and_then_changes_nothing(packaged):
    machine = packaged()
    assert machine.run("systemctl", "restart").returncode == 0
    original = machine.config.read_text()
    machine.interrupt(signal.SIGKILL, "daemon-reload", *SETUP)
    assert not machine.is_public()

    assert machine.json(*SETUP) == {"changed": True, "missing": []}
    assert machine.is_public()
    assert [file.read_text() for file in machine.config.parent.glob("server.yaml.*")] == [original]

    pid = machine.pid
    assert machine.json(*SETUP) == {"changed": False, "missing": []}
    assert machine.run("piko", *SETUP).stdout.startswith(f"The service already runs with these settings.\n{DOMAIN} has")
    for flags in ["--server.workers", "many"], ["--proxy.tls.key", "/missing"], ["--no-such-flag"]:
        assert machine.run("piko", *SETUP, *flags).returncode != 0
    assert machine.json("server", "info")["pid"] == pid, "a bad flag never stops a working server"


def test_a_dry_run_says_whether_the_service_would_restart(packaged):
    machine = packaged()
    original = machine.config.read_text()
    assert machine.json(*SETUP, "--dry-run")["changed"]
    assert machine.config.read_text() == original

    machine.json(*SETUP)
    written, pid = machine.config.read_text(), machine.pid
    assert not machine.json(*SETUP, "--dry-run")["changed"]
    assert machine.json(*SETUP, "--dry-run", "--proxy.timeout", "5m")["changed"]
    assert machine.run("piko", *SETUP, "--dry-run", "--proxy.tls.key", "/missing").returncode == 1
    assert (machine.config.read_text(), machine.json("server", "info")["pid"]) == (written, pid)


def test_setup_ignores_signals_while_it_restarts_the_service(packaged):
    machine = packaged()
    for number, step, delay in (signal.SIGINT, "daemon-reload", "2s"), (signal.SIGHUP, "restart", "3s"):
        done = machine.interrupt(number, step, *SETUP, "--proxy.timeout", delay)
        assert done.returncode == 0 and "Waiting for piko-server.service" in done.stderr, done
        assert machine.is_public() and delay in machine.config.read_text()


def test_a_failed_setup_restores_the_last_configuration_that_ran(packaged):
    machine = packaged()
    machine.json(*SETUP)
    machine.run("install", "-m", "600", "/etc/piko/key", "/etc/piko/private")

    def check_fallback(expected):
        done = machine.run("piko", *SETUP, *UNREADABLE_KEY)
        assert done.returncode == 1 and "runs with its previous configuration again" in done.stderr, done
        assert machine.config.read_text() == expected and machine.is_public()

    working = machine.config.read_text()
    machine.interrupt(signal.SIGKILL, "restart", *SETUP, *UNREADABLE_KEY)
    assert machine.run("systemctl", "restart").returncode == 1
    check_fallback(working)

    # This file runs, although its command never learns that.
    machine.interrupt(signal.SIGKILL, "restart", *SETUP, "--proxy.timeout", "5m")
    assert machine.run("systemctl", "restart").returncode == 0
    check_fallback(machine.config.read_text())


def test_only_the_same_join_of_a_running_member_succeeds_again(packaged):
    first, second = packaged(), packaged()
    first.json(*SETUP)
    invite = first.json("server", "invite-node", "--address", first.address)
    assert (invite["changed"], invite["flags"]) == (True, []) and invite["token"] in invite["command"]
    join = ["server", "join", invite["address"], *OWN_FLAGS]
    done = second.interrupt(signal.SIGINT, "stop", *join, "--json", stdin=invite["token"] + "\n")
    assert (done.returncode, done.stdout) == (0, '{"changed":true}\n'), done
    wait_until(lambda: second.json("server", "info")["ready"], DEADLINE, every=0.2)

    pids = first.pid, second.pid
    wait_until(lambda: all(node["lasting"] for node in second.json("nodes", "list")), DEADLINE, every=0.2)
    assert second.json(*join) == {"changed": False}
    assert "already a member" in second.run("piko", "server", "join", first.address, "--address", second.address, *OWN_FLAGS).stdout
    assert not second.json("server", "setup", "--domain", DOMAIN, *OWN_FLAGS)["changed"]
    assert not first.json(*SETUP)["changed"]
    assert (first.pid, second.pid) == pids

    def check_refusal(*words):
        done = second.run("piko", *words)
        assert done.returncode == 1 and "already has a node's state" in done.stderr, done

    check_refusal(*join, "--proxy.timeout", "5m")
    check_refusal(*join, "--address", "10.0.2.9")
    for stranger in "10.0.9.2", f"{first.address}:8004", second.address:
        check_refusal("server", "join", stranger, *OWN_FLAGS)
    assert second.run("piko", "server", "backup", "/run/backup").returncode == 0
    check_refusal("server", "restore", "/run/backup", *OWN_FLAGS)
    second.run("systemctl", "stop")
    check_refusal(*join)
