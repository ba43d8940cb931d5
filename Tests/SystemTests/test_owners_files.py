"""Nodes whose tenants' files differ."""
# ruff: noqa: F811

import json

import pytest

from peer.http1 import wait_until
from support import tokens
from support.api import Api, new_key
from support.claims import ALL
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.services import demo  # noqa: F401

pytestmark = pytest.mark.timeout(300)


class Pair:
    """Two nodes, each with its own folder."""

    def __init__(self, joined, folders):
        cluster = joined(1, "--upstream.tenants-dir", folders[0])
        cluster.join("--upstream.tenants-dir", folders[1])
        self.nodes = cluster.nodes
        self.folders = dict(zip(self.nodes, folders, strict=True))
        self.api = Api(self.nodes[1].admin, new_key(self.nodes[1].control[1]))

    def write(self, node, name, letter, **more):
        """Without the letter of a key, it removes the file."""
        file = self.folders[node] / f"{name}.yaml"
        if letter:
            file.with_suffix(".new").write_text(json.dumps(tenant(letter, **more)))
            file.with_suffix(".new").replace(file)
        else:
            file.unlink()
        succeeds("server", "reload", *node.control)


@pytest.fixture
def pair(joined, tmp_path_factory):
    return Pair(joined, [tmp_path_factory.mktemp("tenants") for _ in range(2)])


def tenant(letter, **more):
    return {"auth": {"hmac_secret_key": tokens.SECRET + letter}, "public": True, **more}


def visit(node):
    return node.get("forward", headers=[("x-piko-tenant-id", "acme"), ("x-piko-endpoint", "web")]).status


def wait_problem(node, text):
    wait_until(lambda: text in str(node.status("problems")), DEADLINE, text, 0.2)


def serve(program, demo, node, *flags):
    credentials = node.agent_flags(tokens.token(tokens.SECRET + "a", piko=ALL))
    return program("agent", "http", "web", demo[0], "--connect.tenant-id", "acme", *credentials, *flags)


@pytest.mark.parametrize("is_stored", [True, False])
@pytest.mark.parametrize("rival", ["acme", "beta"])
def test_no_name_or_host_leads_to_two_tenants(pair, program, demo, is_stored, rival):
    first, second = pair.nodes
    if is_stored:
        assert pair.api.send("PUT", "tenants/acme", tenant("a", domains=["shop.test"])).status == 201
    else:
        pair.write(second, "acme", "a", domains=["shop.test"])
    serve(program, demo, second).wait_log("^connected")
    pair.write(first, rival, "b", routes=["web.shop.test=web"])
    wait_problem(second, "gets no visitors")
    wait_until(lambda: visit(second) == 403, DEADLINE)
    assert visit(first) != 200
    pair.write(first, rival, None)
    wait_until(lambda: visit(second) == 200, DEADLINE)


def test_a_change_that_has_reached_one_node_closes_nobody(pair, program, demo):
    first, second = pair.nodes
    for node in pair.nodes:
        pair.write(node, "acme", "a", domains=["shop.test"])
        pair.write(node, "beta", "b")
    serve(program, demo, second).wait_log("^connected")
    pair.write(first, "acme", "c")
    pair.write(first, "beta", "b", domains=["shop.test"])
    for node in pair.nodes:
        wait_problem(node, "missing or different here")
        assert "gets no visitors" not in str(node.status("problems")) and visit(node) == 200


def test_nobody_gets_the_names_in_another_nodes_file(pair, program, demo):
    first, second = pair.nodes
    assert pair.api.send("PUT", "tenants/acme", tenant("a", claims={"hosts": ["*.shop.test"]})).status == 201
    pair.write(first, "beta", "b", domains=[f"eve.{DOMAIN}", "b.test"], claims={"hosts": ["own.shop.test"], "ports": ["20001-20002"]})
    wait_problem(second, "missing or different here")
    writes = [
        ("tenants/beta", {}),
        ("tenants/late", {"domains": ["b.test"]}),
        ("tenants/late", {"claims": {"ports": ["20002-20003"]}}),
        ("users/eve", {}),
        ("users/ada", {"hosts": ["own.shop.test"]}),
        ("users/ada", {"ports": ["20001"]}),
    ]
    for path, body in writes:
        assert pair.api.send("PUT", path, body).status == 409, (path, body)
    agent = serve(program, demo, second, "--host", "own.shop.test")
    wait_until(lambda: "cannot claim" in agent.tail(), DEADLINE, agent.tail)
    assert first.server.stop() == 0
    wait_until(lambda: "missing or different here" not in str(second.status("problems")), DEADLINE)
    for path, body in writes[1:]:
        assert pair.api.send("PUT", path, body).status == 409, (path, body)
    succeeds("nodes", "remove", first.id, *second.control)
    wait_until(lambda: pair.api.send("PUT", "tenants/late", {"domains": ["b.test"]}).status < 300, DEADLINE, every=0.2)


def test_the_repair_of_a_name_leaves_no_agent_of_the_other_tenant(pair, program, demo):
    first, second = pair.nodes
    pair.write(first, "acme", "b")
    pair.write(second, "acme", "a")
    serve(program, demo, second).wait_log("^connected")
    wait_until(lambda: visit(second) == 403, DEADLINE)
    pair.write(second, "acme", "b")
    assert wait_until(lambda: {visit(second)} - {403}, DEADLINE) == {502}


def test_no_file_takes_the_claim_of_a_tenant_at_another_node(pair, program, demo):
    first, second = pair.nodes
    second.server.expected_errors.append("file rejected")
    pair.write(first, "acme", "a", claims={"hosts": ["web.shop.test"]})
    serve(program, demo, first, "--host", "web.shop.test").wait_log("^connected")
    wait_problem(second, "missing or different here")
    pair.write(second, "beta", "b", domains=["shop.test"])
    wait_problem(second, "applies without that domain")


def test_a_file_that_returns_with_its_node_takes_no_claim(pair, program, demo):
    first, second = pair.nodes
    assert first.server.stop() == 0
    pair.write(second, "acme", "a", claims={"hosts": ["web.shop.test"]})
    serve(program, demo, second, "--host", "web.shop.test").wait_log("^connected")
    (pair.folders[first] / "beta.yaml").write_text(json.dumps(tenant("b", domains=["shop.test"])))
    first.start(*first.cluster.first_words)
    wait_problem(first, "has claimed one of its hosts")
