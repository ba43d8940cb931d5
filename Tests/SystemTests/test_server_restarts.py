"""Stopping and starting: one server on a state folder, a slow shutdown, and process 1 of a container."""
# ruff: noqa: F811

import contextlib
import json
import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

import abilities
from peer.http1 import wait_until
from programs import BIN
from support.domain import DEADLINE, new_site, piko, succeeds  # noqa: F401
from support.reload import changed, command, configure

pytestmark = [pytest.mark.usefixtures("backend", "transport"), pytest.mark.parametrize("backend, transport", [("auto", "direct")])]

IN_USE = "another server is running on"


def stored_in(folder):
    folder.mkdir(exist_ok=True)
    return json.dumps({"server": {"state_dir": str(folder)}})


def is_refused(folder):
    ports = [f"--{port}.bind-addr=127.0.0.1:0" for port in ("proxy", "upstream", "admin", "cluster.gossip")]
    done = piko("server", *ports, "--server.state-dir", folder, "--server.control-socket", folder / "s")
    return done.returncode == 1 and f"{IN_USE} {folder}" in done.stderr


def test_a_state_folder_has_one_server(new_node, tmp_path):
    node = new_node(config=stored_in(tmp_path))
    assert is_refused(tmp_path)
    changed(node, "upgrade")
    assert is_refused(tmp_path)
    node.kill()
    new_node(config=stored_in(tmp_path))


def test_a_reload_moves_only_into_a_free_folder(new_node, tmp_path):
    holder = new_node(config=stored_in(tmp_path / "a"))
    node = new_node(config=stored_in(tmp_path / "b"))
    node.expected_errors.append(IN_USE)
    configure(node, stored_in(tmp_path / "a"))
    code, said = command(node, "reload")
    assert code == 1 and IN_USE in str(said)
    assert holder.stop() == 0
    changed(node, "reload")


def test_a_server_runs_where_it_cannot_lock(new_node, tmp_path):
    (tmp_path / "server.lock").mkdir()
    new_node(config=stored_in(tmp_path)).wait_log("cannot lock the state folder")


def test_a_slow_shutdown_says_what_it_waits_for(new_node, program, endpoint, host):
    node = new_node()
    with socket.create_server(("127.0.0.1", 0)) as service:
        agent = program("agent", "http", endpoint, service.getsockname()[1], "--connect.url", f"http://127.0.0.1:{node.upstream[1]}")
        agent.wait_log("^connected")
        service.settimeout(DEADLINE)
        with socket.create_connection(node.proxy) as client, contextlib.ExitStack() as accepted:
            client.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            # The agent first tries the service with an empty connection.
            wait_until(lambda: accepted.enter_context(service.accept()[0]).recv(1), DEADLINE)
            for stopping in (agent, node):
                stopping.process.terminate()
                line = stopping.wait_log("waiting for open streams")
                assert line["endpoints"] == [endpoint] and "grace_period" in line["hint"]


@pytest.mark.parametrize("text, expected", [("{}", "5s"), ("grace_period: 7s", "7s")])
def test_an_installed_share_has_a_short_grace_period_unless_it_sets_one(new_node, program, endpoint, tmp_path, text, expected):
    node = new_node()
    (tmp_path / "agent.yaml").write_text(text)
    flags = ["--connect.url", f"http://127.0.0.1:{node.upstream[1]}", "--config.path", tmp_path / "agent.yaml"]
    agent = program("agent", "tcp", endpoint, node.admin[1], *flags, environment={"PIKO_DEFAULT_GRACE_PERIOD": "5s"})
    agent.wait_log("^connected")
    assert agent.stop() == 0
    assert agent.wait_log("draining")["grace_period"] == expected


@abilities.NAMESPACES.needed
@pytest.mark.parametrize("words", ["server", "agent start", "server check"])
def test_an_early_sigterm_stops_process_1(tmp_path, words):
    """The program waits for its configuration, which is a pipe."""
    pipe = tmp_path / "config"
    os.mkfifo(pipe)
    parent = subprocess.Popen(["unshare", "--pid", "--kill-child", "--mount-proc", BIN / "piko", *words.split(), "--config.path", pipe])
    try:
        with pipe.open("w"):
            os.kill(int(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text()), signal.SIGTERM)
            assert parent.wait(DEADLINE) == 128 + signal.SIGTERM
    finally:
        parent.kill()


def test_tenants_put_reads_its_input(new_site):
    site = new_site()
    succeeds("tenants", "put", "acme", "-", *site.control, stdin="limits: {max_tunnels: 4711}")
    assert "only with -i" in piko("tenants", "put", "acme", "-", *site.control).stderr
    assert "4711" in succeeds("tenants", "show", "acme", *site.control)
