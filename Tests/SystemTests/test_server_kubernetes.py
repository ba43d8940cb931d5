"""`piko kubernetes` with a real server and a mock of the Kubernetes API. Tests/KubernetesTests has the tables of its decisions."""
# ruff: noqa: F811

import signal
import socket
import subprocess
from collections import Counter
from datetime import datetime

import pytest

from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, address_of, metric
from support.kubernetes import claiming_node, cluster, ingress  # noqa: F401


def test_a_label_exposes_a_service_until_it_goes(cluster):
    port = cluster.put("web", labels={})
    cluster.put("other")
    controller = cluster.controller()
    cluster.wait("other--shop", "other")
    assert cluster.ask("web--shop") == 502
    cluster.put("web", port=port)
    cluster.wait("web--shop", "web")
    cluster.wait_reason("web", "Connected")
    cluster.put("web", labels={}, port=port)
    cluster.wait("web--shop", 502)
    cluster.wait_reason("web", None)
    assert len(controller.logged("connected", **{"endpoint-id": "other--shop"})) == 1
    controller.check_log()


def test_connections_of_a_removed_tcp_service_end(cluster, service, program):
    async def echo(stream):
        while data := await stream.read():
            await stream.write(data)
    cluster.put("db", annotations={"piko/protocol": "tcp", "piko/endpoint": "db"}, port=service(echo).port)
    cluster.controller("--reload.drain-timeout", "200ms")
    cluster.wait_reason("db", "Connected")
    forward = program("forward", "tcp", "127.0.0.1:0", "db", "--connect.url", cluster.node.proxy_url)
    with socket.create_connection(address_of(forward.wait_log("listening")["addr"]), 15 * SLOW) as connection:
        connection.sendall(b"hello")
        assert connection.recv(5) == b"hello"
        cluster.api.delete("services", "shop", "db")
        try:
            assert connection.recv(5) == b""
        except ConnectionResetError:
            pass


def test_bad_objects_get_one_event_from_two_replicas_and_harm_no_other(cluster):
    cluster.put("ancient", labels={})
    cluster.put("old", annotations={"piko/endpoint": "api"})
    cluster.put("new", annotations={"piko/endpoint": "api"})
    cluster.put("outside", type="ExternalName", externalName="localhost")
    cluster.put("large", annotations={"piko/protocol": "\u00e9" * 20_000})
    cluster.api.forbidden.add("secret")
    controllers = [cluster.controller("--namespaces", "shop,secret") for _ in range(2)]
    for name, reason in ("old", "Connected"), ("new", "EndpointTaken"), ("outside", "ExternalService"), ("large", "InvalidAnnotation"):
        cluster.wait_reason(name, reason)
    wait_until(lambda: sum(method == "POST" for method, *_ in cluster.api.requests) == 6, 15 * SLOW, "both replicas send their Events")
    assert [cluster.api.events(name) for name in ("old", "new", "outside")] == [[], ["EndpointTaken"], ["ExternalService"]]
    cluster.put("ancient", annotations={"piko/endpoint": "api"})
    cluster.wait_reason("ancient", "EndpointTaken")
    cluster.api.delete("services", "shop", "ancient")
    assert {cluster.ask("api") for _ in range(8)} == {"old"}
    wait_until(lambda: metric(controllers[0], "piko_kubernetes_objects_refused") == 3, 15 * SLOW, controllers[0].tail)
    assert metric(controllers[0], "piko_kubernetes_watches_down") == 3
    controllers[0].process.send_signal(signal.SIGKILL)
    controllers[0].wait()
    cluster.api.delete("services", "shop", "old")
    cluster.wait("api", "new")


