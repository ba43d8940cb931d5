"""Streams in retired tunnels and at silent agents: their tokens, their quota and their bill."""

# ruff: noqa: F811

import signal
import socket
import time

import pytest

from clusters import Balancer
from peer import agent as agents
from peer.http1 import request, wait_until
from programs import SLOW, metric
from support.admin import usage
from support.fast_clock import HOUR, clock  # noqa: F401
from support.fleets import CLUSTER_KEY
from support.poor_link import Download, Talk, device  # noqa: F401
from support.reload import changed
from support.tenants import KEYS
from support.tokens import SECRET, token

in_session = pytest.mark.parametrize("transport", ["mux"])


def replace(path, text):
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").replace(path)


def is_cut(stream, seconds):
    stream.socket.settimeout(seconds)
    try:
        while stream.socket.recv(65536):
            pass
    except TimeoutError:
        return False
    except OSError:
        pass
    return True


@pytest.mark.parametrize("next_node, end", [(0, "expiry"), (1, "revocation")])
@in_session
def test_a_renewed_token_covers_the_retired_tunnel(clusters, peers, real_agent, real_forward, service, tmp_path, next_node, end):
    path, revoked, life = tmp_path / "token", tmp_path / "revoked", 8 * SLOW
    revoked.write_text("[]")
    flags = [*CLUSTER_KEY, "--upstream.auth.hmac-secret-key", SECRET, "--server.revoked-tokens-file", revoked]
    nodes = clusters.start(next_node + 1, tls=True, arguments=flags)
    forward = real_forward(nodes[0].proxy, "ssh")
    balancer = Balancer(peers, [nodes[0].upstream])

    def renew():
        replace(path, token(seconds=life, sub="pump", jti="one"))

    renew()
    agent = real_agent(balancer.address, "tcp", "ssh", service(agents.echo).port, "--connect.token-file", path)
    ssh = Talk(forward.address)

    def talk_until(condition):
        def step():
            renew()
            assert ssh.lives(20 * SLOW)
            return condition()

        wait_until(step, 60 * SLOW, every=0.3)

    talk_until(lambda: True)
    balancer.targets = [nodes[next_node].upstream]
    changed(nodes[0], "new workers")
    talk_until(lambda: len(agent.logged("^connected$")) == 2)
    deadline = time.monotonic() + life + 2
    talk_until(lambda: time.monotonic() > deadline)
    if end == "revocation":
        replace(path, token(sub="pump", jti="one"))
        replace(revoked, '[{"jti": "one"}]')
    assert is_cut(ssh, 30 * SLOW)


@pytest.mark.parametrize("backend", ["epoll"])
@in_session
def test_a_new_keys_token_covers_the_retired_tunnel_even_if_it_ends_sooner(clock, new_node, real_agent, real_forward, service, tmp_path):
    key, path, new_key = tmp_path / "key", tmp_path / "token", SECRET[::-1]
    key.write_text(SECRET)
    path.write_text(token(seconds=2 * HOUR, sub="pump"))
    node = new_node(workers=1, arguments=["--upstream.auth.hmac-secret-key-file", key])
    agent = real_agent(node.upstream, "tcp", "ssh", service(agents.echo).port, "--connect.token-file", path, "--grace-period", "1s")
    ssh = Talk(real_forward(node.proxy, "ssh").address)
    assert ssh.lives(20 * SLOW)
    replace(path, token(new_key, seconds=HOUR, sub="pump"))
    replace(key, new_key)
    wait_until(lambda: len(agent.logged("^connected$")) == 2, 20 * SLOW, "the agent's return")
    # A tunnel that stays with a removed key is closed after 30 s.
    clock.run(40, step=1)
    assert ssh.lives(20 * SLOW)
    ssh.socket.close()


@in_session
def test_another_agents_token_does_not_cover_a_retired_tunnel(new_node, real_agent, real_forward, service):
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET])
    forward = real_forward(node.proxy, "ssh")
    share = [node.upstream, "tcp", "ssh", service(agents.echo).port, "--grace-period", "5m", "--connect.token"]
    leaving = real_agent(*share, token(seconds=8 * SLOW, sub="pump"))
    ssh = Talk(forward.address)
    assert ssh.lives(20 * SLOW)
    leaving.send_signal(signal.SIGTERM)
    real_agent(*share, token(seconds=3600, sub="pump"))
    assert is_cut(ssh, 20 * SLOW)
    leaving.wait()


