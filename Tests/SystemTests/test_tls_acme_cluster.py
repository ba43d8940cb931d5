"""Automatic certificates in a cluster without a shared folder."""
# ruff: noqa: F811

import os
import time

import pytest
import yaml

from clusters import get, wait_all_active
from peer.http1 import wait_until
from programs import BIN, SLOW, metric
from support.acme import DOMAIN, issued, setup  # noqa: F401
from support.fleets import CLUSTER_KEY
from support.ports import free_port
from support.reload import changed, command, configure


class Members:
    """Nodes with a state folder each. The CA validates every challenge at all of them."""

    def __init__(self, setup, clusters, folder):
        self.setup, self.clusters, self.folder, self.nodes = setup, clusters, folder, []

    def state(self, number):
        (self.folder / f"state{number}").mkdir(0o700, exist_ok=True)
        return self.folder / f"state{number}"

    def add(self, redirect=True, dns=False, **acme):
        # Another loopback address keeps the port free for UDP too.
        name_server = (f"127.54.{os.getpid() >> 8 & 255}.{os.getpid() & 255}", free_port())
        acme |= {"dns": {"bind_addr": "{}:{}".format(*name_server)}} if dns else {}
        settings = yaml.safe_load(self.setup.config({"tls": {"client": {"insecure_skip_verify": True}}}, redirect, storage="", **acme))
        settings["server"]["state_dir"] = str(self.state(self.clusters.count))
        node = self.clusters.node(join=self.nodes[:1], config=yaml.safe_dump(settings), arguments=CLUSTER_KEY)
        node.settings = settings
        node.targets = {"http-01": self.setup.ca.targets["http-01"], "tls-alpn-01": [node.proxy], "dns-01": [name_server]}
        self.use([*self.nodes, node])
        wait_until(lambda: get(node, "/ready").status == 200, 30 * SLOW, node.tail, 0.05)
        return node

    def use(self, nodes):
        self.nodes = nodes
        self.setup.ca.targets = {kind: [one for node in nodes for one in node.targets[kind]] for kind in self.setup.ca.targets}

    def want(self, names, nodes=None):
        for node in nodes or self.nodes:
            node.settings["acme"]["names"] = names
            configure(node, yaml.safe_dump(node.settings))
            changed(node, "reload")

    def agreed(self, name, unlike=None):
        """Waits until all nodes serve the same certificate, and returns its serial number."""

        def serials():
            return {self.setup.serial(node, name.replace("*", "any")) for node in self.nodes}

        wait_until(lambda: len(found := serials()) == 1 and not found & {None, unlike}, 60 * SLOW, self.nodes[0].tail, 0.2)
        return serials().pop()


@pytest.fixture
def members(setup, clusters, tmp_path):
    return Members(setup, clusters, tmp_path)


def test_each_name_is_ordered_once_and_every_node_answers_tls_and_dns_challenges(setup, members):
    wait_all_active([members.add(redirect=False, dns=True) for _ in range(3)])
    names = ["*.wild.test", *(f"shop{number}.test" for number in range(5))]
    members.want(names)
    serials = [members.agreed(name) for name in names]
    assert setup.ca.ordered() == names and len(setup.ca.accounts) == 1
    assert {order["challenge"] for order in setup.ca.orders} == {"dns-01", "tls-alpn-01"}
    assert not any(node.logged("have not picked up") for node in members.nodes)

    code, text = command(members.nodes[2], "certificates", "--renew", "unknown.test", "--new-account")
    assert code == 1 and "has no certificate" in text
    wait_until(lambda: command(members.nodes[2], "certificates", "--renew", names[1], "--new-account")[0] == 0, 30 * SLOW, every=0.2)
    members.agreed(names[1], unlike=serials[1])
    assert len(setup.ca.orders) == len(names) + 1 and len(setup.ca.accounts) == 2


def test_a_late_node_finishes_the_order_of_a_dead_one_and_keeps_its_count(setup, members):
    first = members.add(weekly_limit=1)
    setup.ca.validates.clear()
    members.want([DOMAIN])
    wait_until(lambda: "challenge" in setup.ca.requests, 30 * SLOW, first.tail)
    second = members.add(weekly_limit=1, names=[DOMAIN, f"more.{DOMAIN}"])
    second.wait_log("must wait for a rate limit", name=f"more.{DOMAIN}")
    first.kill()
    members.use([second])
    setup.ca.validates.set()
    issued(second, DOMAIN)
    assert [order["challenge"] for order in setup.ca.orders] == ["http-01"] and len(setup.ca.accounts) == 1


@pytest.mark.parametrize("count", [20, pytest.param(5000, marks=[pytest.mark.soak, pytest.mark.timeout(300)])])
def test_a_new_node_has_all_imported_certificates_when_it_is_ready(setup, members, count):
    serials = {f"shop{n}.test": setup.ca.store(members.state(0) / "acme", f"shop{n}.test").serial_number for n in range(count)}
    members.add()
    witness = members.add()
    wait_until(lambda: metric(witness, "piko_acme_certificates", state="unused") == count, 120 * SLOW, witness.tail, 0.5 + count / 2000)
    started = time.monotonic()
    node = members.add()
    assert all(setup.serial(node, name) == serials[name] for name in list(serials)[:: count // 20])
    took = time.monotonic() - started
    print(f"\na new node served {count} certificates after {took:.1f} s")
    assert count < 5000 or took < 10 * SLOW
    assert node.stop() == 0 and len(list(members.state(2).glob("acme/ca/*/certificates/*.pem"))) == count and not setup.ca.orders


@pytest.mark.soak
def test_a_later_certificate_in_the_folder_wins_over_the_record(setup, members):
    first = members.add()
    members.add()
    names = ["kept.test", "renewed.test"]
    members.want(names)
    kept, replaced = map(members.agreed, names)
    renewed = setup.ca.store(members.state(0) / "acme", "renewed.test", start=time.time() - 1).serial_number
    code, text = command(first, "upgrade", "--binary", BIN / "piko")
    assert code == 0, text
    assert members.agreed("renewed.test", unlike=replaced) == renewed
    assert members.agreed("kept.test") == kept
    assert setup.ca.ordered() == names
