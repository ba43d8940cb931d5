"""Two nodes, one gateway in front of them, and the user ada, who has logged in through it. It needs the network of network.sh."""

import contextlib
import functools
import http.client
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from websockets.sync.client import connect

from peer.http1 import request, wait_until
from programs import BIN, ROOT, Program, address_of
from support.domain import Laptop, succeeds

DOMAIN = "piko.example.com"
VISITOR = "203.0.113.1"
AUTHORITY = os.environ.get("PIKO_GATEWAY_CA")
EXAMPLES = ROOT / "docs/examples/gateways"
PATIENCE = 150
TRAEFIK_FLAGS = re.findall(r"^# +(--\S+)$", (EXAMPLES / "traefik-routes.yaml").read_text(), re.M)
GATEWAYS = {
    "nginx": ["nginx", "-c", "/run/nginx.conf", "-g", "daemon off;"],
    "haproxy": ["haproxy", "-W", "-db", "-f", "/etc/haproxy/haproxy.cfg", "-f", "haproxy.cfg"],
    "traefik": ["traefik", "--global.checknewversion=false", *TRAEFIK_FLAGS],
    "caddy": ["caddy", "run"],
    "envoy": ["envoy", "-c", "envoy.yaml"],
}


@functools.cache
def trust():
    return ssl.create_default_context(cafile=AUTHORITY)


def ask(endpoint, path="/", body=None, headers=None, timeout=PATIENCE):
    """The response and its body. With `body` it sends a POST, which no gateway may retry."""
    with contextlib.closing(http.client.HTTPSConnection(f"{endpoint}.{DOMAIN}", context=trust(), timeout=timeout)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        response = connection.getresponse()
        return response, response.read()


def visit(*arguments, **options):
    """The body of a 200."""
    response, data = ask(*arguments, **options)
    assert response.status == 200, (response.status, response.getheaders(), data[:200])
    return data


def websocket():
    return connect(f"wss://ada-web.{DOMAIN}/ws", ssl=trust(), ping_interval=None, open_timeout=PATIENCE)


def grpc_channel(endpoint="ada-grpc"):
    with open(AUTHORITY, "rb") as file:
        return grpc.secure_channel(f"{endpoint}.{DOMAIN}", grpc.ssl_channel_credentials(file.read()))


class GatewaySite(contextlib.ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.nodes = {}
        self.files = shutil.copytree(EXAMPLES, folder / "gateway")
        self.laptop = Laptop(folder / "home", lambda *words, **options: self.start(BIN / "piko", *words, **options))

    def start(self, *words, **options):
        started = Program(words, **options)
        self.callback(started.kill)
        return started

    def control(self, number):
        return ["--server.control-socket", self.folder / f"{number}.sock"]

    def start_node(self, number):
        node = self.start(
            "nsenter", f"--net=/run/netns/node{number}", BIN / "piko", "server", "--config.path", EXAMPLES / "server.yaml",
            "--server.state-dir", self.folder / f"state{number}", "--server.workers", 2, *self.control(number),
            "--cluster.gossip.bind-addr", f"10.0.0.{number}:8003", "--cluster.join", "10.0.0.1", "--proxy.access-log.disable",
            "--cluster.node-id", f"node{number}", "--cluster.gossip.secret-keys", "a key for the nodes of the test 0123456789",
            name=f"node {number}")
        self.nodes[number] = node
        node.wait_log("server ready", PATIENCE)
        wait_until(lambda: request((f"10.0.0.{number}", 8002), target="/ready").status == 200, PATIENCE, node.tail)

    def run_gateway(self, *flags):
        gateway = self.start("env", "-C", self.files, f"HOME={self.folder}", *GATEWAYS[self.name], *flags, name=self.name)
        self.callback(gateway.stop)
        return gateway

    def reload_gateway(self):
        """Returns once the gateway has loaded its file again."""
        if self.name == "caddy":
            subprocess.run(["caddy", "reload", "--force"], cwd=self.files, check=True, timeout=PATIENCE)
        elif self.name == "envoy":
            successor = self.run_gateway("--restart-epoch", 1)
            wait_until(lambda: "starting workers" in successor.log, PATIENCE, successor.tail)
        elif self.name == "traefik":
            routes = self.files / "traefik-routes.yaml"
            changed = self.folder / "routes"
            changed.write_text(routes.read_text().replace(" headers:\n", " headers:\n        customResponseHeaders: {Reloaded: once}\n"))
            changed.rename(routes)
            wait_until(lambda: ask("ada-web")[0].getheader("Reloaded"), PATIENCE, self.gateway.tail)
        else:
            master = self.gateway.process
            children = Path(f"/proc/{master.pid}/task/{master.pid}/children")
            before = set(children.read_text().split())
            master.send_signal(signal.SIGHUP if self.name == "nginx" else signal.SIGUSR2)
            wait_until(lambda: set(children.read_text().split()) - before, PATIENCE, self.gateway.tail)

    def start_gateway(self, name):
        self.name = name
        gateway = self.gateway = self.run_gateway()
        login = succeeds("users", "invite", "ada", "--max-endpoints", 5000, *self.control(1)).split()[1:]
        self.agent_token = login[login.index("--token") + 1].split("~")[0]

        def logs_in():
            assert gateway.process.poll() is None, gateway.tail()
            return self.laptop.run(*login, "--ca", AUTHORITY).returncode == 0
        wait_until(logs_in, 60, gateway.tail, every=1, slowest=1)

    def share(self, kind, endpoint, port, *flags):
        """Returns once both nodes know the endpoint."""
        self.laptop.share(kind, endpoint, port, "--access-log.disable", *flags)

        def is_known(number):
            views = [request((f"10.0.0.{number}", 8002), target=f"/status/cluster/nodes/node{other}", host="localhost") for other in (1, 2)]
            return any(endpoint in json.loads(view.body)["endpoints"] for view in views)
        wait_until(lambda: is_known(1) and is_known(2), 30, endpoint)

    def share_services(self):
        demo = self.start(BIN / "piko-demo-service", "--listen", "127.0.0.1:3000", "--tcp-echo", "127.0.0.1:3001")
        wait_until(lambda: "3001" in demo.output + demo.log, PATIENCE, demo.tail)
        self.share("tcp", "ada-db", 3001)
        self.share("http", "ada-web", 3000)
        self.share("http", "ada-grpc", self.serve_grpc())
        self.database = address_of(self.laptop.start("connect", "ada-db", "127.0.0.1:0").wait_log("listening")["addr"])

    def serve_grpc(self):
        def send_oversized_head(message, call):
            call.send_initial_metadata([(f"part-{number}", "x" * 200) for number in range(150)])
            return message

        methods = {
            "oversized": grpc.unary_unary_rpc_method_handler(send_oversized_head),
            "one": grpc.unary_unary_rpc_method_handler(lambda message, _: message),
            "many": grpc.stream_stream_rpc_method_handler(lambda messages, _: messages),
            "fail": grpc.unary_unary_rpc_method_handler(lambda _, call: call.abort(grpc.StatusCode.NOT_FOUND, "no such row")),
        }
        server = grpc.server(ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler("Echo", methods)])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        self.callback(server.stop, 0)
        return port
