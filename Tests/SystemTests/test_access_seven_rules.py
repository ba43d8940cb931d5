"""The seven rules of docs/access.md at the second change, and the commands that protect endpoints."""
# ruff: noqa: F811

import json
import os
import pty
import socket
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from peer import http1
from peer.agent import Recorder
from peer.http1 import wait_until
from programs import BIN, SLOW
from support.api import Api, new_key
from support.domain import piko, succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster, Member, joined  # noqa: F401
from support.ports import free_port
from support.tokens import bearer

OFFICE = ["203.0.113.0/24"]
SECRETS = [f"the secret number {number}, which is long enough: Qx7vK2mZ" for number in range(3)]


def answer(request: Any) -> bytes:
    if request.target == "/stream":
        return b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + http1.chunk(b"tick")
    cookies = [("Set-Cookie", value) for value in request.all("x-set")]
    return bytes(http1.response(headers=[*cookies, ("X-Who", "staff")], body=b"hello"))


def admin(node: Member) -> Api:
    return Api(node.admin, new_key(node.control[1]), host=node.host)


def visit(node: Member, host: str, *headers: Any) -> Any:
    with node.connect(f"any.{DOMAIN}") as client:
        return client.request(host=host if "." in host else f"{host}.{DOMAIN}", headers=headers)


def becomes(status: int, node: Member, host: str, *headers: Any) -> None:
    wait_until(lambda: visit(node, host, *headers).status == status, DEADLINE, lambda: f"{host}: {visit(node, host, *headers).body}", 0.05)


def applied(node: Member, settings: object) -> Any:
    done = node.apply(settings)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


class Site:
    """Agents and changes go to the first node, and visitors to the last."""

    def __init__(self, cluster: JoinedCluster, program: Any, service: Any) -> None:
        self.cluster, self.program, self.service = cluster, program, service
        self.first, self.last = cluster.nodes[0], cluster.nodes[-1]
        self.api = admin(self.first)

    def share(self, token: str, endpoint: str, *flags: object) -> list[Any]:
        """Returns the requests that the service gets."""
        recorder = Recorder(answer)
        self.agent = self.program("agent", "http", endpoint, self.service(recorder).port, *self.first.agent_flags(token), *flags)
        self.agent.wait_log("^connected")
        return recorder.requests

    def user(self, name: str, **settings: object) -> str:
        return str(self.api("PUT", f"users/{name}", settings)["invite"]["token"])

    def tenant(self, name: str, endpoint: str, *flags: object, **settings: object) -> list[Any]:
        self.api("PUT", f"tenants/{name}", settings)
        return self.share(self.api.token(name), endpoint, "--connect.tenant-id", name, *flags)

    def stream(self, host: str, *headers: Any) -> Any:
        becomes(200, self.last, host, *headers)
        client = self.last.connect(f"any.{DOMAIN}")
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers)
        client.send(f"GET /stream HTTP/1.1\r\nHost: {host}\r\n{lines}\r\n".encode())
        client.read_until(b"tick\r\n")
        return client


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[JoinedCluster]:
    cluster = JoinedCluster(tmp_path_factory.mktemp("access"), "--proxy.infer-tenant", workers=2)
    cluster.join()
    yield cluster
    cluster.close()


@pytest.fixture
def site(cluster: JoinedCluster, program: Any, service: Any) -> Site:
    return Site(cluster, program, service)


def test_a_rule_gives_its_values_only_to_its_owner(site: Site) -> None:
    seen = {"ada-shop": site.share(site.user("ada"), "ada-shop")}
    for tenant, host in ("beta", "ada-shop.beta.test"), ("acme", "web.acme.test"), ("Acme", "web.other.test"):
        endpoint, domain = host.split(".", 1)
        seen[host] = site.tenant(tenant, endpoint, public=True, domains=[domain])
    rules = [{"match": match, "request_headers": {"set": {"X-Key": match}}} for match in ("ada-shop", "acme/*")]
    applied(site.first, {"rules": [{**rule, "response_headers": rule["request_headers"]} for rule in rules]})
    for host, key in zip(seen, ["ada-shop", None, "acme/*", None], strict=True):
        becomes(200, site.last, host)
        assert visit(site.last, host, ("X-Key", "forged")).get("x-key") == seen[host][-1].get("x-key") == key, host
    assert "TENANT/ada-shop" in succeeds("server", "check", "--server.state-dir", site.last.state)


