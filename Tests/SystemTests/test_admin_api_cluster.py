"""Tenants that come through the API: in a cluster, beside users and files, and over reloads, upgrades and restarts."""
# ruff: noqa: F811

import contextlib
import json
import signal
import socket
import ssl
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from peer import agent as agents
from peer.http1 import Connection, wait_until
from programs import SLOW, SOAK
from support.api import Api, admin_of, admin_port, new_key
from support.domain import DEADLINE, piko, succeeds
from support.fleets import fleet, web  # noqa: F401
from support.tokens import bearer
from support.users import team  # noqa: F401


def curl(*words):
    done = subprocess.run(["curl", "-sS", "--fail-with-body", "--noproxy", "*", *words], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return json.loads(done.stdout)


def test_a_customer_from_start_to_end_with_only_curl(team, program, web):
    one, two, three = team.add(), team.add(), team.add()
    api = admin_of(one)
    document = curl(f"{api.url}/api/v1/openapi.json")
    paths = document["paths"].items()
    routes = {item[method]["operationId"]: (method, path) for path, item in paths for method in item if method != "parameters"}

    def call(node, operation, **body):
        method, path = routes[operation]
        url = Api(admin_port(node)).url + document["servers"][0]["url"] + path.format(name="acme")
        return curl("-X", method.upper(), url, "-H", f"Authorization: Bearer {api.credential}", *(["-d", json.dumps(body)] if body else []))

    invite = one.invite("ada")
    started = time.monotonic()
    added = call(one, "putTenant", domains=["acme.localhost"], claims={"hosts": ["shop.example.com"]})
    assert sorted(added["nodes"]["confirmed"]) == ["node0", "node1", "node2"]
    agent_token, client = call(one, "createToken")["token"], bearer(call(one, "createToken", role="client")["token"])
    agent = two.agent(program, agent_token, "http", "web", web, "--connect.tenant-id", "acme", "--host", "shop.example.com")

    def answers(status, nodes=(one, two, three)):
        wait_until(lambda: all(node.get("web.acme", headers=client).status == status for node in nodes), DEADLINE, f"status {status}")

    answers(200, [three])
    # In the everyday run, this would measure the eight tests beside it.
    if SOAK:
        assert time.monotonic() - started < 2 * SLOW
    answers(200)
    assert three.get("web.acme").status == 401
    assert three.get("forward", headers=[*client, ("x-piko-tenant-id", "acme"), ("x-piko-endpoint", "web")]).status == 200
    assert all(node.admits(invite, "ada-web") for node in team.nodes)
    assert call(three, "getTenant")["state"] == "online"
    wait_until(lambda: api.names("claims?search=acme") == ["shop.example.com"], DEADLINE)

    call(three, "changeTenant", suspended=True)
    answers(403)
    wait_until(lambda: call(one, "getTenant")["endpoints_online"] == 0, DEADLINE)
    shares = [node.status("usage")[0]["requests"] for node in team.nodes]
    assert min(shares) > 0 and call(two, "getUsage")["requests"] == sum(shares)
    call(two, "changeTenant", suspended=False)
    answers(200)

    call(three, "removeTenant")
    wait_until(lambda: two.status("upstream/endpoints") == {} and api.names("claims") == [], DEADLINE)
    agent.kill()
    # A later tenant of that name inherits nothing.
    assert call(two, "putTenant", domains=["acme.localhost"])["id"] != added["id"]
    wait_until(lambda: call(one, "getUsage")["requests"] == 0, DEADLINE)
    answers(401)
    assert [len(node.server.logged("^audit$", action="tenant.remove")) for node in team.nodes] == [0, 0, 1]


@pytest.mark.soak
def test_a_node_that_lacks_a_change_is_named_and_catches_up(team):
    one, two = team.add(), team.add()
    api = admin_of(one)
    api("PUT", "tenants/acme")
    two.server.send_signal(signal.SIGSTOP)
    with ThreadPoolExecutor() as pool:
        usage = pool.submit(api.send, "GET", "tenants/acme/usage")
        done = piko("server", "admin-key", "late", *one.control)
    two.server.kill()
    assert done.returncode == 1 and "node1" in done.stderr
    assert usage.result().status == 502 and b"node1" in usage.result().body
    api.send("DELETE", "tenants/acme")
    piko("server", "admin-key", "--revoke", "test", *one.control)
    two.start()
    Api(admin_port(two), api.credential)("GET", "tenants", status=401)
    assert Api(admin_port(two), done.stdout.strip()).names("tenants") == []


def test_tenants_and_changes_survive_reloads_upgrades_and_restarts(team, program, web):
    node = team.add()
    api, is_over = admin_of(node), Event()
    api("PUT", "tenants/acme", {"domains": ["acme.localhost"], "public": True})
    node.agent(program, api.token("acme"), "http", "web", web, "--connect.tenant-id", "acme")

    def add_tenants():
        names = []
        while not is_over.wait(0.02):
            names.append(f"t{len(names)}")
            api("PUT", f"tenants/{names[-1]}", {"suspended": True, "public": True}, status=201)
            assert node.get("web.acme").status == 200
        return names

    with ThreadPoolExecutor() as pool:
        adding = pool.submit(add_tenants)
        try:
            for words in (["reload"], ["reload", "--new-workers"], ["upgrade"]):
                succeeds("server", *words, *node.control)
        finally:
            is_over.set()
    wait_until(lambda: {node.get("web", headers=[("x-piko-tenant-id", name)]).status for name in adding.result()} == {403}, DEADLINE)
    node.server.kill()
    node.start()
    assert node.get("web", headers=[("x-piko-tenant-id", "t0")]).status == 403
    wait_until(lambda: node.get("web.acme").status == 200, DEADLINE)


@pytest.mark.parametrize("delay", ["0s", pytest.param("10m", marks=pytest.mark.soak)])
def test_a_removal_closes_connections_at_a_node_that_shuts_down(team, program, service, delay):
    api, node = admin_of(team.add()), team.add("--grace-period", "10m", "--shutdown-delay", delay)
    api("PUT", "tenants/acme", {"public": True})
    node.agent(program, api.token("acme"), "tcp", "db", service(agents.echo).port, "--connect.tenant-id", "acme")
    invite = api("POST", "users/ada/invites", {"reach": ["acme/db"]})["token"]
    upgrade = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1"), ("x-piko-tenant-id", "acme")]
    upgrade.append(("Authorization", f"Bearer {invite}"))

    def is_closed():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", node.port)) != 0

    with Connection(node.address, DEADLINE) as client, contextlib.ExitStack() as stack:
        stack.callback(team.nodes.pop().server.kill)
        assert client.request("GET", "/_piko/v1/tcp/db", upgrade, host="forward.localhost").status == 101
        node.server.send_signal(signal.SIGTERM)
        node.server.wait_log("^draining")
        wait_until(lambda: delay != "0s" or is_closed(), DEADLINE)
        client.send(b"ping")
        assert client.read_exactly(4) == b"ping"
        api.send("DELETE", "tenants/acme")
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            assert client.socket.recv(1) == b""


def test_only_a_public_tenant_gets_tls_passed_through(team, program, service):
    node = team.add()
    api = admin_of(node)
    api("PUT", "tenants/acme", {"domains": ["acme.localhost"], "public": True})
    node.agent(program, api.token("acme"), "tls", "db", service(agents.echo).port, "--connect.tenant-id", "acme")
    sent = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), sent, server_hostname="db.acme.localhost").do_handshake()
    hello = sent.read()

    def is_echoed():
        with Connection(("127.0.0.1", node.port), DEADLINE) as client:
            client.send(hello)
            return client.read_exactly(6) == hello[:6]

    wait_until(is_echoed, DEADLINE)
    api("PATCH", "tenants/acme", {"public": False})
    assert not is_echoed()
    assert node.get("db.acme").status == 401


