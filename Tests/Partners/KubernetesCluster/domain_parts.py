"""The parts that follow docs/guides/kubernetes.md: a public server with users, tenants and rules, through its whole life."""

import contextlib
import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import outside
from cluster import PUBLIC, Failure, run, wait_until
from outside import ROOTS, running, visitor
from report import expect, ok
from server_parts import known_nodes
from workloads import CHARTS, DOMAIN, SMALL, Client, Load, apply, service, start_demo

POD = "kubectl -n piko exec -i piko-0 -- piko"
CHART = CHARTS / "piko"
# Beside the guide's two values, these name Pebble in place of Let's Encrypt.
AUTOMATIC = f"--set domain={DOMAIN} --set acme.acceptTerms=true --set acme.directory={outside.DIRECTORY} --set acme.caSecretName=roots"
# A pod with a smaller request starves beside the control plane on a busy machine.
SHARE = {"resources": {"requests": {"cpu": "300m"}}}
RULES = json.dumps({"endpoints": [{"match": "ada-applied", "access": {"allow": ["192.0.2.0/24"]}}]})


def release(action, flags="", values=None, chart=CHART):
    return run(f"helm {action} piko {chart} -n piko {flags} -f -", json.dumps(SMALL | (values or {}) | SHARE))


def settle(cluster, count=3):
    def is_settled():
        return len(cluster.get("piko", "pods")["items"]) == count and known_nodes(cluster, "piko") == [count] * count
    run("kubectl -n piko rollout status statefulset/piko --timeout 8m")
    wait_until(is_settled, 180, f"{count} nodes know each other", 1)


def shell(command):
    return subprocess.run(command, shell=True, capture_output=True, text=True, timeout=400)


def counted(piko=POD):
    return json.loads(run(f"{piko} tenants usage acme"))["requests"]


