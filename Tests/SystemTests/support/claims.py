"""Nodes at which agents claim hosts and ports."""

import json

import pytest

from clusters import status
from peer import agent as agents
from peer import websocket
from peer.http1 import request
from support.ports import free_port
from support.tokens import bearer, token

KEY = "the key of the agents, which is long enough"
SHOP = "shop.customer.test"
ALL = {"hosts": ["*"], "ports": ["any"]}


class Setup:
    """Writes configurations, and connects agents whose service answers with the agent's name."""

    def __init__(self, folder, peers, real_agent, service):
        self.folder, self.peers, self.real_agent, self.service = folder, peers, real_agent, service
        self.ports = sorted(free_port() for _ in range(2))
        self.connected = []

    def config(self, number=1, proxy="", upstream=f'auth: {{hmac_secret_key: "{KEY}"}}'):
        """Node N has its ports on 127.0.0.N."""
        state = self.folder / f"state{number}"
        state.mkdir(exist_ok=True)
        ports = ", ".join(f'{{bind_addr: "127.0.0.{number}:{port}", route: agents}}' for port in self.ports)
        return f"server: {{state_dir: {state}}}\nproxy: {{ports: [{ports}], reconnect_wait: 200ms, {proxy}}}\nupstream: {{{upstream}}}\n"

    def agent(self, node, kind, name, *arguments, key=KEY, **options):
        target = self.service(agents.Recorder(body=name.encode()))
        return self.real_agent(node.upstream, kind, name, target.port, "--connect.token", token(key, piko=ALL), *arguments, **options)

    def offer(self, node, name, offer, key=KEY, tenant=None, sub=None, **permits):
        """Connects the Python agent. Returns the server's x-piko-offer, or the status and text of its refusal."""
        headers = [("x-piko-offer", offer), *bearer(token(key, piko=permits or ALL, sub=sub or name))]
        headers += [("x-piko-tenant-id", tenant)] if tenant else []
        recorder = agents.Recorder(body=(tenant or name).encode())
        try:
            self.connected.append(self.peers.call(agents.Agent.connect(node.upstream, name, recorder, headers=headers)))
        except websocket.Refused as refusal:
            return f"{refusal.status} {json.loads(refusal.body)['error']}"
        return self.connected[-1].answer.get("x-piko-offer")

    def disconnect(self):
        while self.connected:
            self.peers.call(self.connected.pop().abort())


@pytest.fixture
def setup(tmp_path, peers, real_agent, service, transport):
    made = Setup(tmp_path, peers, real_agent, service)
    yield made
    made.disconnect()


def claims(node):
    return {row["name"]: (row["endpoint"], row["state"]) for row in status(node, "routes")}


def served(address, host=SHOP):
    """The name of the agent that answers, the gateway's status, or None if the connection is closed."""
    try:
        answer = request(address, host=host)
    except (OSError, EOFError):
        return None
    return answer.body.decode() if answer.status == 200 else answer.status
