"""`piko explain NAME`, the report of each change, and the tools that let in exactly whom the operator means."""
# ruff: noqa: F811

import contextlib
import json
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from owners import histories, ways
from owners.agents import Listener, enrol
from owners.changes import PATIENCE, claims_of
from owners.doors import LOGIN, Door, Stranger
from owners.model import DOMAIN, OFFICE, STREET, Credential, Effect, Kind, Probe
from peer.http1 import request, wait_until
from programs import SLOW
from support.api import Api, new_key
from support.domain import piko, succeeds
from support.joined import DEADLINE, joined  # noqa: F401
from support.tenants import import_tenants

pytestmark = pytest.mark.timeout(600 * SLOW)


@pytest.fixture
def world():
    with contextlib.closing(ways.OneNode(histories.fail)) as made:
        yield made


def connect(world, *owners):
    """Adds owners, and connects all their kinds of agents."""
    added = [world.changes.add(world.node, *owner) for owner in owners]
    world.add_listeners()
    wait_until(lambda: world.agents.reconnect() or all(one.is_connected for one in world.agents.listeners), PATIENCE)
    return added


def told(world, *words):
    """What a terminal gets."""
    return succeeds(*words, "--output", "table", *world.node.control)


def meets(world, address, endpoint=""):
    return Stranger(world.visitors, world.node).knock(Door(endpoint, address, STREET), True)


def test_explain_and_the_reports_agree_with_visitors_on_every_kind_of_way(world):
    connect(world, (Kind.USER, "ada"), (Kind.TENANT, "acme"))
    world.give_own_domain(0)
    world.grant_and_claim(0, "shop.test", 0, False)
    world.check()
    assert {door.address.split(":")[0] for door in world.entered} >= {"https", "tcp", "tls", "udp"}
    assert f":{world.site.ports[0]} is public" in told(world, "explain", "ada-db")
    assert "Endpoint:  ada-db, by claim" in told(world, "explain", world.site.ports[0])
    assert "piko explain ada-db" in told(world, "explain", f"ada-db.{DOMAIN}")
    for change in (
        lambda: world.choose_tenants_of_sni_port("all"),
        lambda: world.choose_tenants_of_sni_port("public"),
        lambda: world.switch_public(0, "PATCH"),
        lambda: world.set_rule("*-login", ways.FLAGS[0], False, False),
        lambda: world.apply_rule("*", Effect.OFFICE_ONLY, False),
    ):
        before = world.entered
        change()
        world.check()
        assert world.entered != before


def test_a_rule_names_the_tenants_that_it_closes_and_can_leave_them_out(world):
    connect(world, (Kind.USER, "ada"), (Kind.TENANT, "acme", True))

    def served():
        return [name for name in ("ada-web", "acme/ada-web") if meets(world, ways.HEADER, name) == name]

    said = told(world, "rules", "add", "ada-w*", "--require-token", "--dry-run")
    assert "Now need a token:\n  user ada      ada-web\n  tenant acme   acme/ada-web\nTo leave tenants out" in said
    assert "Now need a token" in told(world, "tenants", "put", "acme", "--public=false", "--dry-run")
    assert "tenant acme" in world.site.apply(world.node, {"endpoints": [{"match": "web", "token": "required"}]}, "--dry-run").text
    for words in "acme/web --require-token --without-tenant", "ada-web --allow-domain a.test --provider none", "ada-web --allow-ip 1.2":
        assert piko("rules", "set", *words.split(), *world.node.control).returncode == 1, words
    assert served() == ["ada-web", "acme/ada-web"]

    told(world, "rules", "add", "ada-w*", "--require-token")
    wait_until(lambda: not served(), PATIENCE)
    assert ["no tokens for clients" in told(world, "explain", name) for name in ("ada-web", "acme/ada-web")] == [False, True]
    refused = piko("rules", "add", "ada-w*", "--require-token", "--without-tenant", *world.node.control)
    assert refused.returncode == 1 and "piko rules set" in refused.stderr and not served()
    assert "Now public:\n  tenant acme" in told(world, "rules", "set", "ada-w*", "--require-token", "--without-tenant")
    assert "acme" not in told(world, "rules", "add", "ada-w*", "--allow-ip", OFFICE, "--without-tenant")
    assert "acme" not in told(world, "rules", "set", "ada-w*", "--allow-ip", OFFICE)
    wait_until(lambda: served() == ["acme/ada-web"], PATIENCE)