class Users(contextlib.ExitStack):
    """The user ada with guarded endpoints, the revoked user eve, and the customer acme. Their agents start once."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.statuses = cluster, {}
        outside.delete_namespace(cluster)

    def share(self, name, status):
        self.enter_context(running(f"piko http {name} 3000 --access-log.disable"))
        self.statuses[name] = status

    def arrive(self, piko=POD):
        self.invite, self.revoked = run(f"{piko} users invite ada"), run(f"{piko} users invite eve")
        run(f"{piko} users revoke eve")
        if piko == POD:
            run(f"{POD} server apply /dev/stdin", RULES)
        else:
            Path("machine.yaml").write_text(RULES)
            run("piko server reload")
        outside.log_in(self.invite)
        self.share("ada", 200)
        self.share("ada-applied", 403)
        run(f"{piko} rules add ada-ruled --allow-ip 192.0.2.0/24")
        self.share("ada-ruled", 403)
        self.key = run(f"{piko} server admin-key billing").strip()
        admin = self.cluster.address("piko", "piko-admin") if piko == POD else "127.0.0.1"
        self.api(admin, "PUT", "tenants/acme", {"domains": [f"acme.{DOMAIN}"], "public": True})
        token = self.api(admin, "POST", "tenants/acme/tokens", {"role": "agent"})["token"]
        self.enter_context(running(f"piko agent http web 3000 --connect.url https://{DOMAIN} --connect.tenant-id acme "
                                   f"--connect.token {token} --connect.tls.root-cas {ROOTS} --access-log.disable"))
        self.statuses["web.acme"] = 200
        self.wait_served(visitor())

    def api(self, address, method, path, body):
        command = f"curl -sS --fail-with-body -X {method} -H 'Authorization: Bearer {self.key}' --json @- http://{address}:8002/api/v1/{path}"
        return json.loads(run(command, json.dumps(body)))

    def wait_served(self, client):
        for name, status in self.statuses.items():
            host = f"{name}.{DOMAIN}"
            try:
                wait_until(lambda: client.get(host)[0] == status, 150, f"{host} answers {status} at {client.address}", 1)
            except Failure as failure:
                raise Failure(f"{failure}: {client.get(host)}") from None

    def check_pods(self, when):
        """Each pod by itself serves, guards, and tells valid invites from revoked ones."""
        for pod in self.cluster.pods("piko", "piko"):
            address = pod["status"]["podIP"]
            self.wait_served(visitor(address, 8000))
            curl = f"curl -s -o /dev/null -w %{{http_code}} --cacert {ROOTS} --connect-to ::{address}:8000"
            found = [run(f"{curl} https://{host}/_piko/v1/status -H 'Authorization: Bearer {token}'")
                     for invite in (self.invite, self.revoked)
                     for host, token in zip((DOMAIN, f"forward.{DOMAIN}"), invite.split()[-1].split("~"), strict=True)]
            expect(found == ["200", "200", "401", "401"], f"{when}, {pod['metadata']['name']} has the users and rules", str(found))
        expect_no_problem(self.cluster, when)


def expect_no_problem(cluster, when):
    def problems():
        answers = [Client(pod["status"]["podIP"], 8002).get("localhost", "/status/problems")[1] for pod in cluster.pods("piko", "piko")]
        return [problem for answer in answers for problem in json.loads(answer)["problems"]]
    with contextlib.suppress(Failure):
        wait_until(lambda: not problems(), 150, "no problem", 2)
    expect(not (found := problems()), f"{when}, no node lists a problem", str(found))


def open_page():
    link, key = re.search(r"(http://\S+)/ui/#key=(\S+)", run(f"{POD} server ui")).groups()
    run(f"{POD} users invite bob")
    with running("kubectl port-forward -n piko piko-0 8002"):
        curl = "curl -s --noproxy * --max-time 10"
        wait_until(lambda: "<html" in run(f"{curl} {link}/ui/", check=False), 30, "the page's link opens")
        remove = f"{curl} -o /dev/null -w %{{http_code}} -X DELETE {link}/api/v1/users/bob"
        refused, accepted = run(remove), run(f"{remove} -H 'Authorization: Bearer {key}'")
        expect(refused in ("401", "403") and accepted.startswith("2"), "only the link's key removes a user", f"{refused}, {accepted}")


def expose_service(cluster):
    Path("eu.invite").write_text(run(f"{POD} users invite eu"))
    cluster.namespace("invited")
    run(f"kubectl -n invited create secret generic roots --from-file=ca.crt={ROOTS}")
    start_demo("invited")
    apply("invited", service("web", labels={"piko/expose": "true"}))
    run(f"helm install edge {CHARTS}/piko-agent -n invited --set-file invite=eu.invite --set server.caSecretName=roots -f -", json.dumps(SMALL))
    wait_until(lambda: visitor().answers("eu-web--invited"), 150, "the controller serves with an invite", 1)
    ok("the controller's chart takes a whole invite")
    run("helm uninstall edge -n invited")
    cluster.remove("invited")
    run(f"{POD} users revoke eu")


def change_gracefully(cluster, what, flags="", values=None, count=3):
    before = counted()
    with Load(visitor(), "web.acme") as load:
        release("upgrade", flags, values)
        settle(cluster, count)
    expect(not load.failures, f"{what}: {load}")
    expect_total(before + load.count, what)


def expect_total(total, when):
    with contextlib.suppress(Failure):
        wait_until(lambda: counted() == total, 20, "the total", 2)
    expect((found := counted()) == total, f"{when}: the customer's total is {total} requests", str(found))


def lose_volume(cluster, name, count):
    """The node gets no chance to save or to say anything."""
    pod = cluster.get("piko", f"pods/{name}")
    process = cluster.process(pod)
    cluster.call("DELETE", f"/api/v1/namespaces/piko/persistentvolumeclaims/state-{name}")
    os.kill(process, signal.SIGSTOP)
    cluster.call("DELETE", f"/api/v1/namespaces/piko/pods/{name}?gracePeriodSeconds=1")
    os.kill(process, signal.SIGKILL)

    def is_replaced():
        others = [one for one in cluster.pods("piko", "piko") if one["metadata"]["uid"] != pod["metadata"]["uid"]]
        return sum(one["status"]["phase"] == "Running" for one in others) == count
    wait_until(is_replaced, 240, f"{name} is back with an empty volume", 1)
    settle(cluster, count)


def lose_pod_under_load(cluster, users):
    before = counted()
    with Load(visitor(), "web.acme") as load:
        wait_until(lambda: load.count > 200, 120, "the load runs")
        early = load.count
        # Only requests that are older than a minute are promised.
        time.sleep(60)
        last_minute = load.count - early
        lose_volume(cluster, "piko-0", 2)
    lacking = before + load.count - counted()
    expect(0 <= lacking <= last_minute + len(load.failures),
           f"a lost pod and volume: the total lacks {lacking} requests, of {last_minute} in the last minute; {len(load.failures)} failed")
    users.check_pods("after the loss")


def restore(cluster, users, total):
    """Runs the two commands of the notes."""
    orders = outside.orders()
    outside.new_namespace(cluster)
    notes = release("install", f"{AUTOMATIC} --set restore=true")
    outside.give_address(cluster)
    for command in re.findall(r"kubectl .*(?:initContainer|restore -).*", notes):
        if (done := shell(command)).returncode != 0:
            raise Failure(f"{command}: {done}")
    settle(cluster)
    expect_total(total, "after the restore")
    users.check_pods("after the restore")
    lose_volume(cluster, "piko-0", 3)
    users.check_pods("after the loss of the restored volume")
    expect(outside.orders() == orders > 0, f"the CA got no order beyond the earlier {orders}", str(outside.orders()))


def guide(cluster):
    with Users(cluster) as users:
        outside.new_namespace(cluster)
        notes = release("install", AUTOMATIC)
        outside.give_address(cluster)
        expect(f"*.{DOMAIN}.  A" in notes and "invite ada" in notes, "the notes have the DNS records and the next command", notes)
        settle(cluster)
        users.arrive()
        ok("a laptop shares over HTTPS, and a customer from the API has a certificate")
        mixed = json.dumps({"endpoints": [], "proxy": {"ports": [{"bind_addr": ":5432", "endpoint_id": "db"}]}})
        done = shell(f"echo '{mixed}' | {POD} server apply /dev/stdin")
        expect(done.returncode == 1 and "proxy.ports: " in done.stderr, "apply refuses a file with one of the chart's keys", str(done))
        users.check_pods("after the install")
        open_page()
        expose_service(cluster)
        change_gracefully(cluster, "a rolling update", "--reuse-values --set podLabels.round=two")
        for count in 5, 2:
            change_gracefully(cluster, f"scaling to {count}", f"--reuse-values --set replicaCount={count}", count=count)
        lose_pod_under_load(cluster, users)
        total = counted()
        shell(f"{POD} server backup - > piko.backup").check_returncode()
        outside.delete_namespace(cluster)
        restore(cluster, users, total)
    outside.delete_namespace(cluster)


def machine(cluster):
    """A server with rules in its own file moves into the chart."""
    with Users(cluster) as users:
        outside.prepare()
        Path("machine.yaml").write_text("{}")
        with outside.at_public_address(f"piko server --domain {DOMAIN} --config.path machine.yaml --proxy.bind-addr {PUBLIC}:443 "
                                       f"--acme.accept-terms --acme.directory {outside.DIRECTORY} --acme.root-cas {ROOTS}"):
            wait_until(lambda: visitor().get(f"forward.{DOMAIN}")[0], 120, "the machine has its certificate", 1)
            users.arrive("piko")
            wait_until(lambda: counted("piko"), 30, "the machine has counted a request", 1)
            total = counted("piko")
            shell("piko server backup - > piko.backup").check_returncode()
        restore(cluster, users, total)
    outside.delete_namespace(cluster)


def released(cluster):
    """The chart and the image of the previous release, installed as its guide says."""
    with Users(cluster) as users:
        outside.new_namespace(cluster)
        release("install", f"{AUTOMATIC} --set image.tag=released", chart="released/operations/helm/piko")
        outside.give_address(cluster)
        settle(cluster)
        users.arrive()
        users.check_pods("before the upgrade")
        change_gracefully(cluster, "the upgrade from the previous release", AUTOMATIC)
        users.check_pods("after the upgrade")
    outside.delete_namespace(cluster)


def proxied(cluster):
    """Behind an Ingress that ends TLS."""
    with Users(cluster) as users:
        outside.new_namespace(cluster)
        release("install", values={"domain": DOMAIN, "ingress": {"proxy": {"enabled": True, "hosts": [f"*.acme.{DOMAIN}"]}},
                                   "server": {"config": {"trusted_proxies": ["10.244.0.0/24"]}}})
        settle(cluster)
        with outside.ingress_controller(cluster):
            users.arrive()
            run(f"{POD} rules add ada --allow-ip {PUBLIC}/32")
            with running("piko tcp ada-db 3000"), running("piko connect ada-db 13000"):
                wait_until(lambda: Client("127.0.0.1", 13000).get("localhost")[0] == 200, 60, "piko connect works through the Ingress", 1)
                expect(f"https://ada.{DOMAIN}" in (status := run("piko status")), "piko status shows the address", status)
                expect(all(visitor().answers("ada") for _ in range(20)), "rules see the visitor's address behind the Ingress")
                expect_no_problem(cluster, "behind the Ingress")
    outside.delete_namespace(cluster)
