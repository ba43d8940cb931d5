"""The owners' agents. Like real ones, they come back whenever the server lets them."""

import asyncio
import hashlib
import json
import secrets
import time
from dataclasses import dataclass
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ed25519

from owners.heads import Head
from owners.model import DOMAIN, Credential, Model, Owner, parent
from owners.site import Site
from peer import http1, websocket, yamux
from peer.agent import Agent
from peer.background import Background
from support.joined import Member
from support.tokens import bearer, jwk


def agent_headers(owner: Owner, token: str) -> list[tuple[str, str]]:
    return bearer(token) + ([("x-piko-tenant-id", owner.tenant)] if owner.tenant else [])


def enrol(node: Member, enrolment_token: str, tenant: str = "", key: ed25519.Ed25519PrivateKey | None = None) -> str | None:
    """Returns a new device's token."""
    key = key or ed25519.Ed25519PrivateKey.generate()
    path = "/piko/v1/token"

    def post(*headers: tuple[str, str]) -> Any:
        headers += (("x-piko-tenant-id", tenant),) if tenant else ()
        with node.connect(DOMAIN) as client:
            return json.loads(client.request("POST", path, headers, host=DOMAIN).body)

    digest = jwt.utils.base64url_encode(hashlib.sha256(enrolment_token.encode()).digest()).decode()
    claims = {"htm": "POST", "htu": path, "nonce": post()["nonce"], "ath": digest, "jti": secrets.token_hex(8), "iat": int(time.time())}
    proof = jwt.encode(claims, key, "EdDSA", {"typ": "dpop+jwt", "jwk": jwk(key)})
    return post(("Authorization", f"DPoP {enrolment_token}"), ("DPoP", proof)).get("token")


@dataclass(eq=False)
class Listener:
    owner: Owner
    endpoint: str
    claim: str = ""
    agent: Agent | None = None
    node: Member | None = None
    credential: Credential | None = None
    refusal: str = ""

    @property
    def is_connected(self) -> bool:
        return bool(self.agent and not self.agent.session.ended)

    @property
    def offer(self) -> str:
        items = ["kind=tcp"] if self.endpoint.endswith("db") else []
        if self.claim:
            items.append(f"port={self.claim}" if self.claim.isdigit() else f"host={self.claim}")
        return ",".join(items)

    async def serve(self, stream: Any) -> None:
        """Sets a cookie for each domain that a browser would accept. The answer to /hold never ends."""
        while True:
            request = Head(await stream.read_until(b"\r\n\r\n"))
            headers = [("X-Owner", self.owner.number), ("X-Endpoint", self.endpoint), ("X-Received", request.fields.get("x-secret", ""))]
            domain = request.fields["host"]
            while "." in domain:
                headers.append(("Set-Cookie", f"a=b; Domain={domain}"))
                domain = parent(domain)
            headers.append(("Content-Length", 1 if request.target == "/hold" else 0))
            await stream.write(http1.response(headers=headers, length=False))

    async def connect(self, node: Member, credential: Credential) -> None:
        await self.disconnect()
        self.node = node
        self.credential = credential
        headers = agent_headers(self.owner, credential.agent_token) + ([("x-piko-offer", self.offer)] if self.offer else [])
        reader, writer = await asyncio.open_connection(*node.address, ssl=node.cluster.context, server_hostname=DOMAIN)
        try:
            await websocket.upgrade(reader, writer, f"/piko/v1/upstream/{self.endpoint}", DOMAIN, headers)
        except websocket.Refused as refusal:
            self.refusal = f"{refusal.status} {refusal.body.decode().strip()}"
            writer.close()
            return
        socket = websocket.WebSocket(reader, writer, True, None, None)
        self.agent = Agent(socket, yamux.Session(socket, is_client=True).start(), self.endpoint, self.serve)
        self.agent._track(asyncio.create_task(self.agent._serve()))

    async def disconnect(self) -> None:
        if self.agent:
            await self.agent.abort()
        self.agent = None


class Agents:
    def __init__(self, site: Site, model: Model) -> None:
        self.site = site
        self.model = model
        self.peers = Background()
        self.listeners: list[Listener] = []
        self.offline: set[Owner] = set()

    def close(self) -> None:
        for listener in self.listeners:
            self.disconnect(listener)
        self.peers.stop()

    def connect(self, listener: Listener) -> bool:
        nodes = self.site.cluster.running
        self.peers.call(listener.connect(nodes[listener.owner.number % len(nodes)], self.model.credential_of(listener.owner)))
        return listener.agent is not None

    def disconnect(self, listener: Listener) -> None:
        self.peers.call(listener.disconnect())

    def connected(self, owners: list[Owner]) -> list[Listener]:
        return [listener for listener in self.listeners if listener.owner in owners and listener.is_connected]

    def restart(self, owner: Owner) -> None:
        for listener in self.listeners:
            if listener.owner is owner:
                self.disconnect(listener)

    def leave(self, node: Member) -> None:
        for listener in self.listeners:
            if listener.node is node:
                self.disconnect(listener)

    def is_permitted(self, listener: Listener) -> bool:
        return listener.owner.is_active and (not listener.claim or listener.owner.may_claim(listener.claim))

    def reconnect(self) -> None:
        for listener in self.listeners:
            is_wanted = listener.owner not in self.offline and self.is_permitted(listener)
            if is_wanted and (not listener.is_connected or listener.agent.session.go_away_received is not None):
                self.connect(listener)
