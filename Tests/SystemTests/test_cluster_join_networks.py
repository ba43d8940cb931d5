"""Joining and restarting on real networks: two machines around a router, with firewalls, NAT, a bridge and changing addresses."""
# ruff: noqa: F811

import re
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from peer.http1 import wait_until
from programs import ROOT
from support.joined import DEADLINE
from support.machines import network  # noqa: F401

PORTS = [("tcp", 8003), ("udp", 8003), ("tcp", 443)]


def test_join_names_each_closed_port_and_keeps_its_token(network):
    first = network.machine("10.1.0")
    first.start(*network.first_words)
    words, cases = first.invite(), []
    network.firewall("-A FORWARD -m conntrack --ctstate ESTABLISHED -j ACCEPT")
    for protocol, port in PORTS:
        for is_inbound in True, False:
            new = network.machine(f"10.2.{len(cases)}")
            source, target = (first, new) if is_inbound else (new, first)
            network.firewall(f"-A FORWARD -s {source.address} -d {target.address} -p {protocol} --dport {port} -j DROP")
            cases.append((new, f"{target.address}:{port} by {protocol.upper()}"))
    with ThreadPoolExecutor(len(cases)) as pool:
        for (_, way), text in zip(cases, pool.map(lambda case: case[0].refusal(words), cases), strict=True):
            assert way in text and text.count("piko: ") == 1 and "firewalls" in text, text
    network.firewall("-F FORWARD")
    with new.inside(), socket.create_server((new.address, 443)):
        assert f"another program uses {new.address}:443" in new.refusal(words)
    new.start(*words)
    first.sees(first.address, new.address)


def test_new_nodes_behind_nat_find_themselves_in_their_list(network):
    machines = [network.machine("10.1.0"), network.machine("10.2.0")]
    public = ["203.0.113.1", "203.0.113.2"]
    for machine, address in zip(machines, public, strict=True):
        machine.state.mkdir(0o700)
        network.firewall(f"-t nat -A PREROUTING -d {address} -j DNAT --to {machine.address}")
        network.firewall(f"-t nat -A POSTROUTING -s {machine.address} -m conntrack --ctstate DNAT -j SNAT --to {address}")
    flags = ["--cluster.join", ",".join(public), "--cluster.gossip.secret-keys", "0123456789abcdef0123456789abcdef"]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda machine: machine.start(*flags), machines))
        # The servers end with the threads that started them.
        assert [machine.get("/ready").status for machine in machines] == [200, 200]


def test_join_names_the_public_addresses_behind_nat(network):
    first, new = network.machine("10.1.0"), network.machine("10.2.0")
    network.hide(first, "203.0.113.1")
    network.hide(new, "203.0.113.2")
    first.start(*network.first_words)
    words = first.invite()
    words[1] = "203.0.113.1"
    text = new.refusal(words)
    assert "add --address 203.0.113.2" in text and "invite-node --address 203.0.113.1" in text, text
    first.invite("--address", "203.0.113.1")
    new.start(*words, "--address", "203.0.113.2")
    first.sees("203.0.113.1", "203.0.113.2")


def test_the_guide_joins_three_regions_behind_nat(network):
    section = (ROOT / "docs/guides/cluster.md").read_text().partition("## Across regions")[2]
    [flags] = re.findall("^piko server invite-node (.*)", section, re.MULTILINE)
    [arguments] = re.findall("^piko server join (.*)", section, re.MULTILINE)
    nodes = {f"192.0.2.{number}": network.machine(f"10.{number}.0") for number in (1, 2, 3)}
    for public, node in nodes.items():
        network.hide(node, public)
    first = nodes["192.0.2.1"]
    first.start(*network.first_words)
    for public in "192.0.2.2", "192.0.2.3":
        token = first.invite(*flags.split())[3]
        nodes[public].start("join", *arguments.replace("TOKEN", token).replace("192.0.2.2", public).split())
        assert "cannot reach" not in nodes[public].server.output
    for node in nodes.values():
        node.sees(*nodes)


def two_nodes(network):
    first, second = network.machine("10.1.0"), network.machine("10.2.0")
    first.start(*network.first_words)
    second.start(*first.invite())
    first.sees(first.address, second.address)
    return first, second


