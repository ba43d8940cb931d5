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


def wait_for_record(cluster, name, record):
    def status():
        return json.dumps(cluster.api.status("ingresses", "shop", name))
    wait_until(lambda: record in status(), 15 * SLOW, status)


def test_an_unknown_annotation_stops_only_an_ingress_that_is_new(cluster):
    api, spec = cluster.api, ingress("", ("/", "web", cluster.put("web", labels={})))
    note = {"example.com/note": "x"}
    api.put("ingresses", "shop", "new", annotations=note, spec=spec)
    api.put("ingresses", "shop", "plain", spec=spec)
    api.put("ingresses", "shop", "upgraded", annotations=note, spec=spec, status={"loadBalancer": {"ingress": [{"hostname": "piko.test"}]}})
    first = cluster.controller("--ingress.address", "piko.test")
    wait_for_record(cluster, "new", "piko/Unsupported.note")
    wait_for_record(cluster, "plain", "piko/Holds.plain--shop")
    wait_for_record(cluster, "upgraded", "piko/Holds.upgraded--shop")
    api.put("ingresses", "shop", "plain", annotations=note, spec=spec)
    wanted = [["Unsupported"], ["AnnotationUnknown"], ["AnnotationUnknown"]]
    wait_until(lambda: [api.events(name) for name in ("new", "plain", "upgraded")] == wanted, 15 * SLOW, first.tail)

    # The statuses alone tell the next controller what was served, even if its address differs.
    first.stop()
    cluster.wait("plain--shop", 502)
    cluster.controller("--ingress.address", "moved.test")
    for name, answer in ("plain", "web"), ("upgraded", "web"), ("new", 503):
        cluster.wait(f"{name}--shop", answer)

    api.put("ingresses", "shop", "plain", annotations=note | {"example.com/sso-login": "on"}, spec=spec)
    cluster.wait("plain--shop", 503)
    api.delete("ingresses", "shop", "upgraded")
    api.put("ingresses", "shop", "upgraded", annotations=note, spec=spec)
    cluster.wait("upgraded--shop", 503)


def test_a_list_of_exceptions_hides_no_later_guard(cluster):
    api, spec = cluster.api, ingress("", ("/", "web", cluster.put("web", labels={})))
    annotations = {"example.com/note": "x", "piko/ignore-unsupported": "example.com/note"}
    allow_list = "haproxy.router.openshift.io/ip_allowlist"
    api.put("ingresses", "shop", "site", annotations=annotations | {allow_list: "0.0.0.0/0 ::/0"}, spec=spec)
    controller = cluster.controller()
    cluster.wait("site--shop", "web")
    annotations[allow_list] = "0.0.0.0/0 !127.0.0.0/8"
    api.put("ingresses", "shop", "site", annotations=annotations, spec=spec)
    cluster.wait("site--shop", 503)
    advised = controller.wait_log("an object is not fully exposed", reason="Unsupported")["err"].split('"')[-2]
    assert advised == f"example.com/note,{allow_list}"
    api.put("ingresses", "shop", "site", annotations=annotations | {"piko/ignore-unsupported": advised}, spec=spec)
    cluster.wait("site--shop", "web")


def test_only_a_guard_on_a_service_closes_it_and_the_paths_to_it(cluster):
    notes = {"networking.gke.io/target-pool": "a1b2c3"}
    ranges = {"service.beta.kubernetes.io/load-balancer-source-ranges": "203.0.113.0/24"}
    site, admin = cluster.put("site", labels={}, annotations=notes | ranges), cluster.put("admin", annotations=notes)
    cluster.api.put("ingresses", "shop", "front", spec=ingress("", ("/", "site", site), ("/admin", "admin", admin)))
    controller = cluster.controller()
    cluster.wait("admin--shop", "admin")
    cluster.wait("front--shop", "admin", "/admin")

    cluster.put("admin", port=admin, annotations=notes | {"konghq.com/plugins": "key-auth"})
    cluster.wait("admin--shop", 502)
    cluster.wait("front--shop", 503, "/admin")
    assert [cluster.ask("front--shop", path) for path in ("/", "/ADMIN", "/Admin/users")] == ["site", 503, 503]
    wait_until(lambda: cluster.api.events("front") == ["Unsupported"], 15 * SLOW, controller.tail)


def test_client_certificates_on_one_path_close_the_whole_host(cluster):
    token, port = claiming_node(cluster, "*.test"), cluster.put("web", labels={})
    cluster.api.put("ingresses", "shop", "site", spec=ingress("shop.test", ("/", "web", port)))
    cluster.controller("--connect.token", token)
    cluster.wait("shop.test", "web")
    cluster.api.put("ingresses", "shop", "api", annotations={NGINX + "auth-tls-secret": "ca"}, spec=ingress("shop.test", ("/api", "web", port)))
    cluster.wait("shop.test", 503)
    cluster.api.delete("ingresses", "shop", "api")
    cluster.wait("shop.test", "web")
