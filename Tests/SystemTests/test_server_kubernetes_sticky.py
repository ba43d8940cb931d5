"""Two controllers keep each visitor at one pod, if the Service, the Ingress or the server asks for that."""
# ruff: noqa: F811

import socket

import pytest

from peer import http1
from peer.http1 import Connection, wait_until
from programs import SLOW, metric
from support.kubernetes import cluster, ingress  # noqa: F401

VISITORS = [f"127.0.1.{number}" for number in range(1, 41)]
BALANCER = "127.0.2.1"
PODS = {"a", "b"}
# The Service's spec, the Ingress's annotations and the server's flags.
WAYS = {"service": ({"sessionAffinity": "ClientIP"}, {}, []),
        "ingress": ({}, {"nginx.ingress.kubernetes.io/affinity": "cookie"}, []),
        "cookie": ({}, {}, ["--endpoints", "match=site--shop&affinity=cookie"]),
        "address": ({}, {}, ["--proxy.affinity", "address"])}


class Site:
    """An Ingress for the pods a and b, behind two controllers."""

    def __init__(self, kubernetes, way=None, is_balanced=False, service_annotations=None):
        spec, annotations, flags = WAYS.get(way, ({}, {}, []))
        self.cluster, self.is_balanced = kubernetes, is_balanced
        kubernetes.node = kubernetes.new_node(workers=2, arguments=flags + (["--trusted-proxies", BALANCER] if is_balanced else []))
        port = kubernetes.put("web", labels={}, annotations=service_annotations, **spec)
        kubernetes.api.put("ingresses", "shop", "site", annotations=annotations, spec=ingress("", ("/", "web", port)))
        for name in PODS:
            kubernetes.put_pod("web", name)
        self.controllers = [kubernetes.controller() for _ in range(2)]
        for controller in self.controllers:
            controller.wait_log("connected")

    def pods(self, visitor, headers=(), count=6):
        """The pods that answer a visitor's requests."""
        if self.is_balanced:
            headers = [*headers, ("X-Forwarded-For", visitor)]
        with Connection(self.cluster.node.proxy, source=BALANCER if self.is_balanced else visitor) as connection:
            return {connection.request(host="site--shop.example.com", headers=headers).body.decode() for _ in range(count)}

    def homes(self):
        """The pod of each visitor. None if a visitor reaches several."""
        found = [self.pods(visitor, count=3) for visitor in VISITORS]
        return [pods.pop() for pods in found] if all(len(pods) == 1 for pods in found) else None


@pytest.mark.parametrize("is_balanced", [False, True])
@pytest.mark.parametrize("way", WAYS)
def test_a_visitor_keeps_its_pod_through_both_controllers(cluster, way, is_balanced):
    site = Site(cluster, way, is_balanced)
    homes = site.homes()
    assert set(homes) == PODS
    assert all(metric(controller, "piko_agent_requests_total") > 0 for controller in site.controllers)
    assert site.controllers[0].stop() == 0
    assert site.homes() == homes


def test_a_new_pod_takes_only_its_own_share(cluster):
    site = Site(cluster, "service")
    before = site.homes()
    cluster.put_pod("web", "c")
    after = wait_until(lambda: "c" in (homes := site.homes() or []) and homes, 30 * SLOW, "the new pod has visitors")
    assert {new for old, new in zip(before, after, strict=True) if old != new} == {"c"}
    assert set(after) == {"a", "b", "c"}


def test_the_visitors_of_a_dead_pod_fail_over_and_the_others_stay(cluster):
    site = Site(cluster, "service")
    before = site.homes()
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        cluster.put_pod("web", "dead", dead.getsockname()[1])

        def has_met_it():
            assert site.homes() == before
            return all(controller.logged("service unreachable") for controller in site.controllers)
        wait_until(has_met_it, 30 * SLOW, "both controllers try the dead pod")


def test_without_affinity_pods_take_turns_whatever_a_visitor_sends(cluster):
    site = Site(cluster)
    assert site.pods(VISITORS[0]) == PODS
    assert site.pods(VISITORS[0], [("x-piko-credential", "balance 192.0.2.1 sticky")]) == PODS


def test_pods_take_turns_behind_a_balancer(cluster):
    assert Site(cluster, is_balanced=True).pods(VISITORS[0]) == PODS


@pytest.mark.parametrize("way", ["service", "address"])
def test_a_visitor_cannot_name_another_address(cluster, way):
    site = Site(cluster, way)
    home = site.pods(VISITORS[0])
    for other in VISITORS[1:20]:
        assert site.pods(VISITORS[0], [("x-piko-credential", f"balance {other} sticky"), ("X-Forwarded-For", other)], 1) == home


@pytest.mark.parametrize("way", ["service", "address"])
def test_the_cluster_ip_still_chooses_on_request(cluster, way):
    assert set(Site(cluster, way, service_annotations={"piko/balance": "cluster-ip"}).homes()) == {"web"}


def test_no_pod_sees_the_servers_hint(cluster, service):
    async def handle(stream):
        while True:
            message = await http1.read_message(stream)
            await stream.write(http1.response(body=repr(message.headers).lower().encode()))
    cluster.node = cluster.new_node(workers=1, arguments=["--proxy.affinity", "address"])
    cluster.put("web", port=service(handle).port)
    cluster.controller().wait_log("connected")
    headers = cluster.ask("web--shop")
    assert "x-forwarded-for" in headers and "x-piko-credential" not in headers
