"""A server's name has an address for each node."""

import contextlib
import json
import socket
import socketserver
import ssl

import pytest

import abilities
from peer.http1 import readable, request, wait_until
from programs import SLOW, certificate_folder, metric
from support.confinement import with_hosts
from support.own_faults import frozen
from support.poor_link import Threads
from support.udp import own_network  # noqa: F401

pytestmark = abilities.NAMESPACES.needed
PORTS = (0, 8001, 0)


@pytest.fixture
def start(program, tmp_path):
    def agent(names, **connect):
        hosts, file = tmp_path / "hosts", tmp_path / "agent.yaml"
        hosts.write_text("127.0.0.1 piko.test\n127.0.0.2 piko.test\n")
        listeners = [{"endpoint_id": name, "addr": 1} for name in names]
        file.write_text(json.dumps({"listeners": listeners, "connect": {"url": "http://piko.test:8001", **connect}}))
        return program("agent", "start", "--config.path", file, before_exec=lambda: with_hosts(hosts), environment={"RESOLV_MULTI": "on"})

    return agent


def test_a_refusal_counts_only_if_no_other_address_admits(new_node, start):
    new_node(workers=1, ports=PORTS, arguments=["--upstream.auth.hmac-secret-key", "k" * 32])
    assert "401" in start(["early"]).wait_log("connect failed")["err"]
    new_node(workers=1, ports=PORTS, host="127.0.0.2")
    agent = start(["web"])
    assert agent.wait_log("^connected$")["addr"] == "127.0.0.2:8001"
    assert not agent.logged("connect failed")


class Terminator(socketserver.BaseRequestHandler):
    """Ends TLS in front of the node that has the same address."""

    def handle(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{certificate_folder().name}/cert", f"{certificate_folder().name}/key")
        node = (self.request.getsockname()[0], 8001)
        with contextlib.suppress(OSError), context.wrap_socket(self.request, server_side=True) as front, socket.create_connection(node) as back:
            while data := (source := readable([front, back])[0]).recv(65_536):
                (back if source is front else front).sendall(data)


@pytest.mark.parametrize("has_terminator", [False, True], ids=["without TLS", "behind a TLS terminator"])
def test_a_hung_node_gets_only_a_short_time_for_its_answer(new_node, start, has_terminator):
    nodes = {host: new_node(workers=1, ports=PORTS, host=host) for host in ("127.0.0.1", "127.0.0.2")}

    def host_of(line):
        return line["addr"].partition(":")[0]

    with Threads("0.0.0.0", Terminator) as terminator:
        tls = {"url": f"https://piko.test:{terminator.server_address[1]}", "tls": {"root_cas": f"{certificate_folder().name}/cert"}}
        agent = start(["web"], keep_alive="15s", timeout="10m", transport="mux", **(tls if has_terminator else {}))
        first = host_of(agent.wait_log("^connected$"))
        # After a request, the agent pings often.
        request(nodes[first].proxy, host="web.example.com")
        mark = agent.mark()
        with frozen(nodes[first].processes()):
            assert host_of(agent.wait_log("^connected$", timeout=60, after=mark)) != first
        agent.kill()


def test_data_connections_go_to_their_sessions_node(new_node, start):
    nodes = [new_node(workers=1, ports=PORTS, host=host) for host in ("127.0.0.1", "127.0.0.2")]
    names = [f"web{number}" for number in range(8)]
    agent = start(names, redundancy=2, transport="direct")
    wait_until(lambda: len(agent.logged("^connected$")) == 2 * len(names), 60 * SLOW, agent.tail)
    for node in nodes:
        for name in names:
            request(node.proxy, host=f"{name}.example.com")
        wait_until(lambda node=node: metric(node, "piko_direct_connections") >= len(names), 20 * SLOW, agent.tail)
    # These nodes form no cluster, so each refuses the other's credentials.
    assert not agent.logged("no direct connection")
