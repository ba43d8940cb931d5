"""What an agent does with a known address when the name server denies the name, fails or is silent."""
# ruff: noqa: F811

import contextlib
import os
import socket
import struct
import threading

import pytest

import abilities
from peer.http1 import request, wait_until
from programs import SLOW
from support.confinement import LIBC, MS_BIND, with_hosts
from support.ports import free_port
from support.services import demo  # noqa: F401
from support.tcp_ports import entry, is_served, ports
from support.udp import Client, echo, own_network, udp_entry, udp_port  # noqa: F401

pytestmark = [abilities.NAMESPACES.needed, pytest.mark.parametrize("transport", ["direct"])]
FOUND, FAILURE, NO_SUCH_NAME, SILENCE = 0, 2, 3, None
DEADLINE = 30 * SLOW


class NameServer:
    """Gives every name the same `answer`. It listens in the test's own network."""

    def __init__(self, folder):
        self.folder = folder
        self.answer = FOUND
        self.given = []
        (folder / "hosts").write_text("")
        (folder / "nsswitch.conf").write_text("hosts: dns\n")
        (folder / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:30\n")
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", 53))

    def serve(self):
        while (received := self.socket.recvfrom(512))[1]:
            query, asker = received
            code = self.answer
            self.given.append(code)
            if code is SILENCE:
                continue
            question = query[12:query.index(0, 12) + 5]
            has_record = code == FOUND and question.endswith(b"\0\1\0\1")
            record = struct.pack("!HHHIH4B", 0xC00C, 1, 1, 0, 4, 127, 0, 0, 1) if has_record else b""
            self.socket.sendto(query[:2] + struct.pack("!5H", 0x8180 | code, 1, has_record, 0, 0) + question + record, asker)

    def use(self):
        """For `before_exec`."""
        with_hosts(self.folder / "hosts")
        for name in ("nsswitch.conf", "resolv.conf"):
            if LIBC.mount(os.fsencode(self.folder / name), f"/etc/{name}".encode(), None, MS_BIND, None):
                os._exit(97)


@pytest.fixture
def names(own_network, tmp_path):
    server = NameServer(tmp_path)
    thread = threading.Thread(target=server.serve, daemon=True)
    thread.start()
    yield server
    with contextlib.suppress(OSError):
        server.socket.shutdown(socket.SHUT_RD)
    thread.join()
    server.socket.close()


def test_a_service_loses_its_address_and_the_gateway_keeps_its_own(names, new_node, real_agent, demo, echo):
    tcp, udp = free_port(), udp_port()
    node = new_node(workers=1, config=ports(entry(tcp, endpoint_id="tcp"), udp_entry(udp, endpoint_id="udp")))
    node.expected_errors.append("worker")
    gateway = f"http://gateway.test:{node.upstream[1]}"
    web = real_agent(gateway, "http", "web", f"service.test:{demo[0]}", "--http-client.address-timeout", "1s", before_exec=names.use)
    real_agent(gateway, "tcp", "tcp", f"service.test:{demo[1]}", before_exec=names.use)
    real_agent(gateway, "udp", "udp", f"service.test:{echo.port}", before_exec=names.use)
    client = Client(udp).wait()

    def served():
        return [request(node.proxy, host="web.test").status == 200, is_served(tcp), client.ask(0.5 * SLOW) is not None]

    wait_until(lambda: all(served()), DEADLINE, served, 0.5)
    names.answer = NO_SUCH_NAME
    wait_until(lambda: not any(served()), DEADLINE, served, 0.5)
    mark = web.mark()
    node.kill_workers()
    web.wait_log("^connected", after=mark)
    names.answer = FAILURE
    assert request(node.proxy, host="web.test").status == 502
    names.answer = FOUND
    wait_until(lambda: request(node.proxy, host="web.test").status == 200, DEADLINE, web.tail, 0.2)


def test_the_known_address_serves_while_the_resolver_fails_or_is_silent(names, new_node, real_agent, demo):
    node = new_node(workers=1)
    brief = ["--http-client.address-timeout", "1ms", "--http-client.idle-conn-timeout", "1ms"]
    real_agent(node.upstream, "http", "web", f"service.test:{demo[0]}", *brief, before_exec=names.use)

    def has_asked():
        # A connection that has carried a body is not kept, so each request needs the address.
        assert request(node.proxy, "POST", host="web.test", body=b"x", timeout=DEADLINE).status == 200
        return names.answer in names.given

    for answer in (FOUND, FAILURE, SILENCE):
        names.answer = answer
        wait_until(has_asked, DEADLINE, "a look-up", 0.1)
        assert has_asked()
