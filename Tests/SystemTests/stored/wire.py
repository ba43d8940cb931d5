"""Acts as the agents and visitors that the facts describe, and records and replays the requests of real agents."""

import asyncio
import contextlib
import hashlib
import json
import re
import socket
import ssl

import jwt
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from peer import websocket, yamux
from peer.agent import Agent, Recorder
from peer.http1 import Connection
from stored.site import DEADLINE, LOOPBACK, AnyCertificate
from support.tokens import bearer


def agent_headers(fact):
    optional = {"x-piko-tenant-id": fact.get("tenant"), "x-piko-offer": fact.get("offer")}
    return bearer(fact["token"]) + [(name, value) for name, value in optional.items() if value]


def full_name(fact):
    return "/".join(filter(None, [fact.get("tenant"), fact["endpoint"]]))


def service_of(fact):
    """A handler that answers with the endpoint's full name."""
    name = full_name(fact).encode()

    async def answer_hello(stream):
        await stream.write(name)
        await stream.finish()

    return answer_hello if fact.get("offer") == "kind=tls" else Recorder(body=name)


class Tunnels:
    """The Python agents at one site."""

    def __init__(self, site):
        self.site, self.agents, self.last_refusal = site, [], None

    def close(self):
        while self.agents:
            self.site.peers.call(self.agents.pop().close())

    def open(self, fact, address=None):
        """Returns the server's status. An admitted agent stays."""
        opening = Agent.connect(address or self.site.upstream, fact["endpoint"], service_of(fact), agent_headers(fact), host="localhost")
        try:
            self.agents.append(self.site.peers.call(opening))
        except websocket.Refused as refusal:
            self.last_refusal = refusal
            return refusal.status
        return 101

    def replay(self, head, fact):
        """Opens a tunnel with exactly that request. Returns the headers of the 101."""

        async def connect():
            reader, writer = await asyncio.open_connection(*self.site.upstream, ssl=AnyCertificate.context)
            writer.write(head.encode())
            status, answer = await websocket.read_head(reader)
            assert status.startswith("HTTP/1.1 101"), (status, answer)
            carrier = websocket.WebSocket(reader, writer, True)
            agent = Agent(carrier, yamux.Session(carrier, is_client=True).start(), fact["endpoint"], service_of(fact))
            agent._track(asyncio.create_task(agent._serve()))
            self.agents.append(agent)
            return answer

        return self.site.peers.call(connect())


def visit(site, fact, address=None):
    """Returns the service's answer, or the status of a refusal."""
    if fact.get("sni"):
        return pass_through(site, fact["host"])
    if "port" in fact:
        address = (LOOPBACK, fact["port"])
    with Connection(address or site.proxy, DEADLINE, source=fact.get("source")) as client:
        answer = client.request(headers=fact.get("headers", {}).items(), host=f"{fact['host']}:{site.ports.proxy}")
    return answer.body.decode() if answer.status == 200 else answer.status


def pass_through(site, host):
    """Sends a ClientHello to the SNI port."""
    hello = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        AnyCertificate.context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=host).do_handshake()
    answer = b""
    with Connection((LOOPBACK, site.ports.sni), DEADLINE) as client, contextlib.suppress(ConnectionResetError):
        client.send(hello.read())
        answer = client.read()
    is_alert = answer.startswith(b"\x15")
    return "closed" if is_alert or not answer else answer.decode()


def certificate_of(site, host):
    """The SHA-256 of the certificate that the server has for that name, or None. A fallback for other names does not count."""
    with socket.create_connection(site.proxy, DEADLINE) as plain, contextlib.suppress(ssl.SSLError):
        with AnyCertificate.context.wrap_socket(plain, server_hostname=host) as client:
            certificate = client.getpeercert(True)
            return hashlib.sha256(certificate).hexdigest() if host.encode() in certificate else None


def send(site, head):
    with Connection(site.upstream, DEADLINE) as client:
        client.send(head.encode())
        return client.read_response("POST")


def exchange(site, fact):
    """Replays a device's requests for a token. Returns the last answer."""
    asking, proving = fact["requests"][0], fact["requests"][-1]
    nonce = json.loads(send(site, asking).body)["nonce"]
    return send(site, with_nonce(proving, nonce, site.folder / fact["home"] / "state/device.key"))


def with_nonce(head, nonce, key_file):
    """The recorded request for a token, with its proof signed again for that nonce."""
    proof = re.search(r"^DPoP: (\S+)", head, re.MULTILINE | re.IGNORECASE)[1]
    claims = jwt.decode(proof, options={"verify_signature": False})
    key = Ed25519PrivateKey.from_private_bytes(jwt.utils.base64url_decode(key_file.read_text().strip()))
    return head.replace(proof, jwt.encode({**claims, "nonce": nonce}, key, "EdDSA", jwt.get_unverified_header(proof)))


class Tap:
    """Stands between agents and the server, and keeps the head of each request with that of its answer."""

    def __init__(self, site):
        self.site, self.exchanges = site, []
        self.flags = site.connect_flags(site.ports.tap)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(site.folder / "server/tls.crt", site.folder / "server/tls.key")
        site.listen(self.carry, site.ports.tap, ssl=context)

    async def carry(self, from_agent, to_agent):
        from_server, to_server = await asyncio.open_connection(*self.site.upstream, ssl=AnyCertificate.context)
        sent, answered = bytearray(), bytearray()
        self.exchanges.append((sent, answered))

        async def copy(reader, writer, kept):
            with contextlib.suppress(OSError):
                while data := await reader.read(65_536):
                    kept += data
                    writer.write(data)
            writer.close()

        await asyncio.gather(copy(from_agent, to_server, sent), copy(from_server, to_agent, answered))

    def take(self):
        """The requests for tokens, the first opening request, and the names of Piko's headers in its answer."""
        texts = [(sent.decode("latin-1"), answered.decode("latin-1")) for sent, answered in self.exchanges]
        self.exchanges = []
        posts = [head for sent, _ in texts for head in re.findall(r"POST /piko/v1/token .*?\r\n\r\n", sent, re.DOTALL)]
        sent, answered = next(pair for pair in texts if pair[0].startswith("GET /piko/v1/upstream/"))
        granted = re.findall(r"^x-piko-[\w-]+", answered.partition("\r\n\r\n")[0].lower(), re.MULTILINE)
        return posts, sent.partition("\r\n\r\n")[0] + "\r\n\r\n", granted
