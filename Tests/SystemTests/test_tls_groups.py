"""The key exchange that a TLS port asks for. script/check systems runs this with newer versions of OpenSSL too."""

import os
import re
import socket
import struct
import tempfile
from pathlib import Path

from programs import SLOW
from support.certificates import make_authority, make_certificate, port_tls

X25519, X25519_MLKEM768, FFDHE2048 = 0x001D, 0x11EC, 0x0100


def sized(data, width=2):
    return len(data).to_bytes(width, "big") + data


def chosen_group(address, *groups):
    """Sends a ClientHello without a key share. Returns the group in the HelloRetryRequest, or None for an alert."""
    extensions = {43: sized(b"\3\4", 1), 13: sized(b"\4\3"), 10: sized(struct.pack(f">{len(groups)}H", *groups)), 51: sized(b"")}
    hello = b"\3\3" + os.urandom(32) + b"\0" + sized(b"\x13\1") + sized(b"\0", 1)
    hello += sized(b"".join(struct.pack(">H", kind) + sized(value) for kind, value in extensions.items()))
    with socket.create_connection(address, 10 * SLOW) as client, client.makefile("rb") as reader:
        client.sendall(b"\x16\3\1" + sized(b"\1" + sized(hello, 3)))
        kind, _, length = struct.unpack(">BHH", reader.read(5))
        return int.from_bytes(reader.read(length)[44:].partition(b"\0\x33\0\2")[2][:2], "big") if kind == 0x16 else None


def has_post_quantum(pid):
    path = re.search(r"/\S*libssl\.so\S*", Path(f"/proc/{pid}/maps").read_text())
    assert path
    return b"X25519MLKEM768" in Path(path[0]).read_bytes()


def test_the_post_quantum_group_is_preferred_where_openssl_has_it(new_node):
    # pytest's folders have their links resolved, so programs in another root would not find them.
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        make_authority(folder, "authority")
        make_certificate(folder, "server", "DNS:localhost")
        node = new_node(workers=1, arguments=port_tls(folder, "proxy"))
    assert chosen_group(node.proxy, X25519, X25519_MLKEM768) == (X25519_MLKEM768 if has_post_quantum(node.workers()[0]) else X25519)
    assert chosen_group(node.proxy, X25519) == X25519
    assert chosen_group(node.proxy, FFDHE2048) is None