@in_session
def test_a_silent_agent_costs_neither_time_nor_quota(new_node, real_agent, real_forward, service):
    tenant = f"{{id: acme, public: true, limits: {{max_streams: 2}}, auth: {{hmac_secret_key: '{KEYS['acme']}'}}}}"
    node = new_node(workers=2, config=f"upstream: {{tenants: [{tenant}]}}\nproxy: {{reconnect_wait: 0s}}\n")
    forward = real_forward(node.proxy, "db", "--connect.tenant-id", "acme")
    flags = ["--connect.tenant-id", "acme", "--connect.token", token(KEYS["acme"])]
    agent = real_agent(node.upstream, "tcp", "db", service(agents.echo).port, *flags)

    def is_full():
        return request(node.proxy, host="other.example.com", headers=[("x-piko-tenant-id", "acme")]).status == 429

    staying, closing = Talk(forward.address), Talk(forward.address)
    assert staying.lives(20 * SLOW) and closing.lives(20 * SLOW) and is_full()
    agent.send_signal(signal.SIGSTOP)
    try:
        closing.socket.sendall(b"last words")
        closing.socket.shutdown(socket.SHUT_WR)
        node.wait_log("does not answer", 60)
        billed = usage(node)["acme"]["tunnel_seconds"]
        wait_until(lambda: not is_full(), 40 * SLOW, "a free stream", every=0.5)
        # The log line may precede the last count, which covers up to 5 s. At least 9 s have passed.
        assert usage(node)["acme"]["tunnel_seconds"] <= billed + 5
    finally:
        agent.send_signal(signal.SIGCONT)
    assert staying.lives(20 * SLOW)
    assert closing.socket.recv(100) == b"last words"

    def new_stream():
        talk = Talk(forward.address)
        return talk if talk.lives(20 * SLOW) else talk.socket.close()
    later = wait_until(new_stream, 20 * SLOW, "a stream in the free place")
    with later.socket, staying.socket:
        assert is_full(), "the stream that stayed open still counts"


def test_only_nodes_send_notices(node):
    for headers in [], [("x-piko-forward", "true")]:
        assert request(node.proxy, target="/_piko/v1/notice/61/same/1", host="a.example.com", headers=headers).status == 404


@pytest.mark.soak
def test_data_connections_outlast_a_gap_that_ends_their_session(device):
    """The agent then sends its old credential, as it does after a real loss."""
    wait_until(device.serves_tcp, 30 * SLOW)
    wait_until(lambda: metric(device.holder, "piko_direct_connections") > 0, 20 * SLOW)
    for _ in range(20):
        before = metric(device.holder, "piko_direct_streams_total")
        talk = device.talk()
        assert talk.lives(20 * SLOW)
        if metric(device.holder, "piko_direct_streams_total") > before:
            break
    else:
        pytest.fail("no stream used a data connection")
    with device.router.dropping():
        talk.say()
        device.agent.wait_log("connection to server lost", 60, **{"endpoint-id": "tcp"})
    device.recovery()
    assert talk.lives(90 * SLOW)
    assert not is_cut(talk, 25)


@pytest.mark.soak
@pytest.mark.parametrize("change", ["address", "mapping"])
def test_visitors_learn_that_a_device_has_moved(device, change):
    streams = []
    for _ in range(3):
        streams += [device.talk(), Download(device.entrance.proxy)]
        assert all(stream.lives(20 * SLOW) for stream in streams[-2:])
        device.recovery()
    if change == "mapping":
        device.router.forget_mappings()
    else:
        device.host.run("sh", "-c", "ip address flush dev lan; ip address add 10.88.0.3/24 dev lan; ip route add default via 10.88.0.1")
    began = time.monotonic()
    assert all(is_cut(stream, 70 * SLOW) for stream in streams)
    print(f"all streams were cut after {time.monotonic() - began:.0f} s")