def test_no_change_is_missed_when_the_api_fails(cluster):
    api = cluster.api
    cluster.put("steady")
    cluster.put("doomed")
    controller = cluster.controller("--api.watch-timeout", "1s")
    cluster.wait("doomed--shop", "doomed")

    api.stop()
    controller.wait_log("cannot watch the Kubernetes API; serving the last known objects and retrying", watch="shop/services")
    api.delete("services", "shop", "doomed")
    cluster.put("restart")
    assert cluster.ask("doomed--shop") == "doomed"
    api.start()
    cluster.wait("restart--shop", "restart")
    cluster.wait("doomed--shop", 502)

    port = cluster.backend("late")
    with api.changed:
        cluster.put("expiry", port=port)
        api.oldest = len(api.history)
    cluster.wait("expiry--shop", "late")

    api.era += 1
    cluster.put("silence", port=port)
    cluster.wait("silence--shop", "late")

    api.token = "second"
    wait_until(lambda: any(status == 401 and "services" in path for _, path, status in api.requests), 15 * SLOW, "the old token is refused")
    cluster.put("token", port=port)
    (cluster.folder / "token").write_text("second")
    cluster.wait("token--shop", "late")
    assert len(controller.logged("connected", **{"endpoint-id": "steady--shop"})) == 1


def test_it_is_ready_once_it_has_every_page_of_the_list(cluster):
    for number in range(450):
        cluster.put(f"plain{number}", labels={}, namespace="other", port=1)
    cluster.put("last", namespace="other")
    cluster.api.stop()
    controller = cluster.controller("--namespaces", "*", "--endpoint-prefix", "eu-")
    assert [request(controller.admin, target=path).status for path in ("/health", "/ready")] == [200, 503]
    cluster.api.start()
    wait_until(lambda: request(controller.admin, target="/ready").status == 200, 15 * SLOW, controller.tail)
    assert cluster.ask("eu-last--other") == "last"


def test_it_is_ready_with_nothing_to_serve(cluster):
    controller = cluster.controller()
    wait_until(lambda: request(controller.admin, target="/ready").status == 200, 15 * SLOW, controller.tail)


def test_a_plain_agent_is_ready_once_it_has_connected(new_node, real_agent):
    def ready(agent):
        return request(address_of(agent.wait_log("listening")["addr"]), target="/ready").status
    flags = ["--server.enabled", "--server.bind-addr", "127.0.0.1:0"]
    node = new_node(workers=1)
    assert ready(real_agent(node.upstream, "http", "web", 1, *flags)) == 200
    assert ready(real_agent(node.admin, "http", "web", 1, *flags, wait=False)) == 503


def test_a_server_waits_for_the_cluster_as_long_as_it_is_told(new_node):
    node = new_node(workers=1, wait=False, arguments=["--cluster.join", "127.0.0.1:1", "--cluster.ready-timeout", "10ms"])
    gave_up = node.wait_log("no node in cluster.join has answered yet; this node is ready anyway")
    # The default is 5 s.
    start, end = (datetime.strptime(line["ts"], "%Y-%m-%dT%H:%M:%S.%f%z") for line in (node.logged()[0], gave_up))
    assert (end - start).total_seconds() < 4.9


def test_rules_hold_on_every_way_to_a_host_below_a_wildcard(cluster, program):
    token = claiming_node(
        cluster, "*.test", "--proxy.routes", "*.shop.test=ingress._.shop.test", "--proxy.routes", "*.inner.test=ingress._.inner.test",
        "--endpoints", "match=ingress.admin.shop.test&access.allow=127.0.0.9", "--endpoints", "match=ingress._.inner.test&access.allow=127.0.0.9",
        "--proxy.public-url", "http://*.shop.test", workers=2)
    for name, host in ("admin", "admin.shop.test"), ("www", "www.shop.test"), ("any", "*.shop.test"), ("wiki", "wiki.inner.test"):
        cluster.api.put("ingresses", "shop", name, spec=ingress(host, ("/", name, cluster.put(name, labels={}))))
    controller = cluster.controller("--connect.token", token)
    wait_until(lambda: len(controller.logged("connected")) == 4, 15 * SLOW, controller.tail)
    for host, answer in ("www.shop.test", "www"), ("x.shop.test", "any"), ("admin.shop.test", 403), ("wiki.inner.test", 403):
        cluster.wait(host, answer)

    def through(endpoint, host):
        forward = program("forward", "tcp", "127.0.0.1:0", endpoint, "--connect.url", cluster.node.proxy_url)
        try:
            return request(address_of(forward.wait_log("listening")["addr"]), host=host).status
        except (OSError, EOFError):
            return "refused"
    assert through("ingress._.shop.test", "Admin.shop.test.:80") == 404
    assert through("ingress.wiki.inner.test", "wiki.inner.test") == "refused"


