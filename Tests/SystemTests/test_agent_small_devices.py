"""An agent with little memory, or without a clock."""

import contextlib
import json
import re
import resource
import signal
import socket
import time
from pathlib import Path

import pytest

import abilities
from peer.http1 import Connection, request, wait_until
from peer.secure import connect_flags
from programs import BIN, SLOW, Program, descriptors, scaled
from support.clocks import UnsetClock
from support.confinement import is_sanitized
from support.poor_link import Endless, Threads, Web
from support.ports import listening_port
from support.udp import own_network  # noqa: F401

LIMIT = 64 << 20


def small_agent(stack, node, service, backend, limit=LIMIT):
    # The agent reads this limit. The tests measure it, because not every machine lets them create a cgroup. script/check arm has one.
    limited = ["unshare", "-m", "sh", "-ec", f'mount -t tmpfs none $0; echo {limit} >$0/memory.max; exec "$@"', "/sys/fs/cgroup"]
    agent = Program([*limited, BIN / "piko-agent", "agent", "http", "web", service, *connect_flags(node.upstream), "--io-backend", backend])
    stack.callback(agent.kill)
    agent.wait_log("^connected$")
    return agent


def charged_bytes(pid):
    """What a cgroup could not reclaim: the process's own pages, and the bytes in its sockets."""
    own = int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1024
    sockets = set(descriptors(pid).values())
    rows = {f"socket:[{row[9]}]": row[4] for row in map(str.split, Path(f"/proc/{pid}/net/tcp").read_text().splitlines())}
    return own + sum(int(queue, 16) for name in sockets & rows.keys() for queue in rows[name].split(":"))


@abilities.NAMESPACES.needed
def test_stalled_downloads_fit_into_the_devices_memory(new_node, backend):
    abilities.DESCRIPTORS.require()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    node = new_node(tls=True, arguments=["--proxy.http.read-header-timeout", "2m"])
    count = scaled(1000, 400)
    samples = []
    with Threads("127.0.0.1", Endless) as web, contextlib.ExitStack() as stack:
        Endless.expect(web, count)
        agent = small_agent(stack, node, web.server_address[1], backend)
        clients = [stack.enter_context(Connection(node.proxy, 60 * SLOW, receive_buffer=4096)) for _ in range(count)]
        for client in clients:
            client.send("GET /endless HTTP/1.1\r\nHost: web.example.com\r\n\r\n")

        def is_settled():
            samples.append(charged_bytes(agent.pid))
            return len(web.begun) >= count and len(samples) > 5 and max(samples[-5:]) - min(samples[-5:]) < 1 << 20

        wait_until(is_settled, 150 * SLOW, "all downloads to stall", every=0.3, slowest=0.3)
        agent.wait_log("memory is short", 60)
        assert request(node.proxy, host="web.example.com", timeout=60 * SLOW).status == 200
        peak = max(*samples, charged_bytes(agent.pid))
        print(f"{count} stalled downloads took at most {peak >> 20} MiB")
        assert peak < LIMIT or is_sanitized()
        for client in clients:
            client.socket.close()
        assert request(node.proxy, host="web.example.com", timeout=60 * SLOW).status == 200


@abilities.NAMESPACES.needed
def test_answers_that_come_faster_than_the_agent_reads_fit_too(new_node, backend):
    node = new_node(workers=1)
    with socket.create_server(("127.0.0.1", 0)) as listener, contextlib.ExitStack() as stack:
        listener.settimeout(60 * SLOW)
        agent = small_agent(stack, node, listener.getsockname()[1], backend)
        waiting = []
        for _ in range(300):
            stack.enter_context(Connection(node.proxy, 60 * SLOW)).send("GET / HTTP/1.1\r\nHost: web.example.com\r\n\r\n")
            waiting.append(stack.enter_context(listener.accept()[0]))
        agent.process.send_signal(signal.SIGSTOP)
        before = charged_bytes(agent.pid)
        for connection in waiting:
            connection.send(bytes(200_000), socket.MSG_DONTWAIT)
        assert 0 < charged_bytes(agent.pid) - before < LIMIT / 5


