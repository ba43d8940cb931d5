"""The log says why a client's TLS handshake has ended."""

import pytest

from peer import http1
from peer.hello import client_hello
from support import certificates as certificate_support
from support.certificates import port_tls

certificates = certificate_support.certificates


@pytest.mark.parametrize("end, reason", [("time", "took too long"), ("client", "the connection ended"), ("stop", "because it drains")])
def test_the_log_has_the_true_reason(new_node, certificates, end, reason):
    flags = [*port_tls(certificates, "proxy"), "--proxy.http.read-header-timeout", "2s" if end == "time" else "1m"]
    node = new_node(workers=1, arguments=flags)
    with http1.Connection(tuple(node.proxy)) as client:
        client.send(client_hello("localhost"))
        assert client.read()
        if end == "client":
            client.finish()
        if end == "stop":
            assert node.stop() == 0
        assert reason in node.wait_log("TLS handshake failed")["err"]
