"""Real clients and a real service, with Piko's default settings and TLS. A balancer in HTTP mode may stand in front of both ports."""

import contextlib
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import requests
import socketio

from peer.http1 import wait_until
from programs import BIN, Node, Program, certificate_folder

HERE = Path(__file__).resolve().parent
ENDPOINT = {"x-piko-endpoint": "app"}
# Agents meet the balancer's usual idle timeout. Clients get a longer one, or the balancer itself would cut the quiet stream.
NGINX = """
daemon off; master_process off; pid {folder}/pid; events {{}}
http {{
    access_log off; client_max_body_size 0; client_body_temp_path {folder}/bodies; ssl_certificate {pem}; ssl_certificate_key {pem};
    proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;
    server {{ listen 127.0.0.1:{clients} ssl http2; location / {{ proxy_pass https://127.0.0.1:{proxy}; proxy_read_timeout 2m; }} }}
    server {{ listen 127.0.0.1:{agents} ssl; location / {{ proxy_pass https://127.0.0.1:{upstream}; }} }}
}}
"""
HAPROXY = """
defaults
    mode http
    timeout connect 5s
    timeout client 50s
    timeout server 50s
listen clients
    bind 127.0.0.1:{clients} ssl crt {pem} alpn h2,http/1.1
    timeout client 2m
    timeout server 2m
    server piko 127.0.0.1:{proxy} ssl ca-file {pem}
listen agents
    bind 127.0.0.1:{agents} ssl crt {pem}
    server piko 127.0.0.1:{upstream} ssl ca-file {pem}
"""
BALANCERS = {"nginx": (NGINX, ["nginx", "-e", "stderr", "-c"]), "haproxy": (HAPROXY, ["haproxy", "-db", "-f"])}


def output(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=130).stdout


@contextlib.contextmanager
def running(*command):
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


@pytest.fixture
def authority():
    return f"{certificate_folder().name}/cert"


@pytest.fixture(params=["no balancer", *BALANCERS])
def url(request, authority, tmp_path):
    with contextlib.ExitStack() as stack:
        node = Node(workers=2, tls=True)
        stack.callback(node.stop)
        clients, agents = node.proxy[1], node.upstream[1]
        if request.param in BALANCERS:
            with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
                clients, agents = one.getsockname()[1], other.getsockname()[1]
            template, command = BALANCERS[request.param]
            pem, file = tmp_path / "pem", tmp_path / "balancer.conf"
            pem.write_text(Path(authority).read_text() + Path(authority).with_name("key").read_text())
            file.write_text(template.format(folder=tmp_path, pem=pem, clients=clients, agents=agents, proxy=node.proxy[1], upstream=node.upstream[1]))
            stack.enter_context(running(*command, file))
        port = stack.enter_context(running(sys.executable, HERE / "service.py")).stdout.readline().strip()
        agent = Program([BIN / "piko", "agent", "http", "app", port, "--connect.url", f"https://127.0.0.1:{agents}",
                         "--connect.tls.root-cas", authority], name="agent")
        stack.callback(agent.stop)
        agent.wait_log("connected")
        yield f"https://127.0.0.1:{clients}"


def poll_for_two_minutes(url, authority):
    """Returns whether the session lasted."""
    session = requests.Session()
    session.verify, session.trust_env = authority, False
    session.headers.update(ENDPOINT)
    client = socketio.Client(reconnection=False, http_session=session)
    client.connect(url, transports=["polling"])
    end = time.monotonic() + 120
    wait_until(lambda: not client.connected or time.monotonic() > end, 130, every=1)
    lasted = client.connected and client.call("echo", "still here") == "still here"
    client.disconnect()
    return lasted


@pytest.mark.timeout(400)
def test_applications(url, authority, tmp_path):
    curl = ["curl", "-s", "--noproxy", "*", "--cacert", authority, "-H", "x-piko-endpoint: app"]
    body = tmp_path / "body"
    body.write_bytes(bytes(40_000_000))
    uploads = {"requests": str(requests.put(f"{url}/upload", body.read_bytes(), headers=ENDPOINT, verify=authority).status_code)}
    for version in ("--http1.1", "--http2"):
        uploads[f"curl {version}"] = output(*curl, version, "-o", "/dev/null", "-w", "%{http_code}", "-H", "Expect:", "-T", body, f"{url}/upload")
    for version in ("HTTP_1_1", "HTTP_2"):
        uploads[f"Java {version}"] = output("java", HERE / "Upload.java", f"{url}/upload", "app", version, authority)
    with ThreadPoolExecutor() as pool:
        polling = pool.submit(poll_for_two_minutes, url, authority)
        slow, events = pool.map(lambda path: output(*curl, url + path), ("/slow", "/events"))
    assert (polling.result(), slow, events) == (True, "late", "data: one\n\ndata: two\n\n")
    assert uploads == dict.fromkeys(uploads, "403")
