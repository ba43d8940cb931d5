"""A device's links and addresses change, and its agent is reloaded and upgraded. Its streams wait or are cut as docs/streams.md says."""

# ruff: noqa: F811

import json
import re
import signal
import socket
import time

import pytest

import programs
from peer import agent as agents
from peer.http1 import wait_until
from programs import BIN, SLOW, Program
from support import releases
from support.poor_link import Talk, device  # noqa: F401
from support.tokens import SECRET, token

in_session = pytest.mark.parametrize("transport", ["mux"])
ADD_ROUTE = "ip route add default via 10.88.0.1"


def open_talk(device):
    talk = device.talk()
    assert talk.lives(20 * SLOW)
    return talk


def assert_cut(talk, seconds):
    talk.socket.settimeout(seconds * SLOW)
    with pytest.raises(ConnectionResetError):
        talk.socket.recv(1)


def test_a_better_link_cuts_only_when_the_old_one_loses_its_carrier(device):
    talk, router = open_talk(device), device.router.host
    router.run("ip", "link", "add", "wifi", "type", "veth", "peer", "name", "wifi", "netns", device.host.name)
    for number, side in enumerate((router, device.host), 1):
        side.run("sh", "-ec", "echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter")
        side.run("sh", "-ec", f"ip address add 10.88.1.{number}/24 dev wifi; ip link set wifi up")
    mark = device.agent.mark()
    device.host.run("ip", "route", "replace", "default", "via", "10.88.1.1")
    device.agent.wait_log("^connected$", after=mark, **{"endpoint-id": "tcp"})
    device.recovery()
    assert talk.lives(20 * SLOW)
    router.run("ip", "link", "set", "lan", "down")
    assert_cut(talk, 15)


def test_a_replaced_address_cuts_at_once(device):
    talk = open_talk(device)
    device.host.run("sh", "-ec", f"ip address flush dev lan; ip address add 10.88.0.3/24 dev lan; {ADD_ROUTE}")
    assert_cut(talk, 10)


@pytest.mark.soak
def test_streams_wait_for_a_link_that_returns(device):
    talk = open_talk(device)
    device.host.run("ip", "link", "set", "lan", "down")
    talk.say()
    device.agent.wait_log("connection to server lost", 60, **{"endpoint-id": "tcp"})
    device.host.run("sh", "-ec", f"ip link set lan up; {ADD_ROUTE}")
    assert talk.lives(90 * SLOW)


def test_a_stop_in_a_gap_ends_within_the_grace_period(device):
    talk = open_talk(device)
    settings = json.loads(device.file.read_text())
    settings["grace_period"] = "1s"
    settings["listeners"][1]["timeout"] = "3m"
    device.file.write_text(json.dumps(settings))
    device.agent.send_signal(signal.SIGHUP)
    device.agent.wait_log("listener drains")
    assert talk.lives(20 * SLOW)
    with device.router.dropping():
        device.agent.send_signal(signal.SIGTERM)
        assert device.agent.wait(8) == 0


def test_a_listeners_id_outlasts_all_but_a_restart(program, tmp_path):
    file = tmp_path / "agent.yaml"

    def ids_after(action):
        """Each step has a new server, so that no earlier attempt counts. It returns the IDs of two listeners of one endpoint."""
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(20 * SLOW)
            connect = {"url": f"http://127.0.0.1:{server.getsockname()[1]}"}
            file.write_text(json.dumps({"connect": connect, "listeners": [{"endpoint_id": "web", "addr": 1}] * 2}))
            result = action()
            ids = set()
            while len(ids) < 2:
                with server.accept()[0] as connection:
                    ids.update(re.findall(rb"x-piko-listener: (\w+)", connection.recv(65536)))
            return ids, result

    def start():
        return program("agent", "start", "--config.path", file)

    first, agent = ids_after(start)
    assert ids_after(lambda: agent.send_signal(signal.SIGHUP))[0] == first
    upgraded, _ = ids_after(lambda: agent.send_signal(signal.SIGUSR2))
    programs.kill(agent.wait_log("handing over")["pid"], signal.SIGKILL)
    assert agent.wait() == 0
    assert upgraded == first
    assert not ids_after(start)[0] & first


