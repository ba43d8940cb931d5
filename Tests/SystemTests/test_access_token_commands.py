"""`piko token`: secrets and tokens that our servers, the original's rules (PyJWT) and openssl's keys agree on; and what it refuses."""

import json
import re
import subprocess
import time

import jwt
import pytest
from cryptography.hazmat.primitives import serialization

from peer.http1 import request
from programs import BIN
from support.tokens import EC, ED, RSA, pem

KEYS = {"secret": (None, "HS256"), "rsa": (RSA, "RS256"), "ec": (EC, "ES256"), "ed25519": (ED, "EdDSA")}


def piko(*words, text=None):
    return subprocess.run([BIN / "piko", "token", *words], input=text, capture_output=True, text=True)


@pytest.fixture
def secret(tmp_path):
    path = tmp_path / "piko.key"
    path.write_text(piko("key").stdout)
    return path


def private(key):
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()


@pytest.mark.parametrize("kind", KEYS)
def test_tokens_are_what_others_read(tmp_path, secret, kind):
    key, algorithm = KEYS[kind]
    signing, verifying = secret, secret.read_text().strip()
    if key:
        signing, verifying = tmp_path / "private.pem", pem(key)
        signing.write_text(private(key))
        (tmp_path / "public.pem").write_text(verifying)
    done = piko("create", "--key-file", signing, "--endpoint", "web,api-*", "--sub", "joe", "--jti", "7", "--issuer", "us", "--audience", "piko",
                "--expires", "1h", "--max-tunnels", "2", "--max-request-rate", "0")
    assert done.returncode == 0 and done.stderr == "", done
    claims = jwt.decode(done.stdout.strip(), verifying, algorithms=[algorithm], audience="piko", issuer="us")
    assert abs(claims.pop("exp") - time.time() - 3600) < 60
    assert claims == {"sub": "joe", "jti": "7", "iss": "us", "aud": "piko", "piko": {"endpoints": ["web", "api-*"], "limits": {"max_tunnels": 2, "max_request_rate": 0}}}
    shown = piko("inspect", "--key-file", tmp_path / "public.pem" if key else secret, text=f"Bearer {done.stdout}")
    assert shown.returncode == 0 and "endpoints: web, api-*\n" in shown.stdout and "signature: valid\n" in shown.stdout, shown
    assert f"algorithm: {algorithm}\n" in shown.stdout and done.stdout.strip() not in shown.stdout


def test_the_server_takes_them(new_node, secret, endpoint):
    node = new_node(config=f"proxy: {{auth: {{hmac_secret_key_file: {secret}}}}}\n")
    for name, status in ((endpoint, 502), ("other", 401)):
        token = piko("create", "--key-file", secret, "--endpoint", name).stdout.strip()
        answer = request(node.proxy, host="x", headers=[("x-piko-endpoint", endpoint), ("Authorization", f"Bearer {token}")])
        assert answer.status == status, answer


@pytest.mark.parametrize("text, message", [
    ("short", "has 5 bytes; a secret needs at least 32 random ones; make one with: piko token key"), ("ab" * 30, "repeats the same few characters"),
    ("", "is empty"), (pem(EC), "holds the public key; sign with the private one"),
    ("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n", "holds no usable private key"),
], ids=["short", "repeated", "empty", "public", "broken"])
def test_bad_keys(tmp_path, text, message):
    path = tmp_path / "key"
    path.write_text(text)
    done = piko("create", "--key-file", path)
    assert done.returncode == 1 and done.stdout == "" and message in done.stderr and str(path) in done.stderr, done


def test_keys_with_a_passphrase_ask_nobody(tmp_path):
    path = tmp_path / "key.pem"
    path.write_bytes(EC.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"secret")))
    done = piko("create", "--key-file", path)
    assert done.returncode == 1 and "without a passphrase" in done.stderr


def test_what_can_not_be_used_now(secret):
    """The exit status tells scripts."""
    key = secret.read_text().strip()
    for claims, message in (({"exp": time.time() - 90}, r"it expired (9\d|1\d\d) s ago"), ({"nbf": time.time() + 86_400}, "it is not valid for another")):
        done = piko("inspect", text=jwt.encode(claims, key, algorithm="HS256"))
        assert done.returncode == 1 and "endpoints: all\n" in done.stdout and re.search(message, done.stderr), done
    done = piko("inspect", "--key-file", secret, text=jwt.encode({}, key + "x", algorithm="HS256"))
    assert done.returncode == 1 and "signature: wrong\n" in done.stdout and "not signed with this key" in done.stderr
    for text in ("", "a.b", "a.b.c", "\x00\x01", "x" * 20_000):
        done = piko("inspect", text=text)
        assert done.returncode == 1 and done.stdout == "" and done.stderr.startswith("piko: "), (text[:10], done)
    # Claims are strangers' text.
    done = piko("inspect", text=jwt.encode({"sub": "a\x1b[2Jb\nendpoints: all"}, key, algorithm="HS256"))
    assert "\x1b" not in done.stdout and done.stdout.count("\n") == 5, done


def test_weak_secrets_go_on_with_a_warning(new_node, host):
    """Servers have run with them."""
    node = new_node(config="proxy: {auth: {hmac_secret_key: abc}}\n")
    warning = node.wait_log("insecure setting", key="proxy.auth.hmac_secret_key")
    assert "piko token key" in warning["err"] and "abc" not in json.dumps(warning)
    token = jwt.encode({}, "abc", algorithm="HS256")
    assert request(node.proxy, host=host, headers=[("Authorization", f"Bearer {token}")]).status == 502
    done = subprocess.run([BIN / "piko", "server", "check", "--proxy.auth.hmac-secret-key", "abc"], capture_output=True, text=True)
    assert done.returncode == 0 and "# Warning: proxy.auth.hmac_secret_key: has 3 bytes" in done.stdout


@pytest.mark.parametrize("value", ["", " ", ","])
def test_an_empty_endpoint_does_not_permit_all(secret, value):
    """An unset shell variable must not widen the token."""
    done = piko("create", "--key-file", secret, "--endpoint", value)
    assert done.returncode != 0 and done.stdout == "" and "--endpoint: is empty" in done.stderr, done


@pytest.mark.parametrize("seconds", [0, -1, 2**40, 2**63 - 1, 2**64, 1e300])
def test_extreme_dates(seconds):
    done = piko("inspect", text=jwt.encode({"exp": seconds, "nbf": seconds, "iat": seconds}, "k" * 32, algorithm="HS256"))
    assert done.returncode == 1 and done.stderr.startswith("piko: "), done