def test_likely_mistakes_are_named(world):
    connect(world, (Kind.USER, "ada"))
    told(world, "rules", "add", "ada-web", "--allow-ip", "10.0.0.0/8")
    told(world, "rules", "add", "wiki", "--allow-domain", "a.test", "--provider", "work")
    for words, text in [
        ("rules set wiki --allow-domain b.test", "give --provider work"),
        ("rules set wiki --require-token --without-tenant", "tenants' endpoints lose this rule"),
        ("rules set ada-w* --allow-ip 10.1.0.0/16", "Now admit fewer"),
        ("rules set ada-w* --allow-ip 11.0.0.0/8", "Now admit nobody"),
        (f"explain {world.node.address[1]}", "is the proxy port"),
        ("explain ada-*", "is a pattern"),
        ("explain 99999", "is not a port"),
    ]:
        assert text in world.site.command(world.node, *words.split(), "--output", "table").text, words


def test_a_login_rule_works_at_a_granted_host_and_follows_the_provider(world):
    (ada,) = connect(world, (Kind.USER, "ada"))
    world.changes.grant(world.node, ada, ["shop.test", "*.wild.test"], [])
    told(world, "rules", "add", "ada-web", "--allow-domain", "example.com")
    told(world, "rules", "add", "ada-login", "--allow-domain", "example.com", "--provider", "work")
    for host in "shop.test", "a.wild.test":
        world.changes.claim(world.node, ada, host)
        wait_until(lambda host=host: meets(world, f"https://{host}") == LOGIN, PATIENCE)
    renamed = {"id": "renamed", "issuer": f"http://127.0.0.1:{world.sni_port}", "client_id": "piko"}
    assert "Now admit nobody:\n  user ada   ada-login\n" in world.site.apply(world.node, {"login": {"providers": [renamed]}}).text
    assert [meets(world, f"https://{host}") for host in ("shop.test", f"ada-login.{DOMAIN}")] == [LOGIN, None]


def test_a_users_limits_hold_only_for_its_visitors(joined, program, service):
    (node,) = joined(1, workers=2).nodes
    api = Api(node.admin, new_key(node.control[1]), host=node.host)
    for name in "ada", "bob":
        program("agent", "http", f"{name}-web", service().port, *node.agent_flags(node.invite(name))).wait_log("^connected")

    def statuses(name, **options):
        with node.connect(f"{name}.{DOMAIN}") as client:
            return {client.request(host=f"{name}.{DOMAIN}", **options).status for _ in range(10)}

    assert "max_streams" in api("PATCH", "users/ada", {"max_streams": -1}, status=400)["error"]
    succeeds("users", "change", "ada", "--max-request-rate", 1, *node.control)
    wait_until(lambda: 429 in statuses("ada-web"), DEADLINE)
    assert statuses("bob-web") == {200}

    api("PATCH", "users/ada", {"max_request_rate": 0, "max_streams": 1})
    wait_until(lambda: statuses("ada-web") == {200}, DEADLINE)
    with node.connect(f"ada-web.{DOMAIN}") as upload:
        upload.send(f"POST / HTTP/1.1\r\nHost: ada-web.{DOMAIN}\r\nContent-Length: 2\r\n\r\na")
        assert upload.silent(0.3 * SLOW)
        node.wait_status("ada-web", 429)

    shown = api("PUT", "users/ada", {"max_byte_rate": 100_000})
    assert shown["max_byte_rate"] == 100_000 and "max_streams" not in shown
    node.wait_status("ada-web")
    start = time.monotonic()
    assert statuses("ada-web", method="POST", body=bytes(30_000)) == {200}
    assert time.monotonic() - start > 1


