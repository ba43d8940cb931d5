"""What the webhook of three TLS nodes sends, and what it does not. These tests mostly wait, so run them side by side."""
# ruff: noqa: F811

import json
import signal

import pytest

from peer.http1 import Connection, wait_until
from programs import SLOW
from support.domain import DEADLINE, succeeds
from support.events import MESSAGE_TIME, call, events, gateway, problems, wait_event  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900 * SLOW)]


@pytest.fixture
def nodes(gateway):
    gateway.grow(3, "--upstream.access-log.disable")
    gateway.set_webhook()
    return gateway.nodes


def test_one_message_for_an_outage_and_one_for_its_end(gateway, nodes):
    """Each node is restarted in between. A closed share and a suspended customer add nothing."""
    call(nodes[0], "PUT", "tenants/unpaid", {})
    gateway.connect(nodes[1], tenant="unpaid")
    share = nodes[1].agent(gateway.program, nodes[1].invite("ada"), "http", "ada", gateway.service.port)
    agent = gateway.connect(nodes[2])
    wait_event(nodes[0], "acme/web", "online")
    call(nodes[0], "PATCH", "tenants/unpaid", {"suspended": True})
    share.stop()
    agent.kill()
    gateway.receiver.wait_about("acme/web", ["offline"])
    assert gateway.visit(6) == {502}
    gateway.upgrade()
    gateway.restart_in_turn()
    gateway.connect(nodes[1])
    gateway.receiver.wait_about("acme/web", ["offline", "online"])
    gateway.receiver.stays_quiet(40)
    assert [(one["type"], one["data"]["count"]) for one in gateway.receiver.messages] == [("trouble.started", 1), ("trouble.ended", 1)]
    assert gateway.receiver.messages[1]["data"]["events"][0]["failed_requests"] == 6


@pytest.mark.parametrize("victim", [0, 2], ids=["recorder", "other"])
def test_the_agents_node_is_killed(gateway, nodes, victim):
    gateway.connect(nodes[victim])
    wait_event(nodes[1], "acme/web", "online")
    nodes[victim].server.kill()
    wait_event(nodes[1], "acme/web", "offline", "node_unreachable", 2 * DEADLINE)
    assert call(nodes[1], "GET", "events")["missing_nodes"] == [f"node{victim}"]
    gateway.receiver.wait_about("acme/web", ["offline"])
    gateway.receiver.stays_quiet(40)
    nodes[victim].start()
    gateway.receiver.wait_about("acme/web", ["offline", "online"])
    gateway.receiver.wait_about(f"node{victim}", ["problem", "solved"])
    gateway.receiver.stays_quiet(40)
    assert [one["type"] for one in gateway.receiver.messages] == ["trouble.started", "trouble.ended"]


def test_the_receiver_is_down_for_a_minute(gateway, nodes):
    receiver = gateway.receiver
    receiver.status = 503
    agent = gateway.connect(nodes[2])
    wait_event(nodes[0], "acme/web", "online")
    agent.stop()
    wait_until(lambda: problems(nodes[0], "webhook"), MESSAGE_TIME * SLOW, "a listed problem", 1, 1)
    receiver.stop()
    gateway.connect(nodes[2])
    gateway.upgrade()
    receiver.stays_quiet(60)
    receiver.status = 204
    receiver.start()
    receiver.wait_about("acme/web", ["offline", "online"])
    receiver.stays_quiet(40)
    assert len(receiver.messages) == len(set(receiver.attempts)) == 2 < len(receiver.attempts)
    assert problems(nodes[0], "webhook") == []


def test_upgrades_restarts_and_strangers_send_nothing(gateway, nodes):
    call(nodes[0], "POST", "rules", {"match": "acme/web0", "allow_ip": ["192.0.2.0/24"]})
    for number, node in enumerate(nodes):
        gateway.connect(node, f"web{number}")
        wait_event(node, f"acme/web{number}", "online")
    gateway.upgrade()
    for node in nodes:
        client = Connection(node.address, DEADLINE)
        for number in range(3_334):
            name = ("web0.acme", f"guess{number}.acme", f"guess{number}")[number % 3]
            answer = client.request(host=f"{name}.localhost")
            assert answer.status in (403, 502)
            if "close" in answer.options():
                client.close()
                client = Connection(node.address, DEADLINE)
        client.close()
    gateway.receiver.stays_quiet(15)
    assert [one for one in nodes[0].status("cluster/health")["verdicts"] if one["severity"]] == []
    assert [one["event"] for one in events(nodes[0]) if one["event"] != "changed"] == ["online"] * 3
    gateway.restart_in_turn()
    gateway.receiver.stays_quiet()
    assert gateway.receiver.attempts == []


