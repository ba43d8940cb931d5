"""A later owner of a name, at a node that could not refuse it."""
# ruff: noqa: F811

import json
import secrets
import time

import pytest

from peer.http1 import wait_until
from support import tokens
from support.api import Api, new_key
from support.claims import ALL
from support.domain import piko, succeeds
from support.joined import DEADLINE, joined  # noqa: F401
from support.services import demo  # noqa: F401
from support.tenants import import_tenants

pytestmark = pytest.mark.timeout(300)


def header_for(pattern):
    return {"endpoints": [{"match": pattern, "request_headers": {"set": {"X-Secret": "for the first owner"}}}]}


def closed(node):
    return str(node.status("problems")).count("gets no visitors")


def explains_closure(node, endpoint):
    return "what another owner of its name had" in piko("explain", endpoint, *node.control).stdout


def reload(node, file, settings):
    file.with_suffix(".new").write_text(json.dumps(settings))
    file.with_suffix(".new").replace(file)
    succeeds("server", "reload", *node.control)


@pytest.mark.parametrize("had_user", [True, False])
def test_a_new_user_gets_no_value_from_another_nodes_file(joined, program, demo, had_user):
    cluster = joined(2)
    first, second = cluster.nodes
    if had_user:
        first.invite("ada")
    reload(first, cluster.config, header_for("ada-*"))
    assert first.server.stop() == 0
    cluster.settle()
    if had_user:
        second.revoke("ada")
    token = second.invite("ada")
    first.start(*cluster.first_words)
    program("agent", "http", "ada-web", demo[0], *first.agent_flags(token)).wait_log("^connected")
    assert first.get("ada-web").status == 403
    wait_until(lambda: closed(first), DEADLINE)
    assert explains_closure(first, "ada-web")
    for settings in {}, header_for("ada-*"):
        reload(first, cluster.config, settings)
        first.wait_status("ada-web")


@pytest.mark.parametrize("is_inherited", [True, False])
def test_a_stopped_node_knows_for_which_tenant_its_value_was_written(joined, is_inherited):
    cluster = joined(2)
    first, second = cluster.nodes
    api = Api(second.admin, new_key(second.control[1]))
    settings = {"public": True}
    assert api.send("PUT", "tenants/acme", settings).status == 201
    if is_inherited:
        reload(first, cluster.config, header_for("acme/*"))
    assert first.server.stop() == 0
    cluster.settle()
    assert api.send("DELETE", "tenants/acme").status < 300
    assert api.send("PUT", "tenants/acme", settings).status == 201
    cluster.config.write_text(json.dumps(header_for("acme/*")))
    first.start(*cluster.first_words)
    assert ("former" in succeeds("rules", "list", *first.control)) == is_inherited
    assert explains_closure(first, "acme/web") == is_inherited


def test_a_node_that_was_away_accepts_a_value_that_was_applied_again(joined, program, demo):
    cluster = joined(2)
    first, second = cluster.nodes
    first.invite("ada")
    assert first.apply(header_for("ada")).returncode == 0
    assert second.server.stop() == 0
    cluster.settle()
    first.revoke("ada")
    assert first.apply({"endpoints": []}).returncode == 0
    token = first.invite("ada")
    assert first.apply(header_for("ada")).returncode == 0
    second.start()
    program("agent", "http", "ada", demo[0], *second.agent_flags(token)).wait_log("^connected")
    second.wait_status("ada")


@pytest.mark.parametrize("earlier", ["stored", "imported", "twin"])
def test_a_claim_at_a_cut_off_node_ends_with_its_tenant(joined, program, earlier):
    old, new = ({"auth": {"hmac_secret_key": secrets.token_hex(20)}, "public": True, "claims": {"hosts": ["*.shop.test"]}} for _ in "ab")
    cluster = joined(2)
    first, second = cluster.nodes
    key = new_key(second.control[1])

    def store(node, settings):
        assert Api(node.admin, key).send("PUT" if settings else "DELETE", "tenants/acme", settings).status < 300

    def claim(node, host, settings):
        token = tokens.token(settings["auth"]["hmac_secret_key"], piko=ALL)
        agent = program("agent", "http", "web", 1, "--host", host, "--connect.tenant-id", "acme", *node.agent_flags(token))
        agent.wait_log("^connected", timeout=DEADLINE)
        agent.stop()

    if earlier == "stored":
        store(first, old)
    if earlier == "imported":
        import_tenants(first, {"acme": old})
    assert first.server.stop() == 0
    cluster.settle()
    if earlier != "twin":
        store(second, None)
    store(second, new)
    created = time.time()
    claim(second, "new.shop.test", new)
    assert second.server.stop() == 0

    first.start(*cluster.first_words)
    if earlier == "twin":
        wait_until(lambda: time.time() > created + 1, DEADLINE, "a later second, so that the twin is the younger one")
        store(first, old)
    claim(first, "old.shop.test", old)
    second.start()
    for node in cluster.nodes:
        wait_until(lambda node=node: [row["name"] for row in node.status("routes")] == ["new.shop.test"], DEADLINE)


@pytest.mark.parametrize("more, status", [({}, 409), ({"token": "required"}, 201)])
def test_no_earlier_guard_replaces_a_new_tenants_token(joined, more, status):
    (node,) = joined(1).nodes
    api = Api(node.admin, new_key(node.control[1]))
    assert node.apply({"endpoints": [{"match": "acme/*", "forward_auth": {"endpoint_id": "gate", "path": "/"}} | more]}).returncode == 0
    assert api.send("PUT", "tenants/acme", {}).status == 201
    assert api.send("DELETE", "tenants/acme").status < 300
    assert api.send("PUT", "tenants/acme", {}).status == status


def test_a_tenant_in_another_case_cannot_change_a_rule(joined):
    (node,) = joined(1).nodes
    api = Api(node.admin, new_key(node.control[1]))
    assert api.send("PUT", "tenants/acme", {}).status == 201
    succeeds("rules", "add", "acme/web", "--allow-ip", "192.0.2.1", *node.control)
    assert api.send("PUT", "tenants/Acme", {}).status == 201
    for words in ["add", "Acme/web", "--allow-ip", "192.0.2.2"], ["remove", "Acme/web"]:
        done = piko("rules", *words, *node.control)
        assert done.returncode == 1 and 'tenant "acme"' in done.stderr
    succeeds("rules", "remove", "acme/web", *node.control)