def test_only_a_rule_that_names_a_tenant_replaces_its_token(site: Site) -> None:
    site.share(succeeds("token", "create", "--key-file", site.first.state / "agents.key").strip(), "gate")
    seen = site.tenant("closed", "panel", domains=["closed.test"])
    rule = {"match": "panel", "forward_auth": {"endpoint_id": "gate", "path": "/", "copy_headers": ["X-Who"]}}
    applied(site.first, {"endpoints": [rule]})
    becomes(200, site.last, "panel.closed.test", *bearer(site.api.token("closed", role="client")))
    assert visit(site.last, "panel.closed.test").status == 401 and not seen[-1].has("x-who")
    applied(site.first, {"rules": [{**rule, "match": "*/panel", "token": "waived"}, rule]})
    assert visit(site.last, "panel.closed.test").status == 200 and seen[-1].all("x-who") == ["staff"]


def test_a_host_leads_to_its_owner_or_to_nobody(site: Site) -> None:
    site.user("bea")
    site.api("PUT", "tenants/calm", {"public": True, "domains": ["calm.test"]})
    site.tenant("loud", "bea-shop", public=True)
    header = ("x-piko-tenant-id", "loud")
    becomes(200, site.last, "forward", header, ("x-piko-endpoint", "bea-shop"))
    assert visit(site.last, "bea-shop").status == 502
    assert [visit(site.last, host, header).status for host in ("bea-shop", "bea-shop.calm.test")] == [404, 404]


def test_a_write_takes_nothing_from_another_owner(site: Site) -> None:
    site.user("cleo", hosts=["cleo.granted.test"])
    own = {"claims": {"hosts": ["*.held.test"]}, "domains": ["own.test", f"holder.{DOMAIN}"]}
    site.tenant("holder", "web", "--host", "shop.held.test", public=True, **own)
    site.api("PUT", "tenants/taker", {})
    for rival, patch in [
        ("holder", {"domains": ["held.test"]}),
        ("holder", {"domains": ["shop.held.test"]}),
        ("holder", {"domains": ["deep.own.test"]}),
        ("holder", {"public_url": "https://*.own.test"}),
        ("holder", {"public_url": "https://shop.held.test"}),
        ("holder", {"claims": {"hosts": ["shop.held.test"]}}),
        ("cleo", {"domains": [f"cleo-x.{DOMAIN}"]}),
        ("cleo", {"domains": [f"a.cleo.{DOMAIN}"]}),
        ("cleo", {"public_url": "https://cleo.granted.test"}),
    ]:
        assert rival in site.api("PATCH", "tenants/taker", patch, status=409)["error"], patch
    assert 'tenant "holder"' in site.api("PUT", "users/holder", {}, status=409)["error"]
    becomes(200, site.last, "shop.held.test")


def test_a_tenants_cookie_stays_in_its_domain(site: Site) -> None:
    own = f"baker.{DOMAIN}"
    rule = {"match": "web", "response_headers": {"set": {"Set-Cookie": f"rule=1; Domain={DOMAIN}"}}}
    site.tenant("baker", "web", public=True, domains=[own], endpoints=[rule])
    becomes(200, site.last, f"web.{own}")
    assert not visit(site.last, f"web.{own}").has("set-cookie")
    site.api("PATCH", "tenants/baker", {"endpoints": None})
    cookies = [("x-set", f"a=1; Domain={domain}") for domain in (DOMAIN, own)]
    assert visit(site.first, f"web.{own}", *cookies).all("set-cookie") == [f"a=1; Domain={own}"]


