"""What workers and helpers get from the server: a listed environment, and for the name server a filter of system calls."""

import os
import socket
from pathlib import Path

import pytest
import yaml

from peer.http1 import wait_until
from programs import SLOW, command_of
from support.acme_ca import ask_dns
from support.confinement import has_own_filter, is_sanitized, root_only
from support.ports import free_port

SECRETS = {"DNS_API_KEY": "a secret", "LD_SDK_KEY": "a secret", "SSL_KEY_PASSWORD": "a secret"}
PASSED = {"SSL_CERT_DIR": "/etc/ssl/certs", "PIKO_CHILD_SETTING": "1"}


@pytest.fixture
def silent_url():
    """A server that never answers, so that the helpers which ask it stay alive."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


def child(node, word):
    def find():
        return [pid for pid in node.children() if word in command_of(pid)]
    wait_until(find, 30 * SLOW, node.tail)
    return find()[0]


def variables(pid):
    return dict(entry.split("=", 1) for entry in Path(f"/proc/{pid}/environ").read_text().split("\0") if entry)


@root_only
@pytest.mark.parametrize("is_filtered", [True, False])
def test_children_are_confined(new_node, tmp_path, silent_url, is_filtered):
    # Another loopback address keeps the port free for UDP too.
    dns = (f"127.54.{os.getpid() >> 8 & 255}.{os.getpid() & 255}", free_port())
    config = {
        "acme": {"accept_terms": True, "directory": f"{silent_url}/directory", "names": ["app.example.test"],
                 "dns": {"bind_addr": f"{dns[0]}:{dns[1]}"}},
        "upstream": {"auth": {"jwks": {"endpoint": f"{silent_url}/keys", "timeout": "60s"}}},
        "server": {"state_dir": str(tmp_path), "seccomp": is_filtered},
    }
    node = new_node(config=yaml.safe_dump(config), workers=1, wait=False, environment=SECRETS | PASSED)

    def is_listed(pid):
        found = variables(pid)
        return found.items() >= PASSED.items() and not found.keys() & SECRETS.keys()
    for word in "fetch-key-set", "acme-dns":
        assert is_listed(child(node, word)), word
    for tcp in True, False:
        assert ask_dns(dns, "other.test", 1, tcp) == (5, [])
    assert has_own_filter(child(node, "acme-dns")) == (is_filtered and not is_sanitized())
    assert variables(node.pid).items() >= SECRETS.items()
    # Workers start once the key set has been tried.
    os.kill(child(node, "fetch-key-set"), 9)
    node.expected_errors = ["key set"]
    for word in "piko-worker", "acme-order":
        assert is_listed(child(node, word)), word
