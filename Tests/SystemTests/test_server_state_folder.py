"""A node serves with its state, or not at all."""
# ruff: noqa: F811

import json

import pytest

from peer.http1 import wait_until
from programs import BIN, ENVIRONMENT, Program
from support.domain import new_site, piko  # noqa: F401
from support.joined import DEADLINE, joined  # noqa: F401
from support.shortage import LASTING, shortage  # noqa: F401


def test_no_flag_makes_a_server_ignore_the_node_in_the_default_folder(joined, program, tmp_path):
    (tmp_path / "piko").symlink_to(joined(2).nodes[1].state)
    (tmp_path / "own.yaml").write_text("grace_period: 1s")
    home = {"XDG_STATE_HOME": str(tmp_path)}
    ports = [f"--{port}.bind-addr=127.0.0.1:0" for port in ("proxy", "upstream", "admin", "cluster.gossip")]
    for flags in ports, [*ports, "--config.path", tmp_path / "own.yaml"]:
        done = piko("server", *flags, environment=home)
        assert done.returncode == 1 and f"add --server.state-dir {tmp_path}/piko" in done.stderr, done
    separate = ["--server.state-dir", "", "--server.workers", 1, "--server.control-socket", tmp_path / "s"]
    program("server", *ports, *separate, environment=home).wait_log("server ready")


def test_a_joined_node_without_records_serves_nobody(joined):
    cluster = joined(2)
    first, second = cluster.nodes
    for node in cluster.nodes:
        node.server.kill()
    (second.state / "records").unlink()
    second.server = Program([BIN / "piko", "server", "--server.state-dir", second.state, "--cluster.ready-timeout", "100ms"])
    second.server.wait_log("server ready")
    wait_until(lambda: "serves nobody" in str(second.status("problems")), DEADLINE, second.server.tail, 0.1)
    second.server.expected_errors.append("not upgraded")
    assert "serves nobody" in second.run("upgrade").stderr
    assert second.ask_admin("/ready").status == 503
    with pytest.raises(ConnectionRefusedError):
        second.get("ada")
    first.start(*cluster.first_words)
    wait_until(lambda: second.ask_admin("/ready").status == 200, DEADLINE, second.server.tail, 0.1)
    assert second.get("ada").status == 502


def test_a_ready_node_grants_claims_while_its_peers_are_gone(joined, program, service):
    first, second = joined(2).nodes
    ada = first.invite("ada", "--host", "shop.example.test")
    for node in first, second:
        node.server.kill()
    second.start("--server.state-dir", second.state, "--cluster.ready-timeout", "100ms")
    program("agent", "http", "ada", service().port, *second.agent_flags(ada), "--host", "shop.example.test").wait_log("^connected")


def test_a_move_fails_rather_than_leave_a_file_behind(new_site, shortage, monkeypatch, tmp_path):
    site, config, new = new_site(), tmp_path / "server.yaml", tmp_path / "new"
    site.stop()
    place = site.flags.index("--server.state-dir")
    site.flags[place:place + 2] = ["--config.path", config]
    config.write_text(json.dumps({"server": {"state_dir": str(site.state)}}))
    with monkeypatch.context() as patch:
        for name, value in shortage.environment.items():
            patch.setitem(ENVIRONMENT, name, value)
        site.start()
    site.server.expected_errors.append(".")
    files = [site.state / name for name in ("revoked.yaml", "agents.key", "clients.key")]
    config.write_text(json.dumps({"server": {"state_dir": str(new)}}))
    for call in (f"open {file}" for file in files):
        with shortage.of(call, times=LASTING):
            done = piko("server", "reload", *site.control)
        assert done.returncode == 1 and "cannot copy" in done.stderr, (call, done)
    assert piko("server", "reload", *site.control).returncode == 0
    for file in files:
        assert (new / file.relative_to(site.state)).read_bytes() == file.read_bytes()
