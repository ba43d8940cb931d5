"""The file of records and calls between supervisors, as docs/dev/records.md describes them."""

import hashlib
import hmac
import os
import socket
import struct

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

PREAMBLE = b"PKC1"
STORED = b"\x02"


def sized(data):
    return struct.pack("<I", len(data)) + data


def listed(items):
    return struct.pack("<I", len(items)) + b"".join(items)


def checksum(data):
    return hashlib.sha256(data).digest()[7::-1]


def record(name, value=b"", clock=1, is_ended=False, is_restrictive=False, expires=0, run=1, kind="test"):
    write = struct.pack("<Q", clock) + sized(b"test") + struct.pack("<QQB", run, expires, 1) + sized(value)
    return sized(kind.encode()) + sized(name.encode()) + bytes([is_ended]) + write + listed([b"\0" + write] if is_restrictive else [])


def file_of(records):
    marker = b"\x9c\x01\xe7\x55\x3b\xa8\x10\xd2"
    frames = b"".join(marker + checksum(listed([one])) + sized(listed([one])) for one in records)
    header = b"piko records 1\n" + marker + struct.pack("<QQ", 47 + len(frames), 0)
    return header + checksum(header) + frames


def mac(key, data):
    return hmac.digest(key, data, "sha256")


def call_secret(gossip_key, records_key=b"", cluster=b""):
    return mac(gossip_key.encode(), sized(b"piko calls 1") + sized(cluster) + sized(records_key))


def vector(data, size=2):
    return len(data).to_bytes(size, "big") + data


def expand(secret, label, transcript=None, size=32):
    """HKDF-Expand-Label and Derive-Secret of RFC 8446 section 7.1."""
    context = b"" if transcript is None else hashlib.sha256(transcript).digest()
    return mac(secret, size.to_bytes(2, "big") + vector(b"tls13 " + label, 1) + vector(context, 1) + b"\x01")[:size]


def finished(secret, transcript):
    return mac(expand(secret, b"finished"), hashlib.sha256(transcript).digest())


def early_secret(secret):
    return mac(bytes(32), mac(secret, b"piko psk key"))


def handshake_secret(secret, exchanged):
    return mac(expand(early_secret(secret), b"derived", b""), exchanged)


class Direction:
    """The keys of one direction of TLS 1.3."""

    def __init__(self, secret):
        self.secret, self.cipher, self.count = secret, AESGCM(expand(secret, b"key", size=16)), -1

    def nonce(self):
        self.count += 1
        return (int.from_bytes(expand(self.secret, b"iv", size=12), "big") ^ self.count).to_bytes(12, "big")

    def seal(self, data, kind):
        head = b"\x17\x03\x03" + (len(data) + 17).to_bytes(2, "big")
        return head + self.cipher.encrypt(self.nonce(), data + kind, head)

    def open(self, sealed):
        return self.cipher.decrypt(self.nonce(), sealed[5:], sealed[:5])[:-1]


def tls_record(source):
    """The next record that is no ChangeCipherSpec."""
    head = source.read(5)
    if len(head) < 5 or head[0] == 21:
        raise ConnectionAbortedError("the call was refused")
    whole = head + source.read(int.from_bytes(head[3:], "big"))
    return tls_record(source) if head[0] == 20 else whole


def client_hello(secret, share):
    """Without a share, it asks for a session whose keys follow from the secret alone."""
    extensions = {
        43: b"\x02\x03\x04",
        10: vector(b"\x00\x1d"),
        51: vector(b"\x00\x1d" + vector(share) if share else b""),
        45: bytes([1, bool(share)]),
        41: vector(vector(mac(secret, b"piko psk identity")) + bytes(4)) + vector(vector(bytes(32), 1)),
    }
    tail = vector(b"".join(kind.to_bytes(2, "big") + vector(data) for kind, data in extensions.items()))
    hello = b"\x01" + vector(b"\x03\x03" + os.urandom(32) + b"\0" + vector(b"\x13\x01") + b"\x01\0" + tail, 3)
    return hello[:-32] + finished(expand(early_secret(secret), b"ext binder", b""), hello[:-35])


def call(node, secret, service, body, exchanges_keys=True):
    """Returns the service's answer. Python's own TLS has no pre-shared keys before version 3.13."""
    own = X25519PrivateKey.generate()
    transcript = client_hello(secret, own.public_key().public_bytes_raw() if exchanges_keys else None)
    with socket.create_connection(node.gossip, 30) as connection, connection.makefile("rb") as source:
        connection.sendall(PREAMBLE + b"\x16\x03\x01" + vector(transcript))
        hello = tls_record(source)[5:]
        transcript += hello
        share = hello.partition(b"\x00\x33\x00\x24\x00\x1d\x00\x20")[2][:32]
        handshake = handshake_secret(secret, own.exchange(X25519PublicKey.from_public_bytes(share)) if share else bytes(32))
        client, server = (Direction(expand(handshake, side + b" hs traffic", transcript)) for side in (b"c", b"s"))
        for _ in "EncryptedExtensions", "Finished":
            transcript += server.open(tls_record(source))
        output = [client.seal(b"\x14" + vector(finished(client.secret, transcript), 3), b"\x16")]
        master = mac(expand(handshake, b"derived", b""), bytes(32))
        client, server = (Direction(expand(master, side + b" ap traffic", transcript)) for side in (b"c", b"s"))
        request = sized(sized(b"test") + sized(node.id.encode()) + sized(service) + body)
        output += [client.seal(request[start : start + 16384], b"\x17") for start in range(0, len(request), 16384)]
        connection.sendall(b"".join(output))
        answer = b""
        while answer != sized(answer[4:]):
            answer += server.open(tls_record(source))
    assert answer[4] == 0, answer
    return answer[5:]


def push(node, secret, *records):
    return call(node, secret, b"records", b"\x01" + listed(records))
