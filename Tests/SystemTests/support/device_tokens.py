"""A device's request for a token, as RFC 9449 has it, by PyJWT."""

import base64
import hashlib
import json
from typing import Any

import jwt

from peer.http1 import request

PATH = "/piko/v1/token"


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def request_token(node: Any, key: Any, credential: str, nonce: str | None = None, tenant: str = "") -> Any:
    """Returns the response. The same arguments give the same proof."""

    def post(*headers: tuple[str, str]) -> Any:
        named_tenant = [("x-piko-tenant-id", tenant)] if tenant else []
        return request(node.upstream, "POST", target=PATH, host="piko", headers=[*headers, *named_tenant])

    jwk = {"kty": "OKP", "crv": "Ed25519", "x": base64url(key.public_key().public_bytes_raw())}
    claims = {
        "jti": "1",
        "htm": "POST",
        "htu": PATH,
        "iat": 0,
        "nonce": nonce or json.loads(post().body)["nonce"],
        "ath": base64url(hashlib.sha256(credential.encode()).digest()),
    }
    proof = jwt.encode(claims, key, algorithm="EdDSA", headers={"typ": "dpop+jwt", "jwk": jwk})
    return post(("Authorization", f"DPoP {credential}"), ("DPoP", proof))
