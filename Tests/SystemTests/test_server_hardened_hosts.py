"""Servers whose machines forbid more than usual."""

import subprocess
from pathlib import Path

import pytest

import abilities
from peer.http1 import request, wait_until
from programs import SLOW
from support.acme import Setup
from support.confinement import is_sanitized


@pytest.mark.skipif(is_sanitized(), reason="a sanitizer must be the first library")
@pytest.mark.parametrize("transport", ["direct"])
def test_tls_works_under_the_rules_of_fips(new_node, real_agent, service, endpoint, host, tmp_path):
    library = tmp_path / "fips.so"
    subprocess.run(["clang", "-shared", "-fPIC", "-o", library, Path(__file__).parent / "tools/fips_rules.c"], check=True)
    environment = {"LD_PRELOAD": str(library)}
    node = new_node(tls=True, environment=environment)
    real_agent(node.upstream, "http", endpoint, service().port, environment=environment)
    assert request(node.proxy, host=host).status == 200


@abilities.NAMESPACES.needed
def test_a_read_only_certificate_folder_is_called_so(new_node, peers, tmp_path):
    setup = Setup(tmp_path, new_node, peers)
    setup.storage.mkdir(0o700)
    read_only = ["unshare", "-m", "sh", "-ec", 'mount --bind -o ro $0 $0; exec "$@"', setup.storage]
    try:
        node = new_node(config=setup.config(names=["shop.example.test"]), workers=1, command=lambda *words: [*read_only, *words])
        node.expected_errors.append("Read-only file system")
        wait_until(lambda: "Read-only file system" in node.log and "ReadWritePaths=" in node.log, 20 * SLOW, node.tail)
    finally:
        setup.ca.close()
