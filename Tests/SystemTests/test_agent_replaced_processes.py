"""The processes that an upgrade has replaced follow the agent's reloads, and stop with it."""

import contextlib
import signal

import pytest

import agent_life
from peer import agent as agents
from peer.http1 import wait_until
from programs import SLOW, is_alive
from support.ports import free_port
from support.tcp_ports import connect, echoes, entry, ports

agent_file = agent_life.agent_file
pytestmark = [pytest.mark.parametrize("transport", ["direct"]), pytest.mark.usefixtures("transport")]
PASSWORD = "basic_auth: ada:a-long-password"


async def switch_and_echo(stream):
    await stream.read_until(b"\r\n\r\n")
    await stream.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
    await agents.echo(stream)


class Site:
    """An agent with the TCP listeners `kept` and `removed` and the HTTP listener `web`, and a session at each."""

    def __init__(self, stack, new_node, agent_file, service, grace):
        numbers = {name: free_port() for name in ("kept", "removed", "web")}
        self.node = new_node(config=ports(*(entry(number, endpoint_id=name) for name, number in numbers.items())))
        self.echo, self.web, self.grace = service(agents.echo).port, service(switch_and_echo).port, grace
        self.agent = agent_file(self.node.upstream, self.config("kept", "removed"))
        self.sessions = {}
        for name, number in numbers.items():
            self.agent.wait_log("^connected$", **{"endpoint-id": name})
            self.sessions[name] = stack.enter_context(connect(number))
        self.sessions["web"].send(b"GET / HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
        assert self.sessions["web"].read_response().status == 101
        assert self.still_open() == set(numbers)

    def config(self, *names, web=()):
        rows = [(name, self.echo, "protocol: tcp") for name in names]
        return agent_life.listeners(*rows, ("web", self.web, *web), grace_period=self.grace)

    def still_open(self):
        found = set()
        for name, session in self.sessions.items():
            with contextlib.suppress(ConnectionError, EOFError):
                if echoes(session):
                    found.add(name)
        return found

    def wait_open(self, *names):
        wait_until(lambda: self.still_open() == set(names), 20 * SLOW, lambda: f"{names}, not {self.still_open()}")

    def upgrade_twice(self):
        """The process in the middle ends, so the last one must reach the first by itself."""
        first = self.agent.upgrade()
        self.agent.wait_gone(self.agent.upgrade())
        return first


@pytest.fixture
def site(new_node, agent_file, service):
    with contextlib.ExitStack() as stack:
        yield lambda grace="500ms": Site(stack, new_node, agent_file, service, grace)


@pytest.mark.parametrize("upgrades", [1, 2])
def test_a_reload_reaches_the_replaced_process(site, upgrades):
    site = site()
    site.agent.upgrade() if upgrades == 1 else site.upgrade_twice()
    assert site.still_open() == {"kept", "removed", "web"}
    site.agent.reload(site.config("kept", web=["timeout: 50s"]))
    site.wait_open("kept", "web")
    site.agent.reload(site.config("kept", web=[PASSWORD]))
    site.wait_open("kept")


def test_the_file_that_an_upgrade_reads_counts_like_a_reload(site):
    site = site()
    site.agent.write(site.config("kept", web=[PASSWORD]))
    site.agent.upgrade()
    site.wait_open("kept")


def test_a_stop_ends_the_replaced_process_after_the_grace_period(site):
    site = site()
    first = site.upgrade_twice()
    site.agent.signal(signal.SIGTERM)
    site.agent.wait_gone(site.agent.pid)
    site.agent.wait_gone(first)
    site.wait_open()


@pytest.mark.parametrize("end", ["sessions close", "second signal"])
def test_a_stop_lets_the_replaced_process_finish(site, end):
    site = site(grace="1h")
    first = site.agent.upgrade()
    site.agent.signal(signal.SIGTERM)
    assert site.agent.wait_line("^waiting for open streams$")["replaced_pids"] == [str(first)]
    assert site.still_open() == {"kept", "removed", "web"} and is_alive(site.agent.pid)
    if end == "second signal":
        site.agent.signal(signal.SIGTERM)
    else:
        for session in site.sessions.values():
            session.close()
    site.agent.wait_gone(first)
    site.agent.wait_gone(site.agent.pid)