def test_a_claim_can_be_released(team, program, web):
    node = team.add()
    api = admin_of(node)
    invite = api("PUT", "users/ada", {"hosts": ["shop.example.com"]})["invite"]["token"]
    node.agent(program, invite, "http", "ada", web, "--host", "shop.example.com").stop()
    wait_until(lambda: api.names("claims?state=held") == ["shop.example.com"], DEADLINE)
    api("DELETE", "claims/shop.example.com")
    assert node.claims() == {}


def test_the_devices_of_all_nodes_are_one_list(fleet, web):
    api = Api(fleet.start(2)[0].admin, new_key(fleet.nodes[1].control_socket))
    api("PUT", "tenants/acme")
    fleet.enrolment.write_text(api.token("acme", role="enrolment", prefix="pump"))
    tenant = ("--connect.tenant-id", "acme")

    def stop_when_listed(agent):
        wait_until(lambda: agent.device in api.names("devices"), DEADLINE)
        agent.stop()

    stop_when_listed(fleet.device("moved", web, *tenant))
    moved, gone = fleet.device("moved", web, *tenant, "--label", "site=Berlin", node=1), fleet.device("gone", web, *tenant, node=1)
    stop_when_listed(gone)
    wait_until(lambda: api.names("devices?state=offline") == [gone.device] and api.names("devices?search=berl") == [moved.device], DEADLINE)
    first = api("GET", "devices?limit=1&tenant=acme")
    assert [first["items"][0]["name"], *api.names(f"devices?after={first['next']}")] == sorted([moved.device, gone.device])
    assert (first["total"], first["missing_nodes"], api.names("devices?search=version")) == (2, [], [])
    assert api("GET", f"devices/{moved.device}?tenant=acme")["node"] == fleet.nodes[1].id
    api("DELETE", f"devices/{moved.device}?tenant=acme", status=409)
    api("DELETE", f"devices/{gone.device}?tenant=acme")
    assert api.names("devices") == [moved.device]
    moved.stop()
    api("DELETE", "tenants/acme")
    api("PUT", "tenants/acme")
    assert api.names("devices") == []
    late = fleet.device("moved", web, *tenant, wait=False)
    wait_until(lambda: "has signed this grant" in late.log, DEADLINE, late.tail)
    late.kill()
    fleet.enrolment.write_text(api.token("acme", role="enrolment", prefix="pump"))
    new = fleet.device("new", web, *tenant)
    wait_until(lambda: api.names("devices") == [new.device], DEADLINE, "the device of the new tenant")
