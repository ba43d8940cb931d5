"""The part that follows docs/upgrading.md with Helm, from the previous release with tenants in the chart's values."""

import contextlib
import json
import time
from pathlib import Path

import outside
from cluster import run, wait_until
from domain_parts import AUTOMATIC, POD, counted, expect_no_problem, expect_total, release, settle, shell
from outside import ROOTS, running, visitor
from report import expect, ok
from workloads import DOMAIN, Load, secret

CURE = "piko tenants import"
KEYS = "/etc/piko-secrets/tenants"


def values_with_tenants():
    """acme is public, beta is private, and late is suspended. Their keys are in a Secret."""
    keys = {f"{name}.key": run("piko token key") for name in ("acme", "beta", "beta-clients", "late")}
    for name, key in keys.items():
        Path(name).write_text(key)
    secret("piko", "tenants", **keys)

    def tenant(name, **more):
        return {"id": name, "auth": {"hmac_secret_key_file": f"{KEYS}/{name}.key"}, "domains": [f"{name}.{DOMAIN}"], **more}
    listed = [tenant("acme", public=True), tenant("beta", proxy_auth={"hmac_secret_key_file": f"{KEYS}/beta-clients.key"}),
              tenant("late", public=True, suspended=True)]
    return {"server": {"config": {"upstream": {"tenants": listed}}},
            "extraVolumes": [{"name": "tenants", "secret": {"secretName": "tenants", "defaultMode": 0o440}}],
            "extraVolumeMounts": [{"name": "tenants", "mountPath": KEYS, "readOnly": True}]}


def token(name):
    return run(f"piko token create --key-file {name}.key --expires 2h").strip()


def agent(name):
    return running(f"piko agent http web 3000 --connect.url https://{DOMAIN} --connect.tenant-id {name} --connect.token {token(name)} "
                   f"--connect.tls.root-cas {ROOTS} --access-log.disable")


def pod_states(cluster):
    """Each pod's image tag and readiness, in the order of their names."""
    def state(pod):
        is_ready = any(one["type"] == "Ready" and one["status"] == "True" for one in pod["status"].get("conditions", []))
        return pod["spec"]["containers"][0]["image"].split(":")[-1], is_ready
    return [state(pod) for pod in cluster.pods("piko", "piko")]


def check_tenants(cluster, when):
    """At each pod by itself."""
    bearer = f"-H 'x-piko-authorization: Bearer {token('beta-clients')}'"
    for pod in cluster.pods("piko", "piko"):
        curl = f"curl -s -o /dev/null -w %{{http_code}} --cacert {ROOTS} --connect-to ::{pod['status']['podIP']}:8000"

        def statuses(curl=curl):
            visits = [f"https://web.acme.{DOMAIN}", f"https://web.beta.{DOMAIN} {bearer}", f"https://web.beta.{DOMAIN}"]
            return [run(f"{curl} {visit}", check=False) for visit in visits]
        wait_until(lambda: statuses() == ["200", "200", "401"], 150, f"{when}, {pod['metadata']['name']} serves the tenants", 1)
    states = {row["name"]: row["state"] for row in json.loads(run(f"{POD} tenants list"))}
    expect(states == {"acme": "online", "beta": "online", "late": "suspended"}, f"{when}, every pod serves and guards them", str(states))


def settled_total():
    """The nodes share their totals every few seconds."""
    totals = [counted()]
    while len(totals) < 3 or totals[-1] != totals[-3]:
        time.sleep(3)
        totals.append(counted())
    return totals[-1]


def wait_at_first_pod(cluster):
    last = POD.replace("piko-0", "piko-2")
    waiting = [("released", True), ("released", True), ("test", False)]

    def names_cure():
        return pod_states(cluster) == waiting and CURE in run(f"{last} server status problems", check=False)
    wait_until(names_cure, 300, "the first new pod names the cure", 2)
    # Longer than the chart's minReadySeconds and two readiness probes.
    time.sleep(20)
    expect((found := pod_states(cluster)) == waiting, "the rollout waits at one unready pod", str(found))
    return last


def tenants(cluster):
    outside.delete_namespace(cluster)
    outside.new_namespace(cluster)
    values = values_with_tenants()
    release("install", f"{AUTOMATIC} --set image.tag=released", values, chart="released/operations/helm/piko")
    outside.give_address(cluster)
    settle(cluster)
    with contextlib.ExitStack() as agents:
        for name in "acme", "beta":
            agents.enter_context(agent(name))
        check_tenants(cluster, "before the upgrade")
        shell(f"{POD} server backup - > piko.backup").check_returncode()
        before = settled_total()
        with Load(visitor(), "web.acme") as load:
            release("upgrade", AUTOMATIC, values)
            done = json.loads(run(f"{wait_at_first_pod(cluster)} tenants import --yes"))
            expect(done["imported"] == ["acme", "beta", "late"], "the import in that pod stores all tenants", str(done))
            ok(f"it advises: {' '.join(done['next'])}")
            release("upgrade", AUTOMATIC)
            settle(cluster)
        expect(not load.failures, f"the upgrade with tenants in values: {load}")
        expect((found := pod_states(cluster)) == [("test", True)] * 3, "all pods run the new image", str(found))
        expect_total(before + load.count, "after the upgrade")
        check_tenants(cluster, "after the upgrade")
        expect_no_problem(cluster, "after the upgrade")
    outside.delete_namespace(cluster)
