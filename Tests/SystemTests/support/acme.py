"""Nodes that get their certificates from the test CA."""

import ssl

import pytest
import yaml
from cryptography import x509

from clusters import status
from peer import agent as agents
from peer.http1 import Connection, wait_until
from programs import SLOW
from support.acme_ca import Authority
from support.ports import free_port
from support.tokens import bearer, token

DOMAIN = "piko.example.test"
KEY = "the key of the agents, which is long enough"


class Setup:
    """Configures nodes for one CA and one storage."""

    def __init__(self, folder, new_node, peers):
        self.ca, self.storage, self.new_node, self.peers = Authority(folder), folder / "acme", new_node, peers
        self.context = ssl.create_default_context(cafile=self.ca.file)
        self.agents = []

    def config(self, proxy=None, redirect=True, state=".", **acme):
        """Returns the text. The CA validates at its redirect port from now on. Each further node needs its own `state` folder."""
        folder = self.storage.parent / state
        folder.mkdir(exist_ok=True)
        ports = [{"bind_addr": f"127.0.0.1:{free_port()}", "route": "redirect"}] * redirect
        self.ca.targets["http-01"] = [("127.0.0.1", int(port["bind_addr"].split(":")[1])) for port in ports]
        acme = {"accept_terms": True, "directory": f"{self.ca.url}/directory", "storage": str(self.storage), **acme}
        proxy = {"public_url": f"https://*.{DOMAIN}", "ports": ports} if proxy is None else {"ports": ports, **proxy}
        sections = {"acme": acme, "proxy": proxy, "upstream": {"auth": {"hmac_secret_key": KEY}}}
        return yaml.safe_dump({**sections, "server": {"state_dir": str(folder)}})

    def node(self, config, workers=1):
        """Validations wait until the CA knows the node's port."""
        self.ca.validates.clear()
        node = self.new_node(config=config, workers=workers)
        self.ca.targets["tls-alpn-01"] = [node.proxy]
        self.ca.validates.set()
        return node

    def agent(self, node, name, offer="kind=http", sub="ada"):
        headers = [("x-piko-offer", offer), *bearer(token(KEY, piko={"hosts": ["*"]}, sub=sub))]
        recorder = agents.Recorder(body=name.encode())
        self.agents.append(self.peers.call(agents.Agent.connect(node.upstream, name, recorder, headers=headers)))

    def connect(self, node, name, context=None):
        client = Connection(node.proxy, timeout=30 * SLOW)
        client.socket = (context or self.context).wrap_socket(client.socket, server_hostname=name)
        return client

    def get(self, node, name, target="/", host=None, context=None):
        with self.connect(node, name, context) as client:
            return client.request(target=target, host=host or name)

    def serial(self, node, name):
        """Of the certificate that a client gets and trusts; None if the server has none."""
        try:
            with self.connect(node, name) as client:
                return x509.load_der_x509_certificate(client.socket.getpeercert(True)).serial_number
        except ssl.SSLError as error:
            assert "UNRECOGNIZED_NAME" in str(error), error
            return None


@pytest.fixture
def setup(tmp_path, new_node, peers):
    made = Setup(tmp_path, new_node, peers)
    yield made
    for agent in made.agents:
        peers.call(agent.abort())
    made.ca.close()


def issued(node, name, after=0):
    return node.wait_log("certificate issued", 60, after, name=name)


def failure(node, name, text):
    """Waits for a failed order whose message contains the text."""
    wait_until(lambda: any(text in line["err"] for line in node.logged("cannot get a certificate", name=name)), 60 * SLOW, node.tail, 0.05)


def listed(node):
    return {row["name"]: row for row in status(node, "certificates")["certificates"]}
