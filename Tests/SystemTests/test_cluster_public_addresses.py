"""Without a guard or a named address, the gossip and admin ports serve only private networks. The public addresses exist only in namespaces."""
# ruff: noqa: F811

import json
import re

import pytest

from peer.http1 import request, wait_until
from programs import BIN, Program
from support.joined import DEADLINE
from support.machines import network  # noqa: F401

PUBLIC, OTHER_PUBLIC, THIRD_PUBLIC, PRIVATE = "11.1.0", "11.2.0", "11.3.0", "10.4.0"
KEY = "0123456789abcdef0123456789abcdef"
HIDDEN = ["/status/cluster/nodes", "/status/upstream/endpoints", "/status/node?forward=local", "/api/v1/users", "/metrics"]


def get(client, server, target, port=8002, **more):
    with client.inside():
        return request((server.address, port), target=target, **{"host": server.address, **more})


def members(machine):
    return sorted(row["id"] for row in json.loads(machine.get("/status/cluster/nodes").body) if row["status"] == "active")


def wait_together(*machines):
    for machine in machines:
        wait_until(lambda: members(machine) == sorted(each.id for each in machines), DEADLINE, machine.server.tail, 0.1)  # noqa: B023


def ignored(machine):
    return int(re.search(rb'piko_gossip_dropped_total{reason="public"} (\d+)', machine.get("/metrics").body)[1])


def test_only_private_networks_join_a_server_without_a_key(network):
    server, stranger, neighbour = map(network.machine, (PUBLIC, OTHER_PUBLIC, PRIVATE))
    server.start()
    stranger.start("--cluster.join", server.address, "--cluster.ready-timeout", "100ms", "--cluster.abort-if-join-fails=false")
    assert stranger.address in server.server.wait_log("gossip from a public address is ignored")["gossip_addr"]
    wait_until(lambda: ignored(server) >= 2, DEADLINE, server.server.tail, 0.1)
    assert (members(server), members(stranger)) == ([server.id], [stranger.id])
    stranger.server.kill()
    neighbour.start("--cluster.join", server.address)
    wait_together(server, neighbour)


@pytest.mark.parametrize(
    ("first", "both"),
    [
        (["--cluster.gossip.bind-addr", f"{PUBLIC}.2:8003"], []),
        (["--cluster.gossip.advertise-addr", f"{PUBLIC}.2:8003"], []),
        (["--cluster.join", f"{OTHER_PUBLIC}.2", "--cluster.ready-timeout", "100ms"], []),
        ([], ["--cluster.gossip.secret-keys", KEY]),
    ],
    ids=["bind_addr", "advertise_addr", "join", "key"],
)
def test_a_public_node_joins_once_the_operator_has_chosen(network, first, both):
    server, other = map(network.machine, (PUBLIC, OTHER_PUBLIC))
    server.start(*first, *both)
    other.start("--cluster.join", server.address, *both)
    wait_together(server, other)
    assert ignored(server) == 0
    assert get(other, server, "/status/cluster/nodes").status == 200, "a member may read the status"
    assert server.id.encode() in other.get(f"/status/node?forward={server.id}").body


def test_the_status_is_hidden_from_public_addresses(network):
    server, stranger, neighbour = map(network.machine, (PUBLIC, OTHER_PUBLIC, PRIVATE))
    server.state.mkdir(0o700)
    server.start()
    key = re.search(r"piko_admin_\S+?(?=[\"\s])", server.ask("server", "admin-key", "ops"))[0]
    for target in HIDDEN:
        refusal = get(stranger, server, target)
        assert refusal.status == 403 and b"admin.access.allow" in refusal.body, target
        assert get(stranger, server, target, headers=[("x-piko-forward", "true"), ("X-Forwarded-For", neighbour.address)]).status == 403
        assert get(stranger, server, target, headers=[("Authorization", f"Bearer {key[:-2]}00")]).status == 401, target
        assert get(stranger, server, target, headers=[("Authorization", f"Bearer {key}")]).status == 200, target
        assert get(neighbour, server, target).status == 200, target
    assert [get(stranger, server, target).status for target in ("/health", "/ready")] == [200, 200]


@pytest.mark.parametrize(
    ("flags", "status"),
    [
        (["--admin.advertise-addr", f"{PUBLIC}.2:8002"], 200),
        (["--admin.access.allow", f"{OTHER_PUBLIC}.0/24,127.0.0.1"], 200),
        (["--admin.bind-addr", "0.0.0.0:8002"], 403),
        (["--admin.access.deny", "192.0.2.1"], 403),
    ],
)
def test_only_a_named_address_or_a_guard_shows_the_status(network, flags, status):
    server, client = map(network.machine, (PUBLIC, OTHER_PUBLIC))
    server.start(*flags)
    assert [get(client, server, target).status for target in HIDDEN] == [status] * len(HIDDEN)


def test_a_cluster_with_the_original_flags_works_behind_a_public_proxy(network, program):
    first, second, proxy = map(network.machine, (PUBLIC, OTHER_PUBLIC, THIRD_PUBLIC))
    for machine, join in (first, []), (second, ["--cluster.join", first.address]):
        ports = {"proxy": 8000, "admin": 8002, "cluster.gossip": 8003}
        machine.start(*join, *(f"--{name}.advertise-addr={machine.address}:{port}" for name, port in ports.items()))
    echo = "import socket\nfor peer, _ in iter(socket.create_server(('', 3000)).accept, None):\n"
    echo += "    peer.sendall(b'HTTP/1.0 200 OK\\r\\n\\r\\n' + peer.recv(65536)); peer.close()"
    programs = [Program(first.command(*words)) for words in (["python3", "-c", echo], [BIN / "piko", "agent", "http", "web", "3000"])]
    try:
        sent = [("X-Forwarded-For", "198.51.100.7"), ("X-Forwarded-Proto", "https"), ("Authorization", "Bearer of-the-application")]

        def visit():
            return get(proxy, second, "/", port=8000, host="web.example.com", headers=sent)

        wait_until(lambda: visit().status == 200, DEADLINE, second.server.tail, 0.1)
        seen = visit().body.decode().lower()
        assert all(f"{name}: {value}".lower() in seen for name, value in sent), seen
        assert get(proxy, second, f"/status/upstream/endpoints?forward={first.id}").body == b'{"web":1}'
    finally:
        for each in programs:
            each.kill()


def test_an_upgrade_does_not_cut_off_public_members(network):
    first, second = map(network.machine, (PUBLIC, OTHER_PUBLIC))
    config = network.folder / "server.yaml"
    peers = json.dumps({"cluster": {"join": [f"{second.address}:8003"], "ready_timeout": "1s"}})
    config.write_text(peers)
    first.state.mkdir()
    first.start("--config.path", config)
    second.start("--cluster.join", first.address)
    wait_together(first, second)
    config.write_text("{}")
    upgrade = ["server", "upgrade", "--binary", BIN / "piko", *first.control]
    done = first.piko(*upgrade)
    assert done.returncode == 1 and f"add {second.address}:8003 to cluster.join" in done.stderr, done
    config.write_text(peers)
    assert first.piko(*upgrade).returncode == 0
    wait_together(first, second)
    assert first.id.encode() in second.get(f"/status/node?forward={first.id}").body
    assert ignored(first) == 0
