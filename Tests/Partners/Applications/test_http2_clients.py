"""httpx and Java's client fail their running requests at a GOAWAY. Another visitor's download must not cause one."""

# ruff: noqa: F811

import asyncio
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest

from peer import http1
from peer.http1 import wait_until
from programs import SLOW, metric
from support.certificates import SecureConnection, certificates, client_context, port_tls  # noqa: F401
from support.ports import free_port

DEADLINE = 60 * SLOW
HOST = "web.example.com"
VISITORS = 8


def with_httpx(url, certificates, tmp_path, monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest, **options: resolve("127.0.0.1", *rest, **options))

    def is_served(_):
        with httpx.Client(http2=True, verify=client_context(certificates), timeout=DEADLINE, trust_env=False) as client:
            try:
                answer = client.get(url)
            except httpx.TransportError:
                return False
        return (answer.status_code, answer.http_version) == (200, "HTTP/2")

    with ThreadPoolExecutor(VISITORS) as pool:
        return sum(pool.map(is_served, range(VISITORS)))


def with_java(url, certificates, tmp_path, monkeypatch):
    (tmp_path / "hosts").write_text(f"127.0.0.1 {HOST}\n")
    command = ["java", f"-Djdk.net.hosts.file={tmp_path}/hosts", Path(__file__).parent / "Wait.java", url, certificates / "authority.pem"]
    return int(subprocess.run(command, capture_output=True, text=True, timeout=2 * DEADLINE, check=True).stdout)


@pytest.mark.parametrize("transport", ["mux"])
@pytest.mark.parametrize("visit", [with_httpx, with_java])
def test_no_request_fails_beside_a_download(new_node, real_agent, service, certificates, tmp_path, monkeypatch, visit):
    waiting, may_answer = [], threading.Event()

    async def serve(stream):
        while message := await http1.read_message(stream):
            if message.target == "/wait":
                waiting.append(message)
                while not may_answer.is_set():
                    await asyncio.sleep(0.05)
            await stream.write(http1.response(body=bytes(40_000_000 if message.target == "/large" else 2)))

    # A shared port, as with --domain, waits for Java's slow ClientHello. Another port would not steer that client.
    port = free_port()
    node = new_node(workers=4, arguments=[*port_tls(certificates, "proxy"), "--upstream.host", "localhost"], ports=(port, port, 0))
    real_agent(f"https://localhost:{port}", "http", "web", service(serve).port, "--connect.tls.root-cas", certificates / "authority.pem")

    def is_dismissed(downloader):
        return downloader.request(target="/large", host=HOST).all("connection") == ["close"]

    with ThreadPoolExecutor() as pool:
        served = pool.submit(visit, f"https://{HOST}:{node.proxy[1]}/wait", certificates, tmp_path, monkeypatch)
        try:
            wait_until(lambda: len(waiting) == VISITORS, DEADLINE, "the visitors' requests")
            assert metric(node, "piko_connections_steered_total") >= 2
            downloaders = [SecureConnection(node.proxy, client_context(certificates), HOST, DEADLINE) for _ in range(4)]
            wait_until(lambda: any(map(is_dismissed, downloaders)), DEADLINE, "a busy endpoint")
            for downloader in downloaders:
                downloader.close()
        finally:
            may_answer.set()
        assert served.result() == VISITORS