def test_an_imported_tenant_takes_its_devices_and_totals_with_it(world):
    site, node = world.site, world.node
    keys = world.changes.new_keys()
    import_tenants(node, {"acme": keys})
    (acme,) = connect(world, (Kind.TENANT, "acme"))
    world.changes.grant(node, acme, ["shop.test"], [])
    world.changes.claim(node, acme, "shop.test")
    key = succeeds("fleet", "key", "--key-file", site.fleet_key, "--prefix", "pump", "--jti", "image", "--tenant-id", "acme", *node.control)
    token = enrol(node, key.strip(), "acme")
    device = Listener(acme, claims_of(token)["sub"])

    def device_connects():
        world.agents.peers.call(device.connect(node, Credential(acme, 0, token, "")))
        is_connected = device.is_connected
        wait_until(lambda: not is_connected or device.endpoint in site.ask(node, "GET", "devices").text, PATIENCE)
        world.agents.disconnect(device)
        return is_connected

    def requests():
        return {row["tenant"]: row["requests"] for row in node.status("usage")}

    probe = Probe("shop.test", credential=world.model.client_of(acme))
    assert device_connects() and world.visitors.visit(node, probe) and world.visitors.visit(node, probe, holds=True)
    wait_until(lambda: requests() == {"acme": 1}, PATIENCE)
    world.restart()
    assert device.endpoint in site.ask(node, "GET", "devices").text and "shop.test" in site.ask(node, "GET", "claims").text
    total = requests()["acme"]
    assert total >= 1 and device_connects()

    assert site.ask(node, "DELETE", "tenants/acme")
    assert b'piko_tenant_requests_total{tenant="acme"' not in node.ask_admin("/metrics").body
    assert site.ask(node, "PUT", "tenants/acme", keys)
    assert not device_connects() and device.endpoint not in site.ask(node, "GET", "devices").text
    world.restart()
    assert requests() == {"acme/closed-file": total}
    # A cluster bills from its sheets.
    assert site.apply(node, {"proxy": {"ports": []}})  # Two nodes of one machine cannot share them.
    site.cluster.config.write_text("{}")
    node.invite_node()
    assert [(row["tenant"], row["requests"]) for row in node.status("cluster/usage")["tenants"]] == [("acme/closed-file", total)]


def test_narrowing_a_rule_lets_no_stranger_in_and_fails_no_permitted_request():
    with contextlib.closing(ways.ThreeNodes(histories.fail)) as world, ThreadPoolExecutor(1) as pool:
        connect(world, (Kind.USER, "ada"))
        nodes = world.site.nodes
        leavers = [f"192.0.2.{number}" for number in range(6)]
        is_over = threading.Event()

        def visit_all():
            probes = [(node, Probe(f"ada-web.{DOMAIN}", source=source)) for node in nodes for source in (OFFICE, STREET)]
            return Counter((probe.source, bool(world.visitors.visit(node, probe))) for node, probe in probes)

        def keep_visiting():
            seen = visit_all()
            while not is_over.is_set():
                seen += visit_all()
            return seen

        told(world, "rules", "add", "ada-web", "--allow-ip", ",".join([OFFICE, *leavers]))
        right = {(OFFICE, True), (STREET, False)}
        wait_until(lambda: set(visit_all()) == right, PATIENCE)
        seen = pool.submit(keep_visiting)
        try:
            for count in reversed(range(len(leavers))):
                said = succeeds("rules", "set", "ada-web", "--allow-ip", ",".join([OFFICE, *leavers[:count]]), *nodes[count % 3].control)
                assert [change["effect"] for change in json.loads(said)["report"]["changes"]] == ["narrowed"]
        finally:
            is_over.set()
        assert set(seen.result()) == right, seen.result()

        nodes[2].server.kill()
        world.site.cluster.settle()
        assert f"Node {nodes[2].id} does not answer" in told(world, "rules", "remove", "ada-web")


def test_the_operators_domain_as_a_public_url_is_no_way_to_the_tenant():
    tenant = "add", {"kind": Kind.TENANT, "name": "acme", "is_public": True}
    url = "give_hosts", {"who": 0, "host": "any.piko.localhost", "key": "url", "method": "PATCH"}
    histories.play(ways.OneNode, [tenant, url, ("infer_tenants", {"infers": True})])


def test_a_token_that_no_key_can_check_closes_the_endpoint(new_node, tunnel):
    node = new_node(config='rules: [{match: "closed", token: required}]')
    tunnel(node, name="closed")
    assert request(node.proxy, host="closed.example.com").status == 401
    assert "has no key to check it" in succeeds("explain", "closed", "--json", "--server.control-socket", node.control_socket)
