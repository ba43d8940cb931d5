"""A listener that a reload removes gets grace_period. One that a reload changes drains without a limit."""

import contextlib

import pytest

import agent_life
from peer import agent as agents
from peer.http1 import wait_until
from programs import SLOW
from support.ports import free_port
from support.tcp_ports import connect, echoes, entry, ports

agent_file = agent_life.agent_file


@pytest.mark.parametrize("then_upgrade", [False, True])
def test_only_a_removed_listener_loses_its_sessions(new_node, agent_file, service, then_upgrade):
    numbers = {name: free_port() for name in ("removed", "changed", "both")}
    node = new_node(config=ports(*(entry(number, endpoint_id=name) for name, number in numbers.items())))
    first, second = service(agents.echo).port, service(agents.echo).port

    def config(port, *names):
        return agent_life.listeners(*((name, port, "protocol: tcp") for name in names), grace_period=f"{2 * SLOW}s")

    def is_open(name):
        with contextlib.suppress(ConnectionError, EOFError):
            return echoes(sessions[name])
        return False

    agent = agent_file(node.upstream, config(first, *numbers))
    with contextlib.ExitStack() as stack:
        sessions = {}
        for name, number in numbers.items():
            agent.wait_log("^connected$", **{"endpoint-id": name})
            sessions[name] = stack.enter_context(connect(number))
            assert is_open(name)
        agent.reload(config(second, "changed", "both"))
        assert is_open("removed")
        agent.wait_log("^listener drains$", **{"endpoint-id": "both"})
        agent.reload(config(second, "changed"))
        if then_upgrade:
            agent.upgrade()
        wait_until(lambda: not is_open("removed") and not is_open("both"), 20 * SLOW, "the end of the removed listeners' sessions")
        assert is_open("changed")
