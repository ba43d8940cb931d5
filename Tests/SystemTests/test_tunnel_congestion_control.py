"""How the kernel paces what agents and servers send each other is chosen on both sides."""

import subprocess
from pathlib import Path

import pytest

import namespaces
from agent_life import agent_file, listeners  # noqa: F401
from peer.http1 import Connection, request, wait_until
from programs import SLOW, Node

ALLOWED = Path("/proc/sys/net/ipv4/tcp_allowed_congestion_control").read_text().split()
AVAILABLE = Path("/proc/sys/net/ipv4/tcp_available_congestion_control").read_text().strip()
DEFAULT = Path("/proc/sys/net/ipv4/tcp_congestion_control").read_text().strip()


def connections(port, side, host=None):
    """The words that say how each connection to the port is doing, as that side of it has them."""
    command = ["ss", "-tinHO", "state", "established", f"( {side} = :{port} )"]
    command = host.command(*command) if host else command
    return [line.split() for line in subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()]


def agent_text(node, name, service, endpoint):
    return (f"connect:\n  url: http://{node.upstream[0]}:{node.upstream[1]}\n  congestion_control: '{name}'\n"
            + listeners((endpoint, service().port)))


def test_both_sides(new_node, agent_file, service, endpoint):  # noqa: F811
    others = [name for name in ALLOWED if name != DEFAULT]
    if not others:
        pytest.skip("the kernel has only one")
    node = new_node(arguments=["--upstream.congestion-control", others[0]])
    agent_file(None, agent_text(node, others[0], service, endpoint)).wait_line("connected")
    assert request(node.proxy, host=f"{endpoint}.x.y").status == 200
    for side in "sport", "dport":
        wait_until(lambda side=side: connections(node.upstream[1], side), what="the agent's connection")
        assert all(others[0] in words for words in connections(node.upstream[1], side))
    assert all(others[0] not in words for words in connections(node.proxy[1], "sport"))


def test_an_agent_that_reloads(node, agent_file, service, endpoint):  # noqa: F811
    others = [name for name in ALLOWED if name != DEFAULT]
    if not others:
        pytest.skip("the kernel has only one")
    agent = agent_file(None, agent_text(node, "", service, endpoint))
    for name in others[0], "":
        agent.wait_line("connected")
        mark = agent.mark()
        agent.reload(agent_text(node, name, service, endpoint))
        agent.wait_line("^listener ended$", after=mark)
        # The old listener's socket may close after that line.
        wait_until(lambda name=name: all((name or DEFAULT) in words for words in connections(node.upstream[1], "dport")), 10 * SLOW,
                   lambda: connections(node.upstream[1], "dport"))


@pytest.mark.skipif(namespaces.missing() is not None, reason=str(namespaces.missing()))
@pytest.mark.skipif(DEFAULT == "reno", reason="the machine's default is the one that every network namespace has")
def test_without_a_choice_the_systems_counts_at_any_time(backend):
    """Also when it changes while the server runs."""
    with namespaces.hosts() as (server, _):
        node = Node(backend, workers=1, host=server.address, command=server.command)
        server.run("sh", "-c", "echo reno > /proc/sys/net/ipv4/tcp_congestion_control")
        with server.inside():
            client = Connection(node.upstream)
        (words,) = connections(node.upstream[1], "sport", server)
        assert "reno" in words
        client.close()
        assert node.stop() == 0


def test_a_name_that_the_kernel_does_not_know(new_node, agent_file, service, endpoint):  # noqa: F811
    """Both say so, once, and go on without."""
    node = new_node(arguments=["--upstream.congestion-control", "snail"])
    node.expected_errors = ["cannot set upstream.congestion_control"]
    agent = agent_file(None, agent_text(node, "snail", service, endpoint))
    agent.wait_line("connected")
    assert request(node.proxy, host=f"{endpoint}.x.y").status == 200
    for program in node, agent:
        lines = program.logged("congestion_control")
        assert len(lines) == 1 and lines[0]["hint"].startswith(f"the kernel has {AVAILABLE}; "), lines
