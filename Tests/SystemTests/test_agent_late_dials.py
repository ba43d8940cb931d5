"""A reload removes a listener while the agent still dials its service. The dial's end must not harm the agent."""

import contextlib
import signal
import socket

import pytest

from agent_life import agent_file  # noqa: F401
from peer.http1 import request
from programs import SLOW
from support.inspected import INSPECT, Inspector
from support.terminal import Terminal

pytestmark = pytest.mark.parametrize("transport", ["direct"])


@pytest.fixture
def silent():
    """A listener that never answers a TLS handshake."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(20 * SLOW)
        yield listener


def listener_at(endpoint, address):
    return f"listeners:\n  - endpoint_id: {endpoint}\n    addr: {address}\n    timeout: 2m\n"


def fail_the_dial(connection):
    """Returns once the agent has closed its side."""
    with connection, contextlib.suppress(ConnectionResetError):
        connection.settimeout(20 * SLOW)
        with contextlib.suppress(OSError):  # the agent may have cancelled the dial
            connection.shutdown(socket.SHUT_WR)
        while connection.recv(4096):
            pass


def test_the_first_try_at_a_terminal(node, service, silent, endpoint, host, tmp_path, transport):
    path = tmp_path / "agent.yaml"
    path.write_text(listener_at(f"old{endpoint}", f"https://127.0.0.1:{silent.getsockname()[1]}"))
    agent = Terminal("agent", "start", "--config.path", path, "--connect.url", node.upstream_url)
    try:
        dial, _ = silent.accept()
        path.write_text(listener_at(endpoint, service().port))
        agent.process.send_signal(signal.SIGHUP)
        agent.wait("listener ended")
        agent.wait(rf"connected[^\n]*endpoint-id={endpoint}")
        fail_the_dial(dial)
        assert request(node.proxy, host=host).status == 200
    finally:
        agent.end()


def test_a_replay(node, agent_file, service, silent, endpoint, host):  # noqa: F811
    other = f"  - endpoint_id: {endpoint}\n    addr: {service().port}\n"
    agent = agent_file(node.upstream, listener_at(f"old{endpoint}", f"https://127.0.0.1:{silent.getsockname()[1]}") + other, *INSPECT)
    inspector = Inspector(agent)
    for name in (endpoint, f"old{endpoint}"):
        agent.wait_log("^connected$", **{"endpoint-id": name})
    # The client leaves before this dial ends, so the service still counts as reachable.
    with socket.create_connection(node.proxy) as client:
        client.sendall(f"GET / HTTP/1.1\r\nHost: old{host}\r\n\r\n".encode())
        first, _ = silent.accept()
    with first:
        inspector.finished(1)
        assert inspector.call("POST", "/api/replays", {"id": "1"}).status == 200
        dial, _ = silent.accept()
        agent.reload("listeners:\n" + other)
        agent.wait_line("^listener ended$")
        fail_the_dial(dial)
    assert request(node.proxy, host=host).status == 200
