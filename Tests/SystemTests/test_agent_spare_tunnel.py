"""With `connect.redundancy: 2` and one reachable node, the second tunnel stays quiet, and is there when it is needed."""

# ruff: noqa: F811

import signal

import pytest

from peer.http1 import wait_until
from programs import SLOW, kill, metric
from support.fast_clock import clock  # noqa: F401
from support.ports import free_port
from support.reload import changed

DEADLINE = 30 * SLOW


@pytest.fixture
def backend():
    return "epoll"


@pytest.fixture
def transport():
    return "mux"


@pytest.mark.parametrize("end", ["go-away", "loss"])
def test_a_spare_tunnel_warns_once_and_waits_until_its_partner_leaves(clock, new_node, real_agent, endpoint, end):
    node = new_node(workers=1, tls=True)
    agent = real_agent(node.upstream, "http", endpoint, 1, "--connect.redundancy", 2, "--log.level", "debug")
    agent.wait_log("connect failed")
    clock.run(720, step=15)
    wait_until(lambda: agent.logged("connect failed")[-1]["backoff"].startswith("2m"), DEADLINE, agent.tail)
    warnings = [line["err"] for line in agent.logged("connect failed", level="warn")]
    assert len(warnings) == len(set(warnings)) <= 2

    before = metric(node, "piko_connections_accepted_total", port="upstream")
    clock.run(600, step=15)
    assert metric(node, "piko_connections_accepted_total", port="upstream") - before <= 5

    mark = agent.mark()
    if end == "loss":
        kill(node.workers()[0], signal.SIGKILL)
    else:
        changed(node, "upgrade")
    agent.wait_log("^connected$", after=mark)
    # Only the spare tunnel is refused, and it tries often again.
    wait_until(lambda: len(agent.logged("connect failed", after=mark)) >= 3, DEADLINE, agent.tail)


@pytest.mark.parametrize("was_connected", [False, True])
def test_no_tunnel_is_spare_while_all_are_down(clock, new_node, real_agent, endpoint, was_connected):
    node = new_node(workers=1, tls=True, ports=(0, free_port(), 0))
    if not was_connected:
        node.kill()
    agent = real_agent(node.upstream, "http", endpoint, 1, "--connect.redundancy", 2, "--log.level", "debug", wait=was_connected)
    if was_connected:
        node.kill()
        agent.wait_log("connection to server lost")
    mark = agent.mark()
    clock.run(720, step=15)
    failures = wait_until(lambda: len(lines := agent.logged("connect failed", after=mark)) >= 10 and lines, DEADLINE, agent.tail)
    assert {line["level"] for line in failures} == {"warn"}
    assert not [line for line in failures if line["backoff"].startswith("2m")]
