"""How access ends: revoked tokens, removed keys, and `piko server disconnect`, at every node of a cluster; and the log of who was there."""

import os
import signal
import time

import pytest

from clusters import counter, endpoints, status
from peer import agent as agents
from peer import direct, websocket
from peer.http1 import Connection, request, wait_until
from programs import SLOW, metric
from support.commands import run
from support.load import Load
from support.reload import changed, command
from support.tokens import SECRET, bearer, refused, refused_agent, token

ALL = ["--upstream.auth.hmac-secret-key", SECRET, "--proxy.auth.hmac-secret-key", SECRET]


def write(path, text):
    """Writes beside and renames."""
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").rename(path)


async def echo(stream):
    while data := await stream.read():
        await stream.write(data)


def open_tcp(node, endpoint, headers, at=None):
    """`at`: the other node that has the endpoint, of which this one may not have heard yet."""
    if at:
        wait_until(lambda: endpoint in (endpoints(node, at.id) or []), 10 * SLOW, "the endpoint")
    client = Connection(node.proxy, timeout=20 * SLOW)
    fields = "".join(f"{name}: {value}\r\n" for name, value in headers)
    client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\n{fields}Connection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
    assert client.read_response().status == 101
    client.send("hello")
    assert client.read_exactly(5) == b"hello"
    return client


def test_a_revoked_token_ends_at_every_node(clusters, peers, endpoint, host, transport, tmp_path):
    """Its tunnels, data connections, requests and TCP connections, within two seconds; others go on."""
    tmp_path.chmod(0o755)
    path = tmp_path / "revoked.yaml"
    path.write_text("# nobody yet\n[]\n")
    nodes = clusters.start(2, arguments=[*ALL, "--server.revoked-tokens-file", path])
    stolen, sub, good = (bearer(token(jti=name, sub=owner)) for name, owner in (("stolen", "a"), ("other", "lost"), ("good", "b")))
    ends = {}
    for number, node in enumerate(nodes):
        for name, headers in (("stolen", stolen), ("lost", sub), ("good", good)):
            ends[name, number] = peers.call(
                agents.Agent.connect(node.upstream, f"{name}{number}{endpoint}", echo, headers=headers, transport=transport))
    clients = {name: open_tcp(nodes[0], f"good1{endpoint}", headers, at=nodes[1]) for name, headers in (("stolen", stolen), ("good", good))}
    through = open_tcp(nodes[0], f"stolen1{endpoint}", good, at=nodes[1])
    if transport == "direct":
        wait_until(lambda: ends["stolen", 0].pool.credential, 10 * SLOW, "a credential")
    begun = time.monotonic()
    write(path, "- jti: stolen\n- {sub: lost}\n")
    for (name, _), agent in ends.items():
        if name != "good":
            wait_until(lambda agent=agent: agent.socket.close_code == 1008, 10 * SLOW, "the end of the tunnel")
    for client in (clients["stolen"], through):
        assert client.ends(within=10 * SLOW)
    assert time.monotonic() - begun < 2 * SLOW
    for node in nodes:
        refused(node.proxy, "invalid token", stolen, host=f"good0{host}")
        refused_agent(peers, node, endpoint, "invalid token", sub)
        assert counter(node, "piko_upstreams_revoked_total") == 2
        if transport == "direct":
            with pytest.raises(websocket.Refused) as caught:
                peers.call(direct.open_data(node.upstream, f"stolen0{endpoint}", ends["stolen", 0].pool.credential))
            assert caught.value.status == 401
    clients["good"].send("still")
    assert clients["good"].read_exactly(5) == b"still"
    clients["good"].close()
    assert [agent.socket.close_code for (name, _), agent in ends.items() if name == "good"] == [None, None]
    for agent in ends.values():
        peers.call(agent.close())