def test_an_edit_of_an_older_ingress_takes_no_host(cluster):
    flags = ["--connect.token", claiming_node(cluster, "*.test"), "--namespaces", "*"]
    theirs = ("/", "thief", cluster.put("thief", labels={}, namespace="other"))
    cluster.api.put("ingresses", "other", "old", spec=ingress("own.test", theirs))
    cluster.api.put("ingresses", "shop", "site", spec=ingress("shop.test", ("/", "site", cluster.put("site", labels={}))))
    first = cluster.controller(*flags)
    wait_until(lambda: cluster.api.status("ingresses", "shop", "site"), 15 * SLOW, first.tail)
    cluster.api.put("ingresses", "other", "old", spec=ingress("shop.test", theirs))
    wait_until(lambda: cluster.api.events("old") == ["HostTaken"], 15 * SLOW, first.tail)
    cluster.controller(*flags).wait_log("connected", **{"endpoint-id": "ingress.shop.test"})
    assert {cluster.ask("shop.test") for _ in range(8)} == {"site"}
    assert first.stop() == 0
    assert cluster.ask("shop.test") == "site"
    cluster.api.delete("ingresses", "shop", "site")
    cluster.wait("shop.test", "thief")


def test_an_ingress_claims_its_host_and_routes_each_request(cluster):
    token = claiming_node(cluster, "www.shop.test")
    site, api = ("/", "site", cluster.put("site", labels={})), ("/api", "api", cluster.put("api", labels={}))
    cluster.api.put("ingresses", "shop", "site", spec=ingress("www.shop.test", site, ("/gone", "missing", 80)))
    cluster.api.put("ingresses", "shop", "denied", spec=ingress("bank.test", site))
    cluster.api.put("ingresses", "shop", "wild", spec=ingress("*.shop.test", site))
    controller = cluster.controller("--connect.token", token, "--ingress.address", "piko.example.com")
    cluster.wait("www.shop.test", "site", "/api")
    cluster.api.put("ingresses", "shop", "api", spec=ingress("www.shop.test", api))
    cluster.wait("www.shop.test", "api", "/api")
    with Connection(cluster.node.proxy) as connection:
        answers = [connection.request(target=path, host="www.shop.test") for path in ("/api/x", "/apix", "/api", "/", "/gone")]
    assert [one.body if one.status == 200 else one.status for one in answers] == [b"api", b"site", b"api", b"site", 503]
    unclear = ("/x/../api", "//x/api", "/;%2fx/api", "/api%00")
    assert [cluster.ask("www.shop.test", path) for path in unclear] == [400] * len(unclear)
    assert len(controller.logged("connected", **{"endpoint-id": "ingress.www.shop.test"})) == 1
    wait_until(lambda: cluster.api.events("denied") == ["NotConnected"], 20 * SLOW, controller.tail)
    assert cluster.api.events("site") == ["ServiceNotFound"] and cluster.api.events("wild") == ["HostNotClaimed"]
    record = {"port": 443, "protocol": "TCP", "error": "piko/Holds.ingress.www.shop.test"}
    assert cluster.api.status("ingresses", "shop", "site") == {"loadBalancer": {"ingress": [{"hostname": "piko.example.com", "ports": [record]}]}}
    assert cluster.api.status("ingresses", "shop", "denied") == {}


def test_requests_take_turns_among_the_pods_that_answer(cluster):
    port, pods = cluster.put("web"), [f"pod{number}" for number in range(10)]
    cluster.api.put("ingresses", "shop", "site", spec=ingress("", ("/", "web", port)))
    for name in pods:
        cluster.put_pod("web", name)

    def wait_for(names):
        wait_until(lambda: {cluster.ask("web--shop") for _ in names} == set(names), 15 * SLOW, controller.tail)
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        cluster.put_pod("web", "dead", dead.getsockname()[1])
        controller = cluster.controller()
        for endpoint in "site--shop", "web--shop":
            controller.wait_log("connected", **{"endpoint-id": endpoint})
            answers = Counter(request(cluster.node.proxy, "POST", host=f"{endpoint}.example.com", body=b"x").body.decode() for _ in range(100))
            assert answers == dict.fromkeys(pods, 10)
        cluster.api.delete("endpointslices", "shop", "dead")
        cluster.put_pod("web", "pod0", is_ready=False)
        cluster.put_pod("web", "new")
        wait_for([*pods[1:], "new"])
    # Without the API, only the cluster IP is sure to lead to this Service.
    cluster.api.stop()
    wait_for(["web"])
    cluster.api.start()
    wait_for([*pods[1:], "new"])
    assert len(controller.logged("^connected")) == 2


