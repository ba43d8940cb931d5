"""The part that installs the server's chart beside several releases of the Gateway API.

The CRDs here are reduced stand-ins for the published ones. They serve the same versions as each release, and know only the fields that
the chart writes. No Gateway runs, so no request takes the routes.
"""

import json

from cluster import run, wait_until
from report import expect
from workloads import CHARTS, SMALL, apply

GROUP = "gateway.networking.k8s.io"
# Whether each version of TCPRoute is served. The first one is stored, and the chart must write it.
RELEASES = {"1.5, experimental": {"v1alpha2": True}, "1.6, experimental": {"v1": True, "v1alpha2": True},
            "1.6, standard": {"v1": True, "v1alpha2": False}}
TEXT = {"type": "string"}


def record(**fields):
    return {"type": "object", "properties": fields}


def many(item):
    return {"type": "array", "items": item}


def definition(kind, versions):
    rule = {"backendRefs": many(record(name=TEXT, port={"type": "integer"}))}
    spec = {"parentRefs": many(record(name=TEXT, namespace=TEXT, sectionName=TEXT))}
    if kind == "HTTPRoute":
        rule["timeouts"], spec["hostnames"] = record(request=TEXT), many(TEXT)
    schema = {"openAPIV3Schema": record(spec=record(rules=many(record(**rule)), **spec))}
    return {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{kind.lower()}s.{GROUP}", "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"}},
            "spec": {"group": GROUP, "scope": "Namespaced", "names": {"kind": kind, "plural": f"{kind.lower()}s"}, "versions": [
                {"name": name, "served": is_served, "storage": number == 0, "schema": schema}
                for number, (name, is_served) in enumerate(versions.items())]}}


def install_release(versions):
    def served():
        return {name: "tcproutes" in run(f"kubectl get --raw /apis/{GROUP}/{name}", check=False) for name in versions}
    apply("default", definition("HTTPRoute", {"v1": True, "v1beta1": True}), definition("TCPRoute", versions))
    run("kubectl wait --for=condition=Established crd --all")
    wait_until(lambda: served() == versions, 60, "the API serves the release's versions", 0.5)


def gateways(cluster):
    cluster.namespace("routes")
    route = {"enabled": True, "parentRefs": [{"name": "public"}]}
    # The routes need no running server, so no node takes its pod.
    values = SMALL | {"gateway": {"proxy": route, "upstream": route}, "nodeSelector": {"missing": "label"},
                      "auth": {"upstream": {"secretName": "agents", "hmacSecretKey": "hmac"}}}
    for number, (name, versions) in enumerate(RELEASES.items()):
        install_release(versions)
        wanted = next(iter(versions))
        for action, release in [("install", f"piko{number}")] + [("upgrade", "piko0")] * (number > 0):
            answer = run(f"helm {action} {release} {CHARTS / 'piko'} -n routes -o json -f -", json.dumps(values))
            for path in f"{wanted}/namespaces/routes/tcproutes/{release}-upstream", f"v1/namespaces/routes/httproutes/{release}-proxy":
                cluster.call("GET", f"/apis/{GROUP}/{path}")
            expect(f"{GROUP}/{wanted}\nkind: TCPRoute" in json.loads(answer)["manifest"],
                   f"with the versions of Gateway API {name}, helm {action} writes a TCPRoute {wanted}")
    cluster.remove("routes")