def test_the_list_of_revoked_tokens_over_changes(new_node, endpoint, host, tmp_path):
    """A damaged list keeps the last good one; reloads, new workers and upgrades keep the list."""
    tmp_path.chmod(0o755)
    path = tmp_path / "revoked.yaml"
    path.write_bytes(b"\xef\xbb\xbf- jti: \"7\"\r\n")
    node = new_node(workers=2, arguments=[*ALL, "--server.revoked-tokens-file", path])
    node.expected_errors.append("the list of revoked tokens can't be read")

    def is_refused(name):
        return request(node.proxy, headers=bearer(token(jti=name)), host=host).status == 401
    assert is_refused("7") and not is_refused("8")
    for change in ("reload", "new workers", "upgrade"):
        changed(node, change)
        assert is_refused("7") and not is_refused("8")
    for damage, reason in (("", "is empty"), ("- jti: [7\n", "revoked.yaml:"), ("jti: 7\n", "is not a list"), ("- {jti: 7, sub: 8}\n", "both jti and sub"), (None, "No such file")):
        mark = node.mark()
        path.unlink() if damage is None else write(path, damage)
        assert reason in node.wait_log("^the list of revoked tokens can't be read", after=mark)["err"]
        assert is_refused("7")
    mark = node.mark()
    write(path, "- jti: 8\n")
    node.wait_log("^the list of revoked tokens has changed", after=mark)
    wait_until(lambda: is_refused("8") and not is_refused("7"), 10 * SLOW, "the new list")
    mark = node.mark()
    write(path, "[]\n")
    node.wait_log("^the list of revoked tokens has changed", after=mark, tokens=0)
    wait_until(lambda: not is_refused("8"), 10 * SLOW, "the empty list")


def test_a_revoked_token_of_one_tenant(new_node, host, tmp_path):
    tmp_path.chmod(0o755)
    path = tmp_path / "revoked.yaml"
    path.write_text("- {sub: device, tenant: acme}\n")
    tenants = "".join(f'    - {{id: {name}, auth: {{hmac_secret_key: "{SECRET}"}}, proxy_auth: {{hmac_secret_key: "{SECRET}"}}}}\n' for name in ("acme", "beta"))
    node = new_node(config=f"upstream:\n  tenants:\n{tenants}server: {{revoked_tokens_file: {path}}}\n")
    device = bearer(token(sub="device"))
    refused(node.proxy, "invalid token", device + [("x-piko-tenant-id", "acme")], host=host)
    assert request(node.proxy, headers=device + [("x-piko-tenant-id", "beta")], host=host).status == 502


@pytest.mark.parametrize("text, reason", [("- x: 1\n", 'unknown key "x"'), ("- jti:\n", "jti: has no value"), ("- tenant: a\n", "neither jti nor sub"),
                                          ("- {jti: a, tenant: a/b}\n", "is not a valid tenant name"), (None, "No such file")])
def test_a_wrong_list_is_refused_at_the_start(tmp_path, text, reason):
    path = tmp_path / "revoked.yaml"
    if text is not None:
        path.write_text(text)
    check = run("server", "check", "--server.revoked-tokens-file", path)
    assert check.returncode == 1 and "server.revoked_tokens_file: " in check.stderr and reason in check.stderr, check.stderr


def test_a_removed_key_is_no_outage(new_node, real_agent, peers, service, endpoint, host, tmp_path, transport):
    """Agents come back with the token of the new key, and no request fails; who has no new token is disconnected."""
    tmp_path.chmod(0o755)
    key, path = tmp_path / "key", tmp_path / "token"
    key.write_text(SECRET)
    path.write_text(token())
    node = new_node(workers=2, arguments=["--upstream.auth.hmac-secret-key-file", key])
    agent = real_agent(node.upstream, "http", endpoint, service().port, "--connect.token-file", path)
    stubborn = peers.call(agents.Agent.connect(node.upstream, "s" + endpoint, agents.Recorder(), headers=bearer(token()), transport=transport))
    load = Load(node.proxy, host)
    try:
        load.more(20)
        path.write_text(token("another secret of the tests, long enough"))
        write(key, "another secret of the tests, long enough")
        wait_until(lambda: len(agent.logged("^connected$")) > 1, 20 * SLOW, "the agent's return")
        wait_until(lambda: stubborn.socket.close_code == 1008, 60 * SLOW, "the end of the other one")
        load.more(20)
    finally:
        load.stop()
    assert load.failures == []
    assert request(node.proxy, host="s" + host).status == 502
    peers.call(stubborn.close())