def test_users_of_one_wildcard_neither_share_nor_lose_cookies(site: Site) -> None:
    hal, ida = (site.user(name, hosts=["*.wild.test"]) for name in ("hal", "ida"))
    site.share(hal, "hal", "--host", "a.wild.test")
    below = site.program("agent", "http", "ida", 9, *site.first.agent_flags(ida), "--host", "x.a.wild.test")
    below.expected_errors.append("")
    wait_until(lambda: "claimed it first" in str(below.logged("connect failed")), DEADLINE, below.tail)
    becomes(200, site.last, "a.wild.test")
    cookies = [("x-set", f"a=1; Domain={domain}") for domain in ("wild.test", "a.wild.test")]
    assert visit(site.last, "a.wild.test", *cookies).all("set-cookie") == ["a=1; Domain=a.wild.test"]


def test_what_is_no_longer_permitted_closes(site: Site) -> None:
    usual = {"public": True, "domains": ["shy.test"]}
    site.tenant("shy", "web", **usual)
    for method, path, body in [
        ("PATCH", "tenants/shy", {"public": False}),
        ("PATCH", "tenants/shy", {"proxy_access": {"allow": OFFICE}}),
        ("PATCH", "tenants/shy", {"endpoints": [{"match": "*", "token": "required"}]}),
        ("POST", "rules", {"match": "shy/*", "allow_ip": OFFICE}),
        ("PATCH", "tenants/shy", {"access": {"allow": OFFICE}}),
    ]:
        site.api("PUT", "tenants/shy", usual)
        site.api.send("DELETE", "rules/shy%2F*")
        with site.stream("web.shy.test") as stream:
            site.api("PATCH", "tenants/shy", {"proxy_access": {"deny": OFFICE}})
            assert stream.silent(0.1)
            site.api(method, path, body)
            assert stream.ends(2 * SLOW), body


def test_a_claim_ends_with_its_permission(site: Site) -> None:
    site.tenant("brief", "web", "--host", "brief.test", public=True, claims={"hosts": ["brief.test"]})
    with site.stream("brief.test") as stream:
        site.api("PATCH", "tenants/brief", {"claims": None})
        assert stream.ends(2 * SLOW)
    assert site.api.names("claims?search=brief") == []


def test_secrets_stay_unless_a_request_sets_them(site: Site) -> None:
    domains = {"domains": ["keep.test"]}
    site.tenant("keep", "web", proxy_auth={"hmac_secret_key": SECRETS[0]}, **domains)
    tokens = [site.api.token("keep", role="client")]
    site.api("PATCH", "tenants/keep", {"proxy_auth": {"hmac_secret_key": SECRETS[1], "extra_hmac_secret_keys": SECRETS[:1]}})
    tokens.append(site.api.token("keep", role="client"))
    for method, body in ("PUT", domains), ("PATCH", {"public": True}), ("PATCH", {"note": "open"}), ("PATCH", {"public": False}):
        site.api(method, "tenants/keep", body)
    assert [visit(site.first, "web.keep.test", *bearer(token)).status for token in tokens] == [200, 200]
    site.api("PATCH", "tenants/keep", {"proxy_auth": {"extra_hmac_secret_keys": None}})
    assert [visit(site.first, "web.keep.test", *bearer(token)).status for token in tokens] == [401, 200]


def test_a_later_owner_gets_the_guards_and_nothing_else(site: Site) -> None:
    site.user("dora")
    site.user("fan", reach=["dora*"])
    site.api("PUT", "tenants/past", {})
    applied(site.first, {"endpoints": [{"match": "dora-*", "token": "required"}], "proxy": {"routes": ["portal.test=past/web"]}})
    for path in "users/dora", "tenants/past":
        site.api("DELETE", path)
    assert "proxy.routes" in site.api("PUT", "tenants/past", {}, status=409)["error"]
    site.user("dora")
    assert site.api("GET", "users/fan")["reach"] == [] and visit(site.last, "dora-wiki").status == 401


def test_a_prefix_gives_nothing_to_a_latecomer_and_outlasts_one_of_its_users(site: Site) -> None:
    for name in "al", "alice", "cy":
        site.user(name)
    site.user("viewer", reach=["al*"])
    applied(site.first, {"endpoints": [{"match": "cy*", "request_headers": {"set": {"X-Key": "for cy"}}}]})
    site.api("DELETE", "users/al")
    assert site.api("GET", "users/viewer")["reach"] == ["al*"]
    for name, cause in ("al", "viewer"), ("alan", "viewer"), ("cyril", "cy*"):
        assert cause in site.api("PUT", f"users/{name}", {}, status=409)["error"]


