"""The controller publishes nothing by accident: the annotations of other controllers, source ranges, and an Ingress's second name."""
# ruff: noqa: F811

import json

from peer.http1 import wait_until
from programs import SLOW, metric
from support.kubernetes import claiming_node, cluster, ingress  # noqa: F401

NGINX = "nginx.ingress.kubernetes.io/"


def test_an_ingress_with_a_login_admits_nobody_until_it_is_told_to(cluster):
    api, token = cluster.api, claiming_node(cluster, "*.test", workers=2)
    site, canary = cluster.put("site", labels={}), cluster.put("canary", labels={})
    login, admin = {NGINX + "auth-url": "https://sso.test"}, ingress("shop.test", ("/admin", "site", site))
    api.put("ingresses", "shop", "canary", annotations={NGINX + "canary": "true"}, spec=ingress("shop.test", ("/", "canary", canary)))
    api.put("ingresses", "shop", "admin", annotations=login, spec=admin)
    api.put("ingresses", "shop", "site", annotations={NGINX + "proxy-body-size": "8m"}, spec=ingress("shop.test", ("/", "site", site)))
    controller = cluster.controller("--connect.token", token)
    cluster.wait("shop.test", "site")
    assert [cluster.ask("shop.test", path) for path in ("/", "/x", "/admin", "/admin/users")] == ["site", "site", 503, 503]

    def status():
        return json.dumps(api.status("ingresses", "shop", "admin"))
    wait_until(lambda: "piko/Unsupported.auth-url" in status(), 15 * SLOW, status)
    wanted = [["Unsupported"], ["Unsupported"], ["AnnotationIgnored"]]
    wait_until(lambda: [api.events(name) for name in ("admin", "canary", "site")] == wanted, 15 * SLOW, controller.tail)
    assert metric(controller, "piko_kubernetes_objects_refused") == 2

    api.put("ingresses", "shop", "admin", annotations=login | {"piko/ignore-unsupported": "true"}, spec=admin)
    cluster.wait("shop.test", "site", "/admin")
    wait_until(lambda: "Unsupported" not in status(), 15 * SLOW, status)
    api.put("ingresses", "shop", "admin", annotations=login, spec=admin)
    cluster.wait("shop.test", 503, "/admin")


def test_a_service_that_gains_source_ranges_is_withdrawn(cluster):
    port = cluster.put("web")
    cluster.controller()
    cluster.wait("web--shop", "web")
    cluster.put("web", port=port, loadBalancerSourceRanges=["203.0.113.0/24"])
    cluster.wait("web--shop", 502)
    cluster.wait_reason("web", "Unsupported")
    [condition] = cluster.api.status("services", "shop", "web")["conditions"]
    assert "piko rules add web--shop --allow-ip 203.0.113.0/24" in condition["message"]


def test_an_ingress_with_a_host_has_a_second_name_only_on_request(cluster):
    token = claiming_node(cluster, "*.test")
    backend = {"service": {"name": "web", "port": {"number": cluster.put("web", labels={})}}}
    spec = ingress("shop.test") | {"defaultBackend": backend}
    cluster.api.put("ingresses", "shop", "site", spec=spec)
    cluster.api.put("ingresses", "shop", "bare", spec=spec | {"rules": []})
    cluster.controller("--connect.token", token)
    cluster.wait("shop.test", "web")
    cluster.wait("bare--shop", "web")
    assert cluster.ask("site--shop") == 502
    cluster.api.put("ingresses", "shop", "site", annotations={"piko/endpoint": "site--shop"}, spec=spec)
    cluster.wait("site--shop", "web")