def test_disconnect_reaches_the_whole_cluster(clusters, peers, endpoint, transport):
    nodes = clusters.start(2, arguments=ALL)

    def connect(node, name, **claims):
        return peers.call(agents.Agent.connect(node.upstream, name + endpoint, echo, headers=bearer(token(**claims)), transport=transport))
    one, other, staying = connect(nodes[0], "a", sub="x"), connect(nodes[1], "a", sub="x"), connect(nodes[1], "b", sub="y")
    client = open_tcp(nodes[0], "b" + endpoint, bearer(token(jti="c")), at=nodes[1])
    code, text = command(nodes[0], "disconnect", "--sub", "x")
    assert code == 0 and "agents: 1" in text and "- n2" in text, text
    for agent in (one, other):
        wait_until(lambda agent=agent: agent.socket.ended, 10 * SLOW, "the end of the session")
    code, text = command(nodes[1], "disconnect", "--endpoint", "b" + endpoint, "--jti", "c")
    assert code == 0 and "agents: 0" in text, text
    assert client.ends(within=10 * SLOW)
    assert staying.socket.close_code is None
    line = nodes[1].wait_log("^agent disconnected$", token_sub="x")
    assert line["reason"] == "disconnected by the server" and line["endpoint-id"] == "a" + endpoint
    assert nodes[1].logged("^agent connected$", token_sub="y")[0]["agent_addr"].startswith("127.0.0.1:")
    assert command(nodes[0], "disconnect")[0] == 2
    for agent in (one, other, staying):
        peers.call(agent.close())


@pytest.mark.parametrize("transport", ["direct"])
def test_disconnect_ends_data_connections_that_outlive_their_session(new_node, peers, endpoint, transport):
    node = new_node(workers=1)
    headers = [("x-piko-transport", "direct/1"), ("x-piko-calls", "1"), ("User-Agent", "piko/0.12.0")]
    agent = peers.call(agents.Agent.connect(node.upstream, endpoint, headers=headers))
    _, data, _ = peers.call(direct.open_data(node.upstream, endpoint, agent.answer["x-piko-credential"]))
    wait_until(lambda: metric(node, "piko_direct_connections") == 1, 10 * SLOW, "the data connection")
    peers.call(agent.abort())
    node.wait_log("^agent disconnected$")
    assert command(node, "disconnect", "--endpoint", endpoint)[0] == 0
    wait_until(lambda: metric(node, "piko_direct_connections") == 0, 5 * SLOW, "the end of the data connection")
    peers.loop.call_soon_threadsafe(data.close)


# ---- Found by review ----


@pytest.mark.parametrize("change", ["new workers", "upgrade"])
def test_a_removed_key_ends_tunnels_that_move(new_node, peers, endpoint, host, tmp_path, transport, change):
    """New workers get the tunnel after the key is gone."""
    tmp_path.chmod(0o755)
    key = tmp_path / "key"
    key.write_text(SECRET)
    node = new_node(workers=1, arguments=["--upstream.auth.hmac-secret-key-file", key])
    agent = peers.call(agents.Agent.connect(node.upstream, endpoint, agents.Recorder(), headers=bearer(token()), transport=transport))
    write(key, "another secret of the tests, long enough")
    changed(node, change)
    wait_until(lambda: agent.socket.close_code == 1008, 60 * SLOW, "the end of the tunnel")
    wait_until(lambda: request(node.proxy, host=host).status == 502, 10 * SLOW, "no data connection either")
    peers.call(agent.close())


def test_a_waiting_request_ends_with_its_token(new_node, peers, endpoint, host, tmp_path):
    """The endpoint's only agent went away a moment ago, so the request waits for it."""
    tmp_path.chmod(0o755)
    path = tmp_path / "revoked.yaml"
    path.write_text("[]")
    node = new_node(arguments=[*ALL, "--server.revoked-tokens-file", path, "--proxy.reconnect-wait", "60s"])
    agent = peers.call(agents.Agent.connect(node.upstream, endpoint, agents.Recorder(), headers=bearer(token())))
    assert request(node.proxy, headers=bearer(token()), host=host).status == 200
    peers.call(agent.abort())
    with Connection(node.proxy, timeout=20 * SLOW) as client:
        client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token(jti='x')}\r\n\r\n")
        # A request that is woken in vain waits again, and is counted again.
        wait_until(lambda: counter(node, "piko_proxy_reconnect_waits_total") >= 1, 10 * SLOW, "the request waits")
        write(path, "- jti: x\n")
        assert client.read_response().status == 401