def test_a_rule_for_a_claimed_host_is_refused(site: Site) -> None:
    site.share(site.user("gus", hosts=["*.gus.test"]), "gus-shop", "--host", "shop.gus.test")
    assert "is a host" in site.api.send("POST", "rules", {"match": "shop.gus.test", "require_token": True}).body.decode()
    assert site.api("GET", "explain?url=gus-shop")["endpoint"] == "gus-shop"
    assert "no port 9" in site.api("GET", "explain?url=https://shop.gus.test:9")["notes"][0]


def test_a_stream_outlasts_a_route_that_moves_within_its_owner(site: Site) -> None:
    site.tenant("mover", "blue", public=True, routes=["mover.test=blue"])
    with site.stream("mover.test") as stream:
        site.api("PATCH", "tenants/mover", {"routes": ["mover.test=green"]})
        becomes(502, site.last, "mover.test")
        assert stream.silent(0.1)
        site.api("PATCH", "tenants/mover", {"routes": None})
        assert stream.ends(2 * SLOW)


def test_an_unused_claim_gives_way_to_its_owners_next_one(site: Site) -> None:
    site.api("PUT", "tenants/ci", {"public": True, "claims": {"hosts": ["*.preview.test"], "max": 2}})
    token = site.api.token("ci", sub="runner")
    for number in range(3):
        site.share(token, f"pr{number}", "--connect.tenant-id", "ci", "--host", f"pr{number}.preview.test")
        site.agent.stop()
    assert site.api.names("claims?search=preview") == ["pr1.preview.test", "pr2.preview.test"]


def test_rules_protect_an_endpoint_until_they_are_removed(site: Site) -> None:
    def run(*words: str) -> Any:
        return piko(*words, *site.first.control)

    old = site.user("eva")
    site.share(old, "eva-wiki")
    for bad in "eva-wiki --allow-ip=300.0.0.1", "eva-wiki --allow-ip=, --require-token", f"eva-wiki.{DOMAIN} --require-token":
        assert run("rules", "add", *bad.split()).returncode != 0, bad
    assert run("rules", "add", "eva-wiki").returncode == 2 and run("rules", "remove", "eva-wiki").returncode == 1
    becomes(200, site.last, "eva-wiki")

    for flag in "--require-token", "--allow-ip=127.0.0.0/8":
        assert run("rules", "add", "eva-wiki", flag).returncode == 0
    applied(site.last, {"endpoints": []})
    assert visit(site.last, "eva-wiki").status == 401
    told = json.loads(run("explain", f"https://eva-wiki.{DOMAIN}/").stdout)
    assert (told["owner"], told["endpoint"], told["agents"], told["needs_token"]) == ("eva", "eva-wiki", 1, True)
    assert told["guards"] == json.loads(run("rules", "list", "--search", "eva").stdout) != []

    with site.stream(f"eva-wiki.{DOMAIN}", *bearer(old.split("~")[1])) as stream:
        new = run("users", "reset", "eva").stdout.split()[-1]
        assert stream.ends(2 * SLOW)
    site.share(new, "eva-wiki")
    becomes(200, site.last, "eva-wiki", *bearer(new.split("~")[1]))
    assert visit(site.last, "eva-wiki", *bearer(old.split("~")[1])).status == 401
    assert run("rules", "remove", "eva-wiki").returncode == 0
    becomes(200, site.last, "eva-wiki")


def test_apply_names_a_lost_guard_and_asks_at_a_terminal(site: Site) -> None:
    applied(site.first, {"endpoints": [{"match": "pump-*", "token": "required"}]})
    file = site.cluster.folder / "next.yaml"
    file.write_text(json.dumps({"endpoints": [{"match": "wiki", "token": "required"}]}))
    plan = site.first.run("apply", "--dry-run", file)
    assert "lose a guard: pump-*" in plan.stdout
    main, terminal = pty.openpty()
    for typed, status, visited in (b"\n", 1, 401), (b"y\n", 0, 502):
        os.write(main, typed)
        command = [BIN / "piko", "server", "apply", file, *site.first.control]
        done = subprocess.run(command, stdin=terminal, stdout=subprocess.DEVNULL, stderr=terminal, timeout=DEADLINE, check=False)
        assert done.returncode == status
        shown = b""
        while b"[y/N]" not in shown:
            shown += os.read(main, 65_536)
        assert b"pump-*" in shown
        assert visit(site.last, "pump-1").status == visited
    os.close(main)
    os.close(terminal)