@pytest.mark.parametrize("is_inbound", [True, False], ids=["inbound", "outbound"])
def test_join_warns_of_each_closed_port_of_another_node(network, is_inbound):
    first, second = two_nodes(network)
    new = network.machine("10.3.0")
    source, target = (second, new) if is_inbound else (new, second)
    network.firewall(f"-A FORWARD -s {source.address} -d {target.address} -m conntrack --ctstate NEW -j DROP")
    new.start(*first.invite())
    text = new.server.output
    for protocol, port in PORTS:
        assert f"{target.address}:{port} by {protocol.upper()}" in text, text
    assert text.count("cannot reach") == text.count(second.id) == len(PORTS), text
    assert f"give {'this' if is_inbound else 'that'} node a reachable address, set cluster.gossip.advertise_addr" in text


def test_join_works_while_a_node_is_down(network):
    first, second = two_nodes(network)
    third, fourth = network.machine("10.3.0"), network.machine("10.4.0")
    words = first.invite()
    second.server.kill()
    # The cluster has probably not noticed yet.
    third.start(*words)
    first.sees(first.address, third.address)
    fourth.start(*first.invite())
    assert "cannot reach" not in fourth.server.output
    first.sees(first.address, third.address, fourth.address)


def test_the_advice_opens_a_private_cluster_to_another_region(network):
    first, second = two_nodes(network)
    new, public = network.machine("10.3.0"), "203.0.113.1"
    network.firewall(f"-t raw -A PREROUTING -s {new.address} -d {first.address} -j DROP")
    network.firewall(f"-t nat -A PREROUTING -d {public} -j DNAT --to {first.address}")
    network.firewall(f"-t nat -A POSTROUTING -s {first.address} -d {new.address} -j SNAT --to {public}")
    words = first.invite()
    words[1] = public
    settings = {"cluster.gossip.advertise_addr": f"{public}:8003", "proxy.advertise_addr": public}
    for text in new.refusal(words), first.piko("server", "invite-node", "--address", public, *first.control).stderr:
        assert all(word in text for word in [*settings, "node.yaml"]) and "invite-node --address" not in text, text

    assert first.server.stop() == 0
    file = first.state / "node.yaml"
    kept = [line for line in file.read_text().splitlines() if "advertise_addr" not in line]
    file.write_text("\n".join(kept + [f'{key}: "{value}"' for key, value in settings.items()]))
    first.start(*network.first_words)
    first.sees(public, second.address)
    new.start(*first.invite())
    assert "cannot reach" not in new.server.output
    new.sees(public, second.address, new.address)


def test_nodes_ignore_a_bridge_and_survive_new_addresses(network, tmp_path):
    first, second = network.machine("192.0.2"), network.machine("10.2.0")
    first.run("sh", "-ec", "ip link add docker0 up type veth peer name box; ip link set box up; ip addr add 172.17.0.1/16 dev docker0")
    first.start(*network.first_words)
    second.start(*first.invite())
    assert second.piko("server", "backup", tmp_path / "backup", *second.control).returncode == 0
    # Version 0.4.0 did not write this file.
    (second.state / "address-origin").unlink()
    for machine, address, words in (second, "10.2.0.7", []), (first, "192.0.2.7", network.first_words):
        assert machine.server.stop() == 0
        machine.move(address)
        machine.start(*words)
        assert machine.server.logged("this node has a new address")
        assert "restart" not in machine.piko("server", "reload", *machine.control).stdout
    second.sees("192.0.2.7", "10.2.0.7")
    network.machine("10.3.0").start("restore", tmp_path / "backup", "--cluster.join", "192.0.2.7")
    first.sees("192.0.2.7", "10.2.0.7", "10.3.0.2")


def test_a_full_disk_does_not_stop_a_node_with_a_new_address(network):
    first, second = network.machine("10.1.0"), network.machine("10.2.0")
    first.start(*network.first_words)
    second.start(*first.invite())
    assert second.server.stop() == 0
    second.move("10.2.0.7")
    script = 'cd "$0" && mount -t tmpfs -o size=1m,mode=700 none "$0" && cp -a . "$0" && ! cat /dev/zero >"$0/fill" 2>&- && exec "$@"'
    second.start(wrapper=["unshare", "--mount", "sh", "-c", script, second.state])
    first.sees("10.1.0.2", "10.2.0.7")
    assert b"new address is not saved" in second.get("/status/problems").body
    done = second.piko("server", "reload", *second.control)
    assert done.returncode == 0 and "_addr" not in done.stdout, done

    disk = Path(f"/proc/{second.server.pid}/root{second.state}")
    (disk / "fill").unlink()
    wait_until(lambda: "10.2.0.7" in (disk / "node.yaml").read_text(), DEADLINE, second.server.tail, 0.1)
    wait_until(lambda: b"new address is not saved" not in second.get("/status/problems").body, DEADLINE, "the end of the problem")
