"""A name's new owner shares no visitors with the former one, whose agent is at a node that lacks the change."""
# ruff: noqa: F811

import pytest

import namespaces
from peer.http1 import wait_until
from support.domain import piko, succeeds
from support.joined import DEADLINE, joined  # noqa: F401


@pytest.fixture
def machine():
    with namespaces.hosts() as (machine, _), machine.inside():
        yield machine


def test_a_lagging_node_declines_the_visitors_of_a_successor(machine, joined, program, tmp_path):
    cluster = joined(2, workers=2)
    here, there = cluster.nodes
    (tmp_path / "site").mkdir()
    (tmp_path / "site/index.html").write_text("of the former owner")

    def share(name, token, *flags):
        program("agent", "http", name, tmp_path / "site", *there.agent_flags(token), *flags).wait_log("^connected")

    def visit():
        tenant = [("x-piko-tenant-id", "acme"), ("x-piko-endpoint", "web")]
        return [here.get("ada").status, here.get("forward", headers=tenant).status, here.get("bob").status]

    succeeds("tenants", "put", "acme", "--public", *here.control)
    share("web", succeeds("tenants", "token", "acme", *here.control).strip(), "--connect.tenant-id", "acme")
    for name in "ada", "bob":
        share(name, here.invite(name))
    wait_until(lambda: visit() == [200, 200, 200], DEADLINE, visit)

    # Records travel by TCP, and routes by UDP. So it is for a moment after a partition.
    machine.run("iptables", "-I", "INPUT", "-p", "tcp", "--dport", cluster.gossip_port, "-j", "REJECT", "--reject-with", "tcp-reset")
    for command in "tenants remove acme", "tenants put acme --public", "users revoke ada", "users invite ada":
        piko(*command.split(), *here.control)
    succeeds("tenants", "show", "acme", *here.control)
    succeeds("users", "show", "ada", *here.control)
    assert there.get("ada").status == 200
    assert visit() == [502, 502, 200]
