"""TLS ClientHellos as bytes, for tests that split or spoil them."""

import contextlib
import ssl

SSL_REQUEST = bytes.fromhex("0000000804d2162f")
GSS_REQUEST = bytes.fromhex("0000000804d21630")
UNRECOGNIZED_NAME = bytes([21, 3, 3, 0, 2, 2, 112])


def client_hello(name: str | None, protocols: tuple[str, ...] = ()) -> bytes:
    """The first record that OpenSSL sends."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    if protocols:
        context.set_alpn_protocols(protocols)
    sent = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), sent, server_hostname=name).do_handshake()
    return sent.read()


def in_two_records(hello: bytes, cut: int) -> bytes:
    """The same message, with its first `cut` bytes in a record of their own."""
    return b"".join(hello[:3] + len(part).to_bytes(2, "big") + part for part in (hello[5:5 + cut], hello[5 + cut:]))