def test_a_hand_made_slice_needs_only_the_name_of_its_service(cluster):
    cluster.put("db", clusterIP="None", selector={})
    cluster.put_pod("db", "own", manager="")
    cluster.controller("--allow-external")
    cluster.wait("db--shop", "own")


def test_ingress_classes_count_once_they_may_be_read(cluster):
    api, spec = cluster.api, ingress("", ("/", "web", cluster.put("web", labels={})))
    api.put("ingresses", "shop", "named", spec=spec)
    api.put("ingresses", "shop", "public", annotations={"nginx.ingress.kubernetes.io/proxy-body-size": "8m"},
            spec=spec | {"ingressClassName": "public", "tls": [{"secretName": "tls"}]})
    api.put("ingressclasses", None, "public", spec={"controller": "piko/kubernetes"})
    api.forbidden.add("ingressclasses")
    controller = cluster.controller("--api.watch-timeout", "1s")
    cluster.wait("named--shop", "web")
    assert cluster.ask("public--shop") == 502 and not controller.logged("cannot watch", watch="*/ingressclasses")
    assert metric(controller, "piko_kubernetes_watches_down") == 0
    api.forbidden.clear()
    cluster.wait("public--shop", "web")
    wait_until(lambda: api.events("public") == ["AnnotationIgnored", "TLSIgnored"], 15 * SLOW, controller.tail)
    assert metric(controller, "piko_kubernetes_objects_refused") == 0
    api.put("ingressclasses", None, "piko", spec={"controller": "example.com/other"})
    controller.wait_log("the IngressClass names another controller")
    cluster.wait("named--shop", 502)
    wait_until(lambda: "ForeignClass" in api.events("named"), 15 * SLOW, controller.tail)


def test_the_ingresses_of_another_controller_are_not_published(cluster):
    api, spec = cluster.api, ingress("", ("/", "web", cluster.put("web", labels={})))
    usual, status = {"controller": "piko/kubernetes"}, {"loadBalancer": {"ingress": [{"hostname": "private.test"}]}}
    api.put("ingressclasses", None, "copied", spec=usual)
    api.put("ingressclasses", None, "alias", {"helm.sh/chart": "alias-0.3.0", "app.kubernetes.io/name": "alias"}, spec=usual)
    api.put("ingressclasses", None, "marked", annotations={"piko/class": "marked"}, spec=usual)
    others = ["copied", "alias", "marked"]
    for name in [*others, "piko"]:
        api.put("ingresses", "shop", name, spec=spec | {"ingressClassName": name}, status=status if name == "copied" else {})
    controller = cluster.controller()
    wait_until(lambda: api.status("ingresses", "shop", "piko"), 15 * SLOW, controller.tail)
    assert [cluster.ask(f"{name}--shop") for name in others] == [502] * 3
    wait_until(lambda: [api.events(name) for name in others] == [["AmbiguousClass"], ["AmbiguousClass"], []], 15 * SLOW, controller.tail)
    assert api.status("ingresses", "shop", "copied") == status
    api.put("ingressclasses", None, "copied", annotations={"piko/class": "piko"}, spec=usual)
    cluster.wait("copied--shop", "web")


@pytest.mark.parametrize("arguments, status, text", [
    ([], 1, "this is not a Kubernetes pod"), (["--namespaces", "*,shop"], 1, "already includes every namespace"),
    (["--namespaces", "a/b"], 1, "is not a name"), (["--listeners"], 2, "piko kubernetes --help")])
def test_a_wrong_start_says_what_to_do(arguments, status, text):
    done = subprocess.run([BIN / "piko", "kubernetes", *arguments], capture_output=True, text=True, env={}, timeout=30)
    assert (done.returncode, text in done.stderr) == (status, True), done.stderr