def test_no_upgrade_forgets_the_list(new_node, host, tmp_path):
    """The new program reads the file again, and an empty one would accept everybody."""
    tmp_path.chmod(0o755)
    path = tmp_path / "revoked.yaml"
    path.write_text("- jti: x\n")
    node = new_node(arguments=[*ALL, "--server.revoked-tokens-file", path])
    node.expected_errors += ["the list of revoked tokens can't be read", "not upgraded", "not reloaded"]
    path.write_text("")
    node.wait_log("^the list of revoked tokens can't be read")
    code, text = command(node, "upgrade")
    assert code == 1 and "server.revoked_tokens_file" in text and "is empty" in text, text
    code, text = command(node, "reload", "--new-workers")
    assert code == 1 and "is empty" in text, text
    # A worker that starts meanwhile gets the last good list.
    for worker in (old := node.workers()):
        os.kill(worker, signal.SIGKILL)
    wait_until(lambda: len(set(node.workers()) - set(old)) == 2, 10 * SLOW, "new workers")
    refused(node.proxy, "invalid token", bearer(token(jti="x")), host=host)


@pytest.mark.parametrize("words, code, text", [
    ((), 2, "needs one of --tenant-id"), (("--tenant-id", "", "--sub", "x"), 2, "--tenant-id: is empty"), (("--endpoint", "a/b/c"), 1, "is not a valid endpoint name"),
    (("--endpoint", "acme/"), 1, "is not a valid endpoint name"), (("--endpoint", "beta/web", "--tenant-id", "acme"), 1, "is not an endpoint of tenant"),
    (("--agent-id", "a;b=c"), 1, "is not valid")])
def test_disconnect_ends_no_more_than_was_meant(new_node, peers, endpoint, words, code, text):
    node = new_node()
    agent = peers.call(agents.Agent.connect(node.upstream, endpoint))
    found, output = command(node, "disconnect", *words)
    assert (found, text in output) == (code, True), output
    assert not agent.socket.ended
    peers.call(agent.close())


@pytest.mark.parametrize("transport", ["mux"])
def test_orders_are_forgotten(clusters, endpoint, transport):
    """Also those from before an upgrade. Nodes that come later would carry them out."""
    node = clusters.start(2)[0]
    assert command(node, "disconnect", "--endpoint", endpoint)[0] == 0
    changed(node, "upgrade")

    def orders():
        return [entry for entry in status(node, "gossip/nodes/local")["Entries"] if entry["key"].startswith("order") and entry["value"]]
    assert len(orders()) == 1
    wait_until(lambda: not orders(), 60 * SLOW, "the end of the order")


@pytest.mark.parametrize("change", ["reload", "new workers", "upgrade"])
def test_a_revocation_just_before_a_change(new_node, peers, endpoint, tmp_path, change):
    tmp_path.chmod(0o755)
    write(path := tmp_path / "revoked.yaml", "[]")
    node = new_node(arguments=[*ALL, "--server.revoked-tokens-file", path])
    agent = peers.call(agents.Agent.connect(node.upstream, endpoint, echo, headers=bearer(token())))
    for name in ("first", "second"):
        with open_tcp(node, endpoint, bearer(token(jti=name))) as client:
            write(path, f"- jti: {name}\n")
            changed(node, change)
            assert client.ends(within=10 * SLOW)
    peers.call(agent.close())


def test_disconnects_in_a_row(clusters, peers):
    near, far = clusters.start(2)
    connected = [peers.call(agents.Agent.connect(far.upstream, f"e{number}")) for number in range(5)]
    assert [command(near, "disconnect", "--endpoint", agent.endpoint)[0] for agent in connected] == [0] * 5
    for agent in connected:
        wait_until(lambda: agent.socket.ended, 10 * SLOW, "the end of the session")
        peers.call(agent.close())