@abilities.NAMESPACES.needed
def test_stalled_downloads_from_an_http2_service_fit_too(new_node, backend, tmp_path):
    node = new_node(workers=1)
    (tmp_path / "small").write_bytes(bytes(range(256)) * 1000)
    with (tmp_path / "large").open("wb") as file:
        file.truncate(1 << 30)
    with contextlib.ExitStack() as stack:
        origin = Program(["/usr/sbin/nghttpd", "--address=127.0.0.1", "--no-tls", "-d", tmp_path, 0])
        stack.callback(origin.kill)
        port = wait_until(lambda: listening_port(origin.pid), 30 * SLOW, origin.tail)
        agent = small_agent(stack, node, f"h2c://127.0.0.1:{port}", backend)
        before = charged_bytes(agent.pid)
        for _ in range(100):
            client = stack.enter_context(Connection(node.proxy, 60 * SLOW, receive_buffer=4096))
            client.send("GET /large HTTP/1.1\r\nHost: web.example.com\r\n\r\n")
            assert client.socket.recv(12) == b"HTTP/1.1 200"
        answer = request(node.proxy, target="/small", host="web.example.com", timeout=60 * SLOW)
        assert answer.body == (tmp_path / "small").read_bytes()
        assert charged_bytes(agent.pid) - before < LIMIT / 4 or is_sanitized()
        assert not agent.logged("memory is short")


@pytest.mark.soak
@abilities.NAMESPACES.needed
def test_a_larger_agent_bounds_its_buffers_too(new_node, backend):
    """Each download is fast at first, which makes the kernel enlarge its buffers."""
    node = new_node(workers=1)
    limit, count = 512 << 20, 170
    with Threads("127.0.0.1", Endless) as web, contextlib.ExitStack() as stack:
        Endless.expect(web, count)
        agent = small_agent(stack, node, web.server_address[1], backend, limit)
        for _ in range(count):
            client = stack.enter_context(Connection(node.proxy, 60 * SLOW, receive_buffer=262_144))
            client.send("GET /endless HTTP/1.1\r\nHost: web.example.com\r\n\r\n")
            with client.socket.makefile("rb") as body:
                assert len(body.read(3 << 20)) == 3 << 20
        held = charged_bytes(agent.pid)
        print(f"{count} stalled downloads took {held >> 20} MiB")
        assert held < limit / 2 or is_sanitized()
        assert not agent.logged("memory is short")


def test_a_secret_link_does_not_trust_an_unset_clock(new_node, program, tmp_path):
    node = new_node(workers=1)

    def boot():
        clock = UnsetClock(tmp_path)
        words = ["agent", "http", "web", web.server_address[1], "--secret-link", "1d", *connect_flags(node.upstream)]
        agent = program(*words, environment={**clock.environment, "STATE_DIRECTORY": str(tmp_path)})
        agent.wait_log("^connected$")
        return agent, clock

    def status(link):
        return request(node.proxy, host="web.example.com", headers=[("Cookie", f"__Host-secret-link-new={link['key']}")]).status

    with Threads("127.0.0.1", Web) as web:
        agent, clock = boot()
        (file,) = tmp_path.glob("links/*.json")
        first = json.loads(file.read_text())
        clock.set()
        assert status(first) == 200
        assert json.loads(file.read_text())["end"] == pytest.approx(time.time() + 86_400, abs=300)
        assert agent.stop() == 0

        file.write_text(json.dumps(first | {"end": int(time.time()) - 1}))
        agent, clock = boot()
        assert status(first) == 403, "a link that has ended came back"
        clock.set()
        assert status(first) == 403
        assert status(json.loads(file.read_text())) == 200
