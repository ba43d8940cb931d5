"""A small ACME server on loopback (RFC 8555, 8737, 9773) that checks signatures and really validates challenges.

It resolves no names: a test lists the addresses to validate at in `targets`. script/check acme uses real CAs instead.
"""

import base64
import datetime
import hashlib
import hmac
import http.server
import itertools
import json
import secrets
import socket
import ssl
import struct
import threading
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils

from peer.http1 import request
from support.certificates import as_authority

DAY = 86400
TXT = 16
ACME_IDENTIFIER = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decode(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def moment(seconds):
    return datetime.datetime.fromtimestamp(int(seconds), datetime.timezone.utc)


def pem(certificate):
    return certificate.public_bytes(serialization.Encoding.PEM)


def key_pem(key):
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())


def ask_dns(address, name, kind=TXT, tcp=False):
    """The response code and the data of each answer."""
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + struct.pack("!BHH", 0, kind, 1)
    query = struct.pack("!6H", 7, 0, 1, 0, 0, 0) + question
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM if tcp else socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.connect(address)
        client.sendall(struct.pack("!H", len(query)) * tcp + query)
        answer = client.recv(struct.unpack("!H", client.recv(2))[0], socket.MSG_WAITALL) if tcp else client.recv(4096)
    assert answer[:2] == query[:2] and answer[12:len(query)] == question
    offset, records = len(query), []
    for _ in range(struct.unpack_from("!H", answer, 6)[0]):
        length = struct.unpack_from("!H", answer, offset + 10)[0]
        records.append(answer[offset + 12:offset + 12 + length])
        offset += 12 + length
    return answer[3] & 15, records


def serves_zone(address, name):
    """False while the port is closed. Once it is open, a refusal fails the test."""
    try:
        assert ask_dns(address, name)[0] == 0, f"the name server refuses {name}"
    except ConnectionRefusedError:
        return False
    return True


class Refusal(Exception):
    def __init__(self, kind, detail, status=400, headers=None):
        self.document = {"type": f"urn:ietf:params:acme:error:{kind}", "detail": detail}
        self.status, self.headers = status, headers or {}


# The requests of an order. "validation" is a poll of the authorization after the challenge has begun.
STEPS = ["directory", "nonce", "account", "new", "authorization", "challenge", "validation", "order", "finalize", "certificate", "renewal"]
LOST_REQUEST, LOST_RESPONSE = "lost request", "lost response"


