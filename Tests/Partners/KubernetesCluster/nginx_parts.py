"""The parts that give the controller the manifests of ingress-nginx."""

import http.client
import itertools
import json
import re
from concurrent.futures import ThreadPoolExecutor

from cluster import run, wait_until
from controller_parts import events, ingress_object, received, shop
from report import expect, ok
from workloads import Client, apply, service, start_pod

NGINX = "nginx.ingress.kubernetes.io/"
# Pods get their addresses from the start of this network.
VISITORS = [f"10.244.0.{number}" for number in range(230, 254)]


def annotated(name, host, path, backend, annotations):
    return ingress_object(name, [(host, "ImplementationSpecific", path, backend)]) | {"metadata": {"name": name, "annotations": annotations}}


def logins(cluster):
    client, login = shop(cluster), {NGINX + "auth-url": "https://sso.shop.test/auth"}
    # The served Ingress comes last. Until a controller has seen the others, it would rightly serve all paths.
    apply("shop", service("portal"),
          annotated("portal-admin", "portal.shop.test", "/admin", "portal", login),
          annotated("portal-api", "portal.shop.test", "/api(/|$)(.*)", "portal", login | {NGINX + "use-regex": "true"}),
          annotated("staff", "staff.shop.test", "/", "portal", login),
          annotated("portal", "portal.shop.test", "/", "portal", {NGINX + "proxy-body-size": "8m"}))

    def status(name):
        return json.dumps(cluster.get("shop", f"ingresses/{name}")["status"])

    wait_until(lambda: all("piko/Unsupported.auth-url" in status(name) for name in ("portal-admin", "portal-api", "staff")), 60,
               "each status names the annotation")
    wait_until(lambda: all(client.get("portal.shop.test")[0] == 200 for _ in range(10)), 60, "/ is served")
    guarded = [("portal.shop.test", path) for path in ("/admin", "/admin/users", "/%61dmin", "/ADMIN", "/api", "/api/v1")] + [("staff.shop.test", "/")]
    statuses = {client.get(host, path)[0] for host, path in guarded * 4}
    expect(statuses == {503}, "an Ingress with a login admits no stranger, also below a served /", str(statuses))
    wait_until(lambda: events(cluster, "staff") == ["Unsupported"], 30, "it has one Event")
    expect("piko rules add ingress.staff.shop.test --allow-domain" in run("kubectl -n shop describe ingress staff"), "its Event has the command")
    run(f"kubectl -n shop annotate ingress staff piko/ignore-unsupported={NGINX}auth-url")
    wait_until(lambda: client.get("staff.shop.test")[0] == 200 and "Unsupported" not in status("staff"), 30, "the annotation serves it")
    ok("piko/ignore-unsupported serves it, and clears its status")


def sticky(cluster):
    client, host, command = shop(cluster), "chat.shop.test", "piko-demo-service --listen :3000"
    start_pod("shop", "chat", command, count=2, http=3000)
    apply("shop", service("chat", "chat"), annotated("chat", host, "/", "chat", {NGINX + "affinity": "cookie"}))
    for visitor in VISITORS:
        run(f"ip address add {visitor}/32 dev lo")

    def visit(visitor):
        connection = http.client.HTTPConnection(*client.address, timeout=10, source_address=(visitor, 0))
        statuses = set()
        for _ in range(6):
            connection.request("GET", "/", headers={"Host": host})
            with connection.getresponse() as response:
                response.read()
                statuses.add(response.status)
        connection.close()
        return statuses

    def homes():
        """For each visitor, the numbers of the pods that got its requests."""
        pods = cluster.get("shop", "pods?labelSelector=app%3Dchat")["items"]
        found, before = [], received(cluster, pods)
        for visitor in VISITORS:
            statuses, after = visit(visitor), received(cluster, pods)
            found.append([number for number, count in enumerate(after) if count > before[number]] if statuses == {200} else [])
            before = after
        return found

    def served():
        """The requests that each controller has served for the host."""
        pages = [Client(pod["status"]["podIP"], 5000).get("controller", "/metrics")[1] for pod in cluster.pods("shop", "piko-agent")]
        return [sum(map(int, re.findall(rf'^piko_agent_requests_total{{.*"ingress.{host}".*}} (\d+)$', page, re.M))) for page in pages]

    def settled(count):
        """The homes, once each visitor has one and that many pods have visitors."""
        found = []

        def is_settled():
            found[:] = homes()
            return all(len(pods) == 1 for pods in found) and len({pods[0] for pods in found}) == count
        wait_until(is_settled, 90, f"each visitor has one of {count} pods")
        return found

    wait_until(lambda: visit(VISITORS[0]) == {200} and all(served()), 60, "both controllers serve the host")
    first, counts = settled(2), served()
    expect(homes() == first, f"each of {len(VISITORS)} visitors keeps one of two pods")
    shares = [now - then for now, then in zip(served(), counts, strict=True)]
    expect(len(shares) == 2 and all(shares), f"both controllers served them: {shares}")

    with ThreadPoolExecutor(1) as pool:
        starting, statuses = pool.submit(start_pod, "shop", "chat", command, count=3, http=3000), set()
        old = cluster.get("shop", "pods?labelSelector=app%3Dchat")["items"][:2]
        strays = 0
        for visitor, [home] in itertools.cycle(zip(VISITORS, first, strict=True)):
            before = received(cluster, old)
            statuses |= visit(visitor)
            strays += received(cluster, old)[1 - home] > before[1 - home]
            if starting.done():
                break
        starting.result()
    expect(statuses == {200} and not strays, "while a third pod starts, no request fails or goes to the other old pod", f"{statuses} {strays}")
    moved = [now for then, now in zip(first, settled(3), strict=True) if now != then]
    expect(all(now == [2] for now in moved) and len(moved) < len(VISITORS), f"the new pod takes {len(moved)} visitors, and all others stay")
    run("kubectl -n shop delete pods -l app=chat --grace-period=1 --wait=false")
