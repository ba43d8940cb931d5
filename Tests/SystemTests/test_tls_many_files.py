"""A server with many certificate files parses only what has changed, and every worker still serves the right one."""

# ruff: noqa: F811
import contextlib

import pytest

from peer.http1 import wait_until
from programs import BIN, SLOW
from support.many_certificates import Shops, loop_seconds, shown_serial, visit
from support.releases import PREVIOUS, built
from support.reload import changed, command, configure
from support.shortage import LASTING, shortage  # noqa: F401

MANY = 400
# The watch over the files looks every 5 s.
DEADLINE = 20 * SLOW


def serves(node, shops, *numbers):
    """Waits until the workers serve these shops' newest certificates. Connections in a row reach both workers."""
    for number in numbers:
        wait_until(lambda number=number: all(shops.is_served(node.proxy, number) for _ in range(6)), DEADLINE, node.tail, 0.2)


def test_no_process_parses_all_files_again(new_node, tmp_path):
    shops = Shops(tmp_path, MANY)
    node = new_node(config=shops.config(range(MANY)), workers=2, wait=False)
    node.wait_log("server ready", timeout=3 * DEADLINE)
    node.wait_ready()
    # Only the supervisor has parsed them, which is most of its start.
    budget = loop_seconds(node.pid) / 3
    assert max(map(loop_seconds, node.workers())) < budget

    @contextlib.contextmanager
    def cheap():
        before = {pid: loop_seconds(pid) for pid in node.processes()}
        yield
        assert max(loop_seconds(pid) - seconds for pid, seconds in before.items()) < budget

    with cheap():
        mark = node.mark()
        shops.renew(0)
        shops.renew(7)
        node.wait_log("certificates read again", after=mark, timeout=DEADLINE)
        serves(node, shops, 0, 7, MANY - 1)
        assert command(node, "status", "problems", "--output", "json")[0] == 0
    with cheap():
        shops.renew(MANY)
        configure(node, shops.config(range(MANY, 0, -1)))
        changed(node, "reload")
        serves(node, shops, 1, 7, MANY)
    assert shown_serial(node.proxy, "shop0.test") == shops.serials[MANY]
    node.kill_workers()
    node.expected_errors.append("worker")
    serves(node, shops, 1, 7, MANY)
    assert max(map(loop_seconds, node.workers())) < budget


def test_a_bad_pair_is_refused_although_nobody_has_asked_for_its_name(new_node, tmp_path):
    shops = Shops(tmp_path, 3)
    node = new_node(config=shops.config(range(3)))
    node.expected_errors.append("not reloaded")
    shops.replace_key(2)
    status, text = command(node, "reload")
    assert status != 0 and f"proxy.tls.certs: {tmp_path}/shop2.key: the key does not fit the certificate" in text
    serves(node, shops, 2)
    shops.renew(2)
    changed(node, "reload")
    serves(node, shops, 1, 2)


def test_ports_that_share_a_pair_renew_it_together(new_node, tmp_path):
    shops = Shops(tmp_path, 3)
    node = new_node(config=shops.config([0, 1]) + shops.config([1, 2], "upstream"))
    shops.renew(1)
    changed(node, "reload")
    serves(node, shops, 0, 1)
    assert shops.is_served(node.upstream, 1) and shops.is_served(node.upstream, 2)
    assert shown_serial(node.proxy, "shop2.test") == shops.serials[0]


def test_every_name_of_a_long_list_is_served(new_node, tmp_path):
    shops = Shops(tmp_path, 2)
    shops.renew(1, [f"Customer-{number}.example.com" for number in range(100)])
    node = new_node(config=shops.config(range(2)))
    assert shown_serial(node.proxy, "customer-99.EXAMPLE.com") == shops.serials[1]


@pytest.mark.parametrize("call", ["memfd piko-credentials", "worker receive other"])
def test_a_worker_that_missed_a_renewal_gets_it_with_the_next(new_node, shortage, tmp_path, call):
    shops = Shops(tmp_path, 3)
    node = new_node(config=shops.config(range(3)), backend="epoll", environment=shortage.environment)
    node.expected_errors += ["certificates", "not reloaded"]
    serves(node, shops, 1)
    with shortage.of(call, times=LASTING):
        shops.renew(1)
        command(node, "reload")
        assert shortage.failed
    shops.renew(2)
    command(node, "reload")
    serves(node, shops, 1, 2)


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_renewals_around_an_upgrade_and_a_rollback(new_node, tmp_path):
    earlier = built(PREVIOUS)
    shops = Shops(tmp_path, 3)
    node = new_node(config=shops.config(range(3)), command=lambda _, *words: [earlier / "piko", *words])
    for programs in (BIN, earlier):
        with visit(node.proxy, "shop1.test") as kept:
            assert kept.request(target="/_piko/v1/status", host="shop1.test").status
            shops.renew(1)
            status, text = command(node, "upgrade", "--binary", programs / "piko")
            assert status == 0, text
            shops.renew(2)
            serves(node, shops, 0, 1, 2)