class Authority:
    """`manner` makes it act like a public CA:

    letsencrypt  a challenge stays pending while it is validated, and a second request for it gets 409; a paused name gets a link
    zerossl      no tls-alpn-01, and a poll of a running validation gets a Retry-After of one day
    google       an account needs a contact, and even a refused registration uses up the binding key
    """

    def __init__(self, folder, host="127.0.0.1", tls=None, port=0):
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "test CA")])
        builder = self.builder(self.name, self.key.public_key(), time.time() - DAY, time.time() + 800 * DAY)
        self.root = as_authority(builder, self.key).sign(self.key, hashes.SHA256())
        self.file = folder / "root.pem"
        self.file.write_bytes(pem(self.root))
        self.targets = {"http-01": [], "tls-alpn-01": [], "dns-01": []}  # all must pass; a function stands for a hook's records
        self.refusals = {}  # name: the Refusal of its orders
        self.forged = {}  # name: the bytes that replace its certificate
        self.due = set()  # serial numbers to renew at once
        self.binding = None  # the key ID and key of a required external account
        self.skew = 0
        self.manner = None
        self.faults = {}  # step: what its next request gets: a Refusal, LOST_REQUEST, LOST_RESPONSE or the bytes of a 200
        self.invalid = {}  # name: the Refusal of its validations
        self.paused = set()
        self.unpause_link = f"https://portal.ca.test/unpause?jwt={secrets.token_urlsafe(600)}"
        self.is_binding_used = False
        self.validates = threading.Event()  # clear it to hold validations
        self.validates.set()
        self.accounts, self.orders, self.nonces, self.requests = [], [], set(), []
        self.posts = itertools.count(1)
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", port), type("Handler", (Handler,), {"authority": self}))
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://{host}:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def close(self):
        self.validates.set()
        self.server.shutdown()
        self.server.server_close()

    def ordered(self):
        return sorted(order["name"] for order in self.orders)

    def builder(self, subject, key, start, end):
        return x509.CertificateBuilder(self.name, subject, key, x509.random_serial_number(), moment(start), moment(end))

    def sign(self, name, key, start=None, life=90 * DAY):
        start = start or time.time() - 60
        builder = self.builder(x509.Name([]), key, start, start + life)
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), True)
        builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), False)
        return builder.sign(self.key, hashes.SHA256())

    def folder(self, storage):
        """This CA's part of a server's storage."""
        own = storage / "ca" / f"127.0.0.1-{self.server.server_port}-directory"
        for folder in storage, own.parent, own:
            folder.mkdir(0o700, exist_ok=True)
        return own

    def store(self, storage, name, start=None, life=90 * DAY):
        """Puts a certificate into a server's storage, as if the server had ordered it earlier."""
        key = ec.generate_private_key(ec.SECP256R1())
        certificate = self.sign(name, key.public_key(), start, life)
        dates = {"not_before": certificate.not_valid_before_utc, "not_after": certificate.not_valid_after_utc}
        facts = {"format": 1, "directory": f"{self.url}/directory", **{key: int(date.timestamp()) for key, date in dates.items()}}
        (self.folder(storage) / "certificates").mkdir(0o700, exist_ok=True)
        (self.folder(storage) / "certificates" / f"{name}.pem").write_bytes(json.dumps(facts).encode() + b"\n" + key_pem(key) + pem(certificate))
        return certificate

    def verify(self, path, body):
        """The account's key and the payload of a signed request."""
        message = json.loads(body)
        header = json.loads(decode(message["protected"]))
        is_fresh = header["nonce"] in self.nonces
        self.nonces.discard(header["nonce"])
        if not is_fresh or next(self.posts) % 5 == 0:
            raise Refusal("badNonce", "try again")
        if "kid" in header and int(header["kid"].rpartition("/")[2]) >= len(self.accounts):
            raise Refusal("accountDoesNotExist", "no such account")
        jwk = header.get("jwk") or self.accounts[int(header["kid"].rpartition("/")[2])]
        assert header["url"] == self.url + path and header["alg"] == "ES256" and ("jwk" in header) == (path == "/account")
        key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), b"\4" + decode(jwk["x"]) + decode(jwk["y"]))
        raw = decode(message["signature"])
        signature = utils.encode_dss_signature(int.from_bytes(raw[:32], "big"), int.from_bytes(raw[32:], "big"))
        key.verify(signature, f"{message['protected']}.{message['payload']}".encode(), ec.ECDSA(hashes.SHA256()))
        return jwk, json.loads(decode(message["payload"]) or "null")

    def get(self, step, rest):
        if step == "renewal":
            start = time.time() + (-7200 if int.from_bytes(decode(rest.split(".")[1]), "big") in self.due else 50 * DAY)
            return 200, {"suggestedWindow": {"start": moment(start).isoformat(), "end": moment(start + 3600).isoformat()}}, {}
        if step == "directory":
            paths = {"newNonce": "nonce", "newAccount": "account", "newOrder": "new", "renewalInfo": "renewal"}
            meta = {"externalAccountRequired": bool(self.binding), "caaIdentities": ["pki.goog" if self.manner == "google" else "ca.test"]}
            return 200, {"meta": meta, **{key: f"{self.url}/{path}" for key, path in paths.items()}}, {}
        return 200, b"<html>hello</html>" * (step != "nonce"), {}

    def register(self, jwk, payload):
        assert payload["termsOfServiceAgreed"] is True
        if self.binding:
            binding = payload["externalAccountBinding"]
            code = hmac.digest(self.binding[1], f"{binding['protected']}.{binding['payload']}".encode(), "sha256")
            assert encode(code) == binding["signature"] and json.loads(decode(binding["payload"])) == jwk
            assert json.loads(decode(binding["protected"])) == {"alg": "HS256", "kid": self.binding[0], "url": f"{self.url}/account"}
        if self.manner == "google" and jwk not in self.accounts:
            if self.is_binding_used:
                raise Refusal("unauthorized", "unknown binding key", 403)
            self.is_binding_used = True
            if not payload.get("contact"):
                raise Refusal("malformed", "a contact is required")
        if jwk not in self.accounts:
            self.accounts.append(jwk)
        return 201, {"status": "valid"}, {"Location": f"{self.url}/account/{self.accounts.index(jwk)}"}

    def post(self, step, rest, jwk, payload):
        if step == "account":
            return self.register(jwk, payload)
        if step == "new":
            name = payload["identifiers"][0]["value"]
            if name in self.refusals:
                raise self.refusals[name]
            if name in self.paused:
                raise Refusal("rateLimited", f"{'This name is paused. ' * 30}Visit {self.unpause_link}", 429)
            order = {"id": secrets.token_hex(8), "name": name, "status": "pending", "replaces": payload.get("replaces")}
            self.orders.append(order)
            return 201, self.show(order), {"Location": f"{self.url}/order/{order['id']}"}
        number, _, kind = rest.partition("/")
        order = next(order for order in self.orders if order["id"] == number)
        if step == "challenge":
            if "challenge" in order:
                raise Refusal("conflict", "being validated", 409) if self.manner == "letsencrypt" else Refusal("malformed", "not pending")
            order["challenge"] = kind
            threading.Thread(target=self.validate, args=(order, jwk), daemon=True).start()
        elif step == "authorization":
            kinds = ["dns-persist-01", "dns-01"] + ["http-01", "tls-alpn-01"][: 1 if self.manner == "zerossl" else 2] * (order["name"][0] != "*")
            state = "pending" if self.manner == "letsencrypt" else "processing"
            used = {"status": state, **({"error": order["error"]} if "error" in order else {})}
            challenges = [
                {"type": kind, "url": f"{self.url}/challenge/{number}/{kind}", "token": number, "status": "pending"}
                | (used if kind == order.get("challenge") else {})
                for kind in kinds
            ]
            hint = {"Retry-After": DAY} if self.manner == "zerossl" and "challenge" in order else {}
            return 200, {"status": order["status"].replace("ready", "valid"), "challenges": challenges}, hint
        elif step == "finalize":
            csr = x509.load_der_x509_csr(decode(payload["csr"]))
            names = csr.extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
            if order["status"] != "ready":
                raise Refusal("orderNotReady", "finalized already", 403)
            assert csr.is_signature_valid and names == [order["name"]]
            order.update(certificate=self.sign(order["name"], csr.public_key()), status="valid")
            return 200, {**self.show(order), "status": "processing"}, {}  # Pebble may name the certificate this early
        elif step == "certificate":
            return 200, self.forged.get(order["name"], pem(order["certificate"]) + pem(self.root)), {}
        return 200, self.show(order), {}

    def show(self, order):
        number = order["id"]
        links = {"authorizations": [f"{self.url}/authorization/{number}"], "finalize": f"{self.url}/finalize/{number}"}
        return {"status": order["status"], **links, **({"certificate": f"{self.url}/certificate/{number}"} if "certificate" in order else {})}

    def validate(self, order, jwk):
        self.validates.wait()
        thumbprint = encode(hashlib.sha256(json.dumps(jwk, sort_keys=True, separators=(",", ":")).encode()).digest())
        kind, answer = order["challenge"], f"{order['id']}.{thumbprint}".encode()
        try:
            if order["name"] in self.invalid:
                raise self.invalid[order["name"]]
            if not self.targets[kind]:
                raise ConnectionRefusedError("connection refused")
            if not all(self.passes(kind, target, order, answer) for target in self.targets[kind]):
                raise Refusal("unauthorized", "wrong answer")
            order["status"] = "ready"
        except OSError as error:
            order.update(error=Refusal("connection", str(error)).document, status="invalid")
        except Refusal as refusal:
            order.update(error=refusal.document, status="invalid")

    def passes(self, kind, target, order, answer):
        host, digest = order["name"].removeprefix("*."), hashlib.sha256(answer).digest()
        if callable(target):
            return encode(digest) in target(host)
        if kind == "http-01":
            return request(target, target=f"/.well-known/acme-challenge/{order['id']}", host=host, timeout=30).body == answer
        if kind == "dns-01":
            return b"\x2b" + encode(digest).encode() in ask_dns(target, f"_acme-challenge.{host}".title())[1]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(["acme-tls/1"])
        with context.wrap_socket(socket.create_connection(target, 30), server_hostname=host) as client:
            extensions = x509.load_der_x509_certificate(client.getpeercert(True)).extensions
            proof = extensions.get_extension_for_oid(ACME_IDENTIFIER)
            names = list(extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
            is_proof = proof.critical and proof.value.value == b"\4\x20" + digest and names == [x509.DNSName(host)]
            return is_proof and client.selected_alpn_protocol() == "acme-tls/1"


class Handler(http.server.BaseHTTPRequestHandler):
    authority = None

    def log_message(self, *_):
        pass

    def date_time_string(self, _=None):
        return super().date_time_string(time.time() + self.authority.skew)

    def handle(self):
        try:
            super().handle()
        except OSError:  # the client was killed
            pass

    def answer(self):
        step, _, rest = self.path[1:].partition("/")
        has_begun = step == "authorization" and any(order["id"] == rest and "challenge" in order for order in self.authority.orders)
        name, fault = "validation" if has_begun else step, None
        try:
            signed = self.command == "POST" and self.authority.verify(self.path, self.rfile.read(int(self.headers["Content-Length"])))
            fault = self.authority.faults.pop(name, None)
            if isinstance(fault, Refusal):
                raise fault
            if fault in (None, LOST_RESPONSE):
                status, body, headers = self.authority.post(step, rest, *signed) if signed else self.authority.get(step, rest)
            else:
                status, body, headers = 200, fault, {}
            self.authority.requests.append(name)
        except Refusal as refusal:
            status, body, headers = refusal.status, refusal.document, refusal.headers
        if fault in (LOST_REQUEST, LOST_RESPONSE):
            return
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        nonce = secrets.token_urlsafe(12)
        self.authority.nonces.add(nonce)
        self.send_response(status)
        for name, value in {**headers, **({} if step == "directory" else {"Replay-Nonce": nonce}), "Content-Length": len(body)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_POST = answer
