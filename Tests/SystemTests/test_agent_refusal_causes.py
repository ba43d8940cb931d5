"""A refused agent gets the cause in `x-piko-cause`.

Released agents match the texts instead, so never change a status, an error or a hint that this file expects.
"""

# ruff: noqa: F811

import json
from collections.abc import Callable
from typing import Any, NamedTuple

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from peer.http1 import request, wait_until
from programs import secure
from support.device_tokens import request_token
from support.domain import DEADLINE, new_site, succeeds  # noqa: F401
from support.fleets import fleet  # noqa: F401
from support.reload import changed
from support.tokens import SECRET, bearer, token

UPGRADE = [
    ("Connection", "Upgrade"),
    ("Upgrade", "websocket"),
    ("Sec-WebSocket-Version", "13"),
    ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
]


class Refusal(NamedTuple):
    status: int
    error: str | None
    cause: str | None
    hint: str | None = None


def expect(ask: Callable[[], Any], wanted: Refusal) -> None:
    """Asks until the workers know of the change."""

    def refusal() -> Refusal:
        answer = ask()
        error = json.loads(answer.body or "{}").get("error")
        return Refusal(answer.status, error, answer.get("x-piko-cause"), answer.get("x-piko-hint"))

    wait_until(lambda: refusal() == wanted, DEADLINE, lambda: str(refusal()))


def open_tunnel(address: Any, *headers: tuple[str, str]) -> Any:
    return request(address, "GET", "/piko/v1/upstream/ada", [*UPGRADE, *headers], host="localhost")


def test_a_suspended_and_then_revoked_user(new_site: Any) -> None:
    site = new_site()
    address = secure(("localhost", site.port))
    agent, client = site.invite("ada").split("~")

    def connect() -> Any:
        return request(site.address, "GET", "/_piko/v1/tcp/ada", [*UPGRADE, *bearer(client)], host="forward.localhost")

    succeeds("users", "suspend", "ada", *site.control)
    expect(lambda: open_tunnel(address, *bearer(agent)), Refusal(503, "user suspended", "token_revoked"))
    expect(connect, Refusal(403, "user suspended", None))

    succeeds("users", "revoke", "ada", *site.control)
    expect(lambda: open_tunnel(address, *bearer(agent)), Refusal(401, "invalid token", "token_revoked", "the token is revoked"))
    expect(connect, Refusal(401, "invalid token", None, "the token is revoked"))

    # Without a valid signature, nobody learns of the revocation.
    forged = agent.rpartition(".")[0] + "." + "A" * 43
    expect(lambda: open_tunnel(address, *bearer(forged)), Refusal(401, "invalid token", None))


def test_a_suspended_tenant(fleet: Any) -> None:
    tenant = {"id": "acme", "public": True, "suspended": True, "auth": {"hmac_secret_key": SECRET}}
    (node,) = fleet.start(more=f"upstream: {json.dumps({'tenants': [tenant]})}")
    enrolment = fleet.enrolment_token("acme-1", "--tenant-id", "acme").read_text().strip()
    wanted = Refusal(503, "tenant suspended", "tenant_suspended")
    expect(lambda: open_tunnel(node.upstream, ("x-piko-tenant-id", "acme"), *bearer(token())), wanted)
    expect(lambda: request_token(node, Ed25519PrivateKey.generate(), enrolment, tenant="acme"), wanted)


def test_a_revoked_device(fleet: Any) -> None:
    fleet.revoke(jti="image-1")
    (node,) = fleet.start()
    enrolment = fleet.enrolment.read_text().strip()
    wanted = Refusal(401, "the device or its enrolment token is revoked", "token_revoked")
    expect(lambda: request_token(node, Ed25519PrivateKey.generate(), enrolment), wanted)


def test_a_drained_node(new_node: Any) -> None:
    node = new_node()
    changed(node, "drain")
    expect(lambda: open_tunnel(node.upstream), Refusal(503, "draining", "draining"))
