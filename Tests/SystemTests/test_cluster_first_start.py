"""A new cluster serves once every node in `cluster.join` runs, by whichever name or address the list reaches it."""

# ruff: noqa: F811
import pytest

import namespaces
from support.by_hand import NO_AGENT, RIGHT, machines  # noqa: F401
from support.confinement import with_hosts
from support.releases import PREVIOUS, built

PORT = 8003


@pytest.fixture
def host():
    """The test and its nodes run there."""
    with namespaces.hosts() as (first, _), first.inside():
        yield first


def waits_for(node, silent):
    node.wait_problem(f"{silent} in cluster.join has not answered")
    assert not node.is_ready


def all_serve(*nodes):
    for node in nodes:
        assert node.wait_ready().visit("public") == NO_AGENT


def start_named(node, host, folder, lines, join):
    """Its gossip port has an address of its own, and the same number as the other nodes'."""
    address = f"10.1.0.{'abc'.index(node.name) + 1}"
    host.run("ip", "address", "add", address, "dev", "lo")
    node.gossip = f"{address}:{PORT}"
    path = folder / f"hosts-{node.name}"
    path.write_text("\n".join(["127.0.0.1 localhost", *lines, ""]))
    return node.start(RIGHT, "--cluster.join", join, join=node.name, before_exec=lambda: with_hosts(path))


def test_a_nodes_own_name_may_be_a_loopback_address(host, machines, tmp_path):
    first = start_named(machines["a"], host, tmp_path, ["127.0.1.1 gw1", "10.1.0.2 gw2"], "gw1,gw2")
    waits_for(first, f"gw2:{PORT} (10.1.0.2:{PORT})")
    all_serve(first, start_named(machines["b"], host, tmp_path, ["10.1.0.1 gw1", "127.0.1.1 gw2", "::1 gw2"], "gw1,gw2"))


def test_the_names_other_addresses_must_still_answer(host, machines, tmp_path):
    node = start_named(machines["a"], host, tmp_path, ["127.0.1.1 nodes", "::1 nodes", "10.1.0.2 nodes"], "nodes")
    waits_for(node, f"nodes:{PORT} (10.1.0.2:{PORT})")


def start_floating(node, listed, **options):
    """It listens on all addresses, and is asked at 127.0.0.2. Its packets come from 127.0.0.1, which it advertises."""
    node.gossip = f"0.0.0.0:{port_of(node)}"
    flags = ["--cluster.gossip.advertise-addr", f"127.0.0.1:{port_of(node)}", "--cluster.join", ",".join(map(floating, listed))]
    return node.start(RIGHT, *flags, join=node.name, **options)


def port_of(node):
    return PORT + "abc".index(node.name)


def floating(node):
    return f"127.0.0.2:{port_of(node)}"


def test_a_node_answers_at_a_floating_address_but_for_no_other_node(host, machines):
    a, b, stray = machines
    start_floating(a, [a, b])
    start_floating(stray, [a, b])
    a.wait(lambda: a.status("records")["peers"])
    waits_for(a, floating(b))
    waits_for(stray, floating(b))
    all_serve(start_floating(b, [a, b]), a, stray)


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_the_previous_release_answers_at_a_floating_address(host, machines):
    a, b, _ = machines
    start_floating(a, [a, b], programs=built(PREVIOUS))
    all_serve(start_floating(b, [a, b]), a)