@pytest.mark.parametrize("holder", ["pump", "another"])
@in_session
def test_a_successor_extends_only_its_own_holders_token(new_node, program, real_forward, service, tmp_path, holder):
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET])
    forward, file, life = real_forward(node.proxy, "ssh"), tmp_path / "agent.yaml", 8 * SLOW
    listener = {"endpoint_id": "ssh", "protocol": "tcp", "addr": service(agents.echo).port}

    def configure(host, **claims):
        """With another URL, the old tunnel can't renew its token by itself."""
        connect = {"url": f"http://{host}:{node.upstream[1]}", "transport": "mux", "token": token(**claims)}
        file.write_text(json.dumps({"connect": connect, "listeners": [listener], "grace_period": "1s"}))

    configure("127.0.0.1", seconds=life, sub="pump")
    expiry = time.monotonic() + life
    agent = program("agent", "start", "--config.path", file)
    agent.wait_log("^connected$")
    talk = Talk(forward.address)
    assert talk.lives(20 * SLOW)
    configure("localhost", seconds=3600, sub=holder)
    agent.send_signal(signal.SIGHUP)
    if holder == "another":
        return assert_cut(talk, 20)
    wait_until(lambda: not talk.lives(20 * SLOW) or time.monotonic() > expiry + 2, 60 * SLOW, every=0.3)
    assert talk.lives(20 * SLOW)


@pytest.mark.soak
@pytest.mark.parametrize("keep_alive, is_pinged", [("30s", True), ("5m", False)])
@in_session
def test_only_default_replicas_get_extra_pings(new_node, real_agent, real_forward, service, keep_alive, is_pinged):
    """A stopped agent that is pinged counts as silent within seconds."""
    node = new_node()
    share = [node.upstream, "tcp", "ssh", service(agents.echo).port, "--connect.keep-alive", keep_alive, "--grace-period", "1s"]
    agent = real_agent(*share)
    talk = Talk(real_forward(node.proxy, "ssh").address)
    assert talk.lives(20 * SLOW)
    real_agent(*share)
    time.sleep(3)  # the first ping, after a second, announces the interval
    agent.send_signal(signal.SIGSTOP)
    try:
        end = time.monotonic() + 20
        wait_until(lambda: node.logged("does not answer") or time.monotonic() > end, 60)
        assert bool(node.logged("does not answer")) == is_pinged
    finally:
        agent.send_signal(signal.SIGCONT)


@pytest.mark.soak
@pytest.mark.parametrize("server", ["current", "previous"])
@in_session
def test_upgrades_from_and_back_to_the_previous_release(new_node, real_forward, service, tmp_path, server):
    old, link = releases.built(releases.PREVIOUS), tmp_path / "piko-agent"
    node = new_node(command=lambda _, *words: [(BIN if server == "current" else old) / "piko", *words])
    forward = real_forward(node.proxy, "ssh")
    link.symlink_to(old / "piko-agent")
    agent = Program([link, "agent", "tcp", "ssh", service(agents.echo).port, "--connect.url", f"http://127.0.0.1:{node.upstream[1]}"])
    pids, talks = [agent.pid], []
    try:
        agent.wait_log("^connected$")
        for folder in BIN, old, BIN:
            talks.append(Talk(forward.address))
            assert talks[-1].lives(20 * SLOW)
            link.unlink()
            link.symlink_to(folder / "piko-agent")
            mark = agent.mark()
            programs.kill(pids[-1], signal.SIGUSR2)
            pids.append(agent.wait_log("handing over", after=mark)["pid"])
            agent.wait_log("^draining$", after=mark)
        assert all(talk.lives(20 * SLOW) for talk in talks)
    finally:
        for pid in pids:
            programs.kill(pid, signal.SIGKILL)
        agent.kill()