def test_ignored_endpoints_stay_quiet_and_removals_end_alarms(gateway, tmp_path):
    (gateway.folder / "fleet.key").write_text(succeeds("token", "key"))
    first, second = gateway.grow(2, "--fleet.key-file", gateway.folder / "fleet.key")
    gateway.set_webhook(ignore=["acme/ci-*"])
    call(first, "PUT", "tenants/gone", {})
    gateway.connect(second, "ci-1", tenant="gone")
    gateway.connect(second, "ci-1")
    (tmp_path / "token").write_text(call(first, "POST", "tenants/acme/tokens", {"role": "enrolment"})["token"])

    def enrol(folder):
        flags = ["--connect.tenant-id", "acme", "--enrol.token-file", tmp_path / "token", "--state-dir", tmp_path / folder]
        agent = gateway.program("agent", "http", "{device}", gateway.service.port, *second.agent_flags(), *flags)
        name = agent.wait_log("^connected")["endpoint-id"]
        wait_until(lambda: name in str(call(first, "GET", "devices")), DEADLINE)
        return name

    forgotten, revoked, kept = map(enrol, "abc")
    removed = ["gone/ci-1", f"acme/{forgotten}", f"acme/{revoked}"]
    wait_event(first, f"acme/{kept}", "online")
    for agent in gateway.agents:
        agent.kill()
    for subject in *removed, f"acme/{kept}":
        gateway.receiver.wait_about(subject, ["offline"])
    call(first, "DELETE", "tenants/gone")
    call(first, "DELETE", f"devices/{forgotten}?tenant=acme")
    call(first, "POST", f"devices/{revoked}/revocation?tenant=acme")
    for subject in removed:
        gateway.receiver.wait_about(subject, ["offline", "solved"])
    assert gateway.receiver.about(f"acme/{kept}") == ["offline"]
    assert gateway.receiver.about("acme/ci-1") == [] and events(first, "acme/ci-1")[-1]["event"] == "offline"


def test_a_message_that_gets_400_is_dropped(gateway):
    (node,) = gateway.grow(1)
    gateway.set_webhook()
    gateway.receiver.status = 400
    gateway.connect(node).kill()
    wait_until(lambda: gateway.receiver.attempts, MESSAGE_TIME * SLOW, "an attempt", 1, 1)
    gateway.connect(node)
    wait_until(lambda: len(set(gateway.receiver.attempts)) == 2, MESSAGE_TIME * SLOW, "the next message", 1, 1)


def test_10_000_devices_vanish_together(gateway, nodes):
    """Twenty agents with 500 tunnels each stand in for them."""
    count = 10_000
    call(nodes[0], "PATCH", "tenants/acme", {"limits": {"max_tunnels": count, "max_endpoints": count}})
    token = call(nodes[0], "POST", "tenants/acme/tokens", {})["token"]
    for number, first in enumerate(range(0, count, 500)):
        node = nodes[number % 3]
        listeners = [{"endpoint_id": f"pump-{first + one}", "addr": str(gateway.service.port)} for one in range(500)]
        file = gateway.folder / f"agent{number}.yaml"
        file.write_text(json.dumps({"listeners": listeners, "connect": {"token": token, "tenant_id": "acme", "transport": "mux"}}))
        gateway.program("agent", "start", "--config.path", file, *node.agent_flags()[:4], "--io-backend", "epoll", "--log.level", "error")
        wait_until(lambda first=first: sum(one.status("node")["endpoints"] for one in nodes) == first + 500, 3 * DEADLINE, first, 0.5, 1)

    def reported():
        return sum(one["data"]["counts"].get("offline", 0) for one in gateway.receiver.messages)

    for agent in gateway.agents:
        agent.send_signal(signal.SIGSTOP)
    wait_until(lambda: reported() == count, 2 * MESSAGE_TIME * SLOW, reported)
    gateway.receiver.stays_quiet(40)
    print([one["data"]["counts"] for one in gateway.receiver.messages])
    assert len(gateway.receiver.messages) <= 10


def test_a_users_endpoint_alerts_if_a_route_or_a_host_leads_to_it(gateway):
    (node,) = gateway.grow(1)
    gateway.set_webhook()
    invite = call(node, "PUT", "users/ada", {"hosts": ["ada.test"]})["invite"]["token"]
    routes = [{"host": "shop.test", "endpoint_id": "ada-shop", "fallback": ["ada-west"]}]
    succeeds("server", "apply", "-", *node.control, stdin=f"proxy.routes: {routes}")
    shares = {"ada-laptop": [], "ada-shop": [], "ada-west": [], "ada-blog": ["--host", "ada.test"]}
    for name, flags in shares.items():
        agent = node.agent(gateway.program, invite, "http", name, gateway.service.port, *flags)
        wait_event(node, name, "online")
        agent.kill()
    for name in list(shares)[1:]:
        gateway.receiver.wait_about(name, ["offline"])
    assert not gateway.receiver.about("ada-laptop")
