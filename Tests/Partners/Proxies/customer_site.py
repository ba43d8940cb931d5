"""Two joined nodes in round-robin DNS, and a customer's machine that can reach only its proxy."""

import contextlib
import json
import os
import re
import signal
import socket
import ssl
import subprocess
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone

from company_proxies import PORT
from peer.http1 import wait_until
from programs import BIN, Program
from support.joined import DEADLINE
from support.machines import Network

DOMAIN = "piko.test"
PATIENCE = 20
# An agent keeps its backoff until a tunnel has lasted 10 s.
STABLE = timedelta(seconds=11)


@dataclass
class Endpoint:
    name: str
    host: str
    is_tcp: bool = False
    headers: dict = field(default_factory=dict)


class Site(contextlib.ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.network = self.enter_context(contextlib.closing(Network(folder, hosts=[DOMAIN, f"*.{DOMAIN}", f"*.acme.{DOMAIN}"])))
        self.nodes = [self.network.machine(f"10.{number}.0", workers=2) for number in (1, 2)]
        self.gateway = self.network.machine("10.3.0")
        self.customer = self.network.machine("10.4.0")
        # It has the name server of script/checks/proxies, and the visitors.
        self.outside = self.network.machine("10.5.0")
        self.network.firewall(f"-A FORWARD -s {self.customer.address} ! -d {self.gateway.address} -j REJECT")
        self.context = ssl.create_default_context(cafile=folder / "cert")
        self.agents = {}
        self.endpoints = []

    def launch(self, name, words):
        program = Program(words, name=name)
        self.callback(self.end, program)
        return program

    @staticmethod
    def end(program):
        """Also ends its helper processes, as a crash of its machine would."""
        for pid in program.children():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        program.kill()

    def write(self, name, text):
        path = self.folder / name
        path.write_text(text)
        path.chmod(0o600)
        return str(path)

    def start_cluster(self):
        hosts = self.write("hosts", "".join(f"{node.address} {DOMAIN}\n" for node in self.nodes))
        flags = f"--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/test/ --local-ttl=300 --addn-hosts={hosts}"
        self.launch("dns", self.outside.command("dnsmasq", *flags.split()))
        first, second = self.nodes
        for node in self.nodes:
            node.flags = [*node.control, "--server.state-dir", node.state, "--server.workers", 2]
        first.start(*self.network.first_words)
        second.start(*first.invite("--address", first.address), "--address", second.address)
        self.wait_for_cluster()

    def wait_for_cluster(self):
        for node in self.nodes:
            node.sees(*(other.address for other in self.nodes))

    def prepare_proxy(self, make):
        folder = self.folder / "proxy"
        folder.mkdir()
        # Squid writes its logs as another user.
        folder.chmod(0o777)
        self.proxy = make(folder, self.folder / "cert")
        self.start_proxy()

    def start_proxy(self):
        def is_listening():
            with self.customer.inside(), socket.socket() as probe:
                return probe.connect_ex((self.gateway.address, PORT)) == 0

        self.proxy_process = self.launch("proxy", self.gateway.command(*self.proxy.command))
        wait_until(is_listening, 2 * DEADLINE, self.proxy_process.tail)

    def on_customer(self, *words):
        """The words that run piko there. It trusts only the company's CA if the proxy inspects TLS."""
        variables = [f"HOME={self.folder}", "XDG_CONFIG_HOME=", "XDG_STATE_HOME=", "SSL_CERT_DIR=/nonexistent"]
        variables.append(f"SSL_CERT_FILE={self.proxy.authority or self.folder / 'cert'}")
        return [str(word) for word in self.customer.command("env", *variables, BIN / "piko", *words)]

    def configuration(self, agent):
        return ["--config.path", self.folder / f"{agent}.yaml"]

    def configure(self, agent, name, connect, **settings):
        connect = {"url": f"https://{DOMAIN}", "proxy_url": f"{self.proxy.scheme}://{self.gateway.address}:{PORT}", **connect}
        listeners = [{"endpoint_id": name, "addr": 3000}, {"endpoint_id": f"{name}-tcp", "addr": 3000, "protocol": "tcp"}]
        self.write(f"{agent}.yaml", json.dumps({"connect": connect, "listeners": listeners, **settings}))

    def start_agent(self, agent):
        self.agents[agent] = self.launch(agent, self.on_customer("agent", "start", *self.configuration(agent)))

    def start_agents(self):
        self.launch("service", self.customer.command(BIN / "piko-demo-service", "--listen", "127.0.0.1:3000"))
        self.start_tenant()
        self.start_device()

    def start_tenant(self):
        ask = self.nodes[0].ask
        ask("tenants", "put", "acme", "--domain", f"acme.{DOMAIN}", "--public")
        token = self.write("tenant.token", ask("tenants", "token", "acme", "--sub", "berlin"))
        self.configure("tenant", "web", {"tenant_id": "acme", "token_file": token})
        self.start_agent("tenant")
        self.endpoints.append(Endpoint("web", f"web.acme.{DOMAIN}"))
        invite = re.search(r"--token (\S+)", ask("users", "invite", "dana", "--reach", "acme/*"))[1]
        headers = {"x-piko-tenant-id": "acme", "x-piko-authorization": "Bearer " + invite.split("~")[-1]}
        self.endpoints.append(Endpoint("web-tcp", f"forward.{DOMAIN}", is_tcp=True, headers=headers))

    def start_device(self):
        ask = self.nodes[0].ask
        key = self.write("fleet.key", subprocess.check_output([BIN / "piko", "token", "key"], text=True))
        ask("server", "apply", self.write("fleet.yaml", json.dumps({"fleet": {"key_file": [key]}})))
        token = self.write("enrol.token", ask("fleet", "key", "--prefix", "pump"))
        self.configure("device", "{device}", {}, enrol={"token_file": token}, state_dir=str(self.folder / "device"))
        self.start_agent("device")
        name = self.agents["device"].wait_log("^connected")["endpoint-id"].removesuffix("-tcp")
        self.endpoints.append(Endpoint(name, f"{name}.{DOMAIN}"))
        invite = re.search(r"--token (\S+)", ask("users", "invite", "ada", "--reach", "pump-*"))[1]
        headers = {"x-piko-authorization": "Bearer " + invite.split("~")[-1]}
        self.endpoints.append(Endpoint(f"{name}-tcp", f"forward.{DOMAIN}", is_tcp=True, headers=headers))

    def visit(self, node, endpoint):
        """Sends one request on a new connection. Returns what went wrong, or None."""
        try:
            with self.outside.inside():
                plain = socket.create_connection((node.address, 443), PATIENCE)
            with self.context.wrap_socket(plain, server_hostname=endpoint.host) as client, client.makefile("rb") as answer:
                if endpoint.is_tcp:
                    upgrade = {"Connection": "Upgrade", "Upgrade": "piko-raw/1", **endpoint.headers}
                    status = exchange(client, answer, f"GET /_piko/v1/tcp/{endpoint.name}", {"Host": endpoint.host, **upgrade})
                    if " 101 " not in status:
                        return status or "no answer"
                body = b"piko" * 500
                status = exchange(client, answer, "POST /echo", {"Host": endpoint.host, "Content-Length": len(body)}, body)
                return None if " 200 " in status and answer.read(len(body)) == body else status or "no answer"
        except OSError as error:
            return repr(error)

    def wait_until_served(self):
        def failures():
            return [failure for node in self.nodes for endpoint in self.endpoints if (failure := self.visit(node, endpoint))]

        wait_until(lambda: not failures(), DEADLINE, failures, 0.2, 0.2)

    def wait_for_stable_tunnels(self):
        def age():
            latest = max(line["ts"] for agent in self.agents.values() for line in agent.logged("^connected"))
            return datetime.now(timezone.utc) - datetime.fromisoformat(latest.replace("Z", "+00:00"))

        wait_until(lambda: age() > STABLE, DEADLINE, "stable tunnels")

    def busiest_first(self):
        """The nodes, by the number of endpoints whose agents they have."""
        return sorted(self.nodes, key=lambda node: -sum(node.has_agent(endpoint.name) for endpoint in self.endpoints))


def exchange(client, answer, start, headers, body=b""):
    """Returns the status line, and reads the rest of the head."""
    fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    client.sendall(f"{start} HTTP/1.1\r\n{fields}\r\n".encode() + body)
    status = answer.readline().decode().strip()
    while answer.readline().strip():
        pass
    return status
