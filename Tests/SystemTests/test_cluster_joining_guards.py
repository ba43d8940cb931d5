"""Commands for joined nodes never open more than the operator has asked for."""

import socket
import subprocess

import pytest

import abilities
from peer.http1 import request, wait_until
from programs import BIN
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster, free_gossip_port, joined  # noqa: F401
from support.ports import free_port


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The first node got a port on loopback while it was alone. Then it took another address for its cluster."""
    made = JoinedCluster(tmp_path_factory.mktemp("guards"))
    first, made.private = made.nodes[0], free_port()
    assert first.apply({"proxy": {"ports": [{"bind_addr": f"127.0.0.1:{made.private}", "route": "redirect"}]}}).returncode == 0
    first.invite_node("--address", f"127.0.0.9:{made.gossip_port}")
    yield made
    made.close()


def test_a_port_on_loopback_stays_there(cluster):
    assert request(("127.0.0.1", cluster.private), host=DOMAIN).status == 308
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.9", cluster.private))


@pytest.mark.parametrize(
    "settings, code, text",
    [
        ({"cluster": {"id": "other"}}, 1, "cluster.id: can't be changed"),
        ({"log": None}, 1, "no setting that nodes share"),
        ({"acme": {"dns": {"hook": None}}, "fleet": None}, 0, "its own: acme.dns.hook"),
        ({"proxy": {"bind_addr": "192.0.2.1:4443"}}, 0, "its own: proxy.bind_addr"),
    ],
    ids=range(4),
)
def test_apply_says_what_it_cannot_change(cluster, settings, code, text):
    node = cluster.nodes[0]
    wait_until(lambda: DOMAIN in (node.state / "shared.yaml").read_text(), DEADLINE)
    before = (node.state / "shared.yaml").read_text()
    done = node.apply(settings)
    assert done.returncode == code and text in done.stdout + done.stderr, done
    assert (node.state / "shared.yaml").read_text() == before


def test_new_keys_end_admin_keys_and_name_the_tenants_secrets(cluster):
    node = cluster.nodes[0]
    headers = [("Authorization", f"Bearer {node.run('admin-key', 'ci').stdout.strip()}")]
    succeeds("tenants", "put", "acme", *node.control)
    assert request(node.admin, target="/api/v1/users", host=node.host, headers=headers).status == 200
    assert "tenants' secrets" in node.run("new-keys", "--yes").stdout
    assert request(node.admin, target="/api/v1/users", host=node.host, headers=headers).status == 401


def test_root_does_not_run_the_settings_of_the_service():
    abilities.NAMESPACES.require()
    script = """
        mount -t tmpfs tmpfs /var/lib; mount -t tmpfs tmpfs /run; mkdir /var/lib/piko
        echo 'log.level: debug' >/var/lib/piko/node.yaml; chown -R 65534 /var/lib/piko
        exec "$0" server
    """
    words = ["unshare", "-mn", "sh", "-ec", script, BIN / "piko"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=DEADLINE, check=False)
    assert done.returncode == 1 and "belongs to the system's service" in done.stderr, done


def test_a_joined_node_opens_shared_ports_on_its_own_address(joined):  # noqa: F811
    names, redirect = free_gossip_port(), free_port()
    config = {"proxy": {"ports": [{"bind_addr": f"127.0.0.1:{redirect}", "route": "redirect"}]}}
    second = joined(2, "--acme.dns.bind-addr", f"127.0.0.1:{names}", config=config, acme=True).nodes[1]
    assert f"this-node:{names}" in (second.state / "shared.yaml").read_text()
    assert request((second.host, redirect), host=DOMAIN).status == 308

    def has_name_server():
        with socket.socket() as client:
            return client.connect_ex((second.host, names)) == 0

    wait_until(has_name_server, DEADLINE, second.server.tail)
