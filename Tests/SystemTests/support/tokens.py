"""Keys and signed tokens, and assertions that a node refuses one."""

import json
import time

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from peer import agent as agents
from peer import websocket
from peer.http1 import request

SECRET = "the secret of the tests, which is long enough"
RSA, OTHER_RSA = rsa.generate_private_key(65537, 2048), rsa.generate_private_key(65537, 2048)
EC, ED = ec.generate_private_key(ec.SECP256R1()), ed25519.Ed25519PrivateKey.generate()


def pem(key):
    return key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def jwk(key, **members):
    maker = {rsa.RSAPrivateKey: jwt.algorithms.RSAAlgorithm, ec.EllipticCurvePrivateKey: jwt.algorithms.ECAlgorithm,
             ed25519.Ed25519PrivateKey: jwt.algorithms.OKPAlgorithm}
    for kind, algorithm in maker.items():
        if isinstance(key, kind):
            found = algorithm.to_jwk(key.public_key(), as_dict=True)
            found.pop("key_ops", None)
            return {**found, **members}


def token(key=SECRET, algorithm="HS256", endpoints=None, seconds=600, headers=None, **claims):
    if seconds is not None:
        claims["exp"] = time.time() + seconds
    if endpoints is not None:
        claims["piko"] = {"endpoints": endpoints}
    return jwt.encode(claims, key, algorithm=algorithm, headers=headers)


def bearer(text, name="Authorization"):
    return [(name, f"Bearer {text}")]


def refused(address, text, headers=(), **options):
    answer = request(address, headers=headers, **options)
    assert (answer.status, json.loads(answer.body)) == (401, {"error": text}), answer
    assert answer.get("www-authenticate") == "Bearer"


def refused_agent(peers, node, endpoint, text, headers=(), **options):
    with pytest.raises(websocket.Refused) as caught:
        peers.call(agents.Agent.connect(node.upstream, endpoint, headers=headers, **options))
    assert (caught.value.status, json.loads(caught.value.body)) == (401, {"error": text})