def test_a_nodes_file_hides_no_applied_guard(joined: Any) -> None:
    cluster = joined(1)
    node = cluster.nodes[0]
    applied(node, {"endpoints": [{"match": "wiki", "token": "required"}]})
    own = {"endpoints": [{"match": "shop", "access": {"allow": OFFICE}}], "cluster.gossip.bind_addr": "127.0.0.1:0"}
    cluster.config.write_text(json.dumps(own))
    for done in node.run("reload"), piko("server", "check", *cluster.first_words):
        assert done.returncode == 1 and '"wiki"' in done.stderr
    node.server.stop()
    node.start(*cluster.first_words)
    assert [visit(node, name).status for name in ("wiki", "shop")] == [401, 403]
    cluster.config.write_text(json.dumps({"endpoints": own["endpoints"]}))
    assert '"wiki"' in node.run("invite-node", "--address", f"{node.host}:{cluster.gossip_port}").stderr


def test_a_node_that_cannot_apply_the_settings_applies_their_guards(joined: Any) -> None:
    first, second = joined(2).nodes
    second.server.expected_errors.append("Address already in use")
    with socket.create_server((second.host, free_port())) as taken:
        ports = [{"bind_addr": f"{first.host}:{taken.getsockname()[1]}", "endpoint_id": "db"}]
        done = first.apply({"proxy": {"ports": ports}, "endpoints": [{"match": "wiki", "token": "required"}]})
        assert done.returncode == 1 and [visit(second, name).status for name in ("wiki", "shop")] == [401, 502]
        first.apply({"proxy": {"public_http": False}})
        becomes(403, second, "shop")


def test_concurrent_writes_lose_no_guard_and_revive_no_secret(joined: Any) -> None:
    cluster = joined(2)
    first, second = cluster.nodes
    here, there = admin(first), admin(second)
    here("PUT", "tenants/acme", {"domains": ["acme.test"]})
    leaked = bearer(here.token("acme", role="client"))
    second.server.stop()
    here("PATCH", "tenants/acme", {"proxy_auth": {"hmac_secret_key": SECRETS[2]}})
    here("PUT", "tenants/twice", {"public": True, "domains": ["twice.test"]})
    applied(first, {"endpoints": [{"match": "one", "token": "required"}]})
    first.server.stop()

    second.start()
    for number in range(8):
        there("PATCH", "tenants/acme", {"note": f"note {number}"})
    there("PUT", "tenants/twice", {"public": True, "domains": ["twice.test"], "suspended": True})
    applied(second, {"endpoints": [{"match": "two", "token": "required"}]})
    first.start(*cluster.first_words)
    cluster.settle()

    for node in cluster.nodes:
        becomes(403, node, "web.twice.test")
        for host in "one", "two":
            becomes(401, node, host)
        becomes(401, node, "web.acme.test", *leaked)
    assert here("GET", "tenants/acme")["note"] == "note 7"
    wait_until(lambda: "endpoints at the same time" in json.dumps(first.status("problems")), DEADLINE)
    assert "lose a guard: one, two" in applied(first, {"endpoints": []}).stdout
    here("PATCH", "tenants/twice", {"suspended": False})
    for host in "one", "two", "web.twice.test":
        becomes(502, second, host)


def test_the_command_puts_back_what_it_has_shown(joined: Any, tmp_path: Any) -> None:
    (node,) = joined(1).nodes
    file = tmp_path / "acme.json"
    file.write_text("{public: true, limits: {max_tunnels: 3}, endpoints: [{match: web, max_request_rate: 5}]}")
    succeeds("tenants", "put", "acme", file, *node.control)
    file.write_text(succeeds("tenants", "show", "acme", *node.control))
    succeeds("tenants", "put", "acme", file, *node.control)
    assert succeeds("tenants", "show", "acme", *node.control) == file.read_text()
