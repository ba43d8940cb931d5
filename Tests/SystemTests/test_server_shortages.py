"""A call that fails for a moment is repeated or fails its command. It never leaves a guard open or a node half working."""

# ruff: noqa: F811

import contextlib
import itertools
import json
import os
import signal
import ssl
from pathlib import Path

import pytest

import abilities
import programs
from clusters import status, wait_all_active
from peer.http1 import request, wait_until
from programs import SLOW
from support.acme import DOMAIN, issued, setup  # noqa: F401
from support.certificates import SecureConnection, certificates, client_context  # noqa: F401
from support.control_socket import ControlSocket
from support.domain import new_site, piko  # noqa: F401
from support.ports import free_port
from support.reload import changed, command, configure
from support.shortage import LASTING, shortage  # noqa: F401

HEALING_TIME = 30 * SLOW
IN_FORCE = "the new configuration is in force"
SYSTEM_CAS = "/etc/ssl/certs/ca-certificates.crt"


@pytest.fixture
def transport():
    return "mux"


@pytest.fixture
def backend():
    """The tool can't see what io_uring receives."""
    return "epoll"


@pytest.fixture
def short_node(new_node, shortage):
    def make(**options):
        node = new_node(environment=shortage.environment, **options)
        node.expected_errors.append(".")
        return node
    return make


class Gateway:
    """A node with TLS and two workers. One of them has the only tunnel, which must outlive every shortage."""

    def __init__(self, short_node, tunnel, certificates, host):
        self.certificates, self.host = certificates, host
        self.node = short_node(config=self.settings(mutual=False), arguments=["--log.level", "debug"])
        tunnel(self.node)
        self.control = ControlSocket(self.node.control_socket)
        self.holder = max(self.workers(), key=lambda worker: worker["connections"])["pid"]
        self.stranger, self.member = client_context(certificates), client_context(certificates, "client")

    def settings(self, mutual):
        tls = {"cert": str(self.certificates / "server.pem"), "key": str(self.certificates / "server.key")}
        if mutual:
            tls["client_cas"] = str(self.certificates / "authority.pem")
        return json.dumps({"proxy": {"tls": tls}})

    def answers(self, context):
        """The statuses that visitors get; None for a refusal. Their connections stay open, so they spread over the workers."""
        found = set()
        with contextlib.ExitStack() as stack:
            for _ in range(6):
                try:
                    client = stack.enter_context(SecureConnection(self.node.proxy, context, timeout=20 * SLOW))
                    found.add(client.request(host=self.host).status)
                except (ssl.SSLError, ConnectionError, EOFError):
                    found.add(None)
        return found

    def wait_healed(self, mutual, cause):
        def is_healed():
            is_serving = [worker["state"] for worker in self.workers()] == ["ready", "ready"]
            return is_serving and self.answers(self.member) == {200} and self.answers(self.stranger) == ({None} if mutual else {200})
        wait_until(is_healed, HEALING_TIME, lambda: f"after {cause}: {self.node.tail()}", every=0.3)

    def workers(self):
        return self.control.ask("workers")["workers"]

    def replace_idle_worker(self):
        mark = self.node.mark()
        os.kill(next(worker["pid"] for worker in self.workers() if worker["pid"] != self.holder), signal.SIGKILL)
        self.node.wait_log("worker ready", after=mark)
        # The workers answer this after everything that they were sent before.
        self.control.ask("disconnect", endpoint="nobody")

    def reload(self, mutual):
        """Returns the error, or an empty text."""
        configure(self.node, self.settings(mutual))
        return self.control.ask("reload").get("error", "")


@pytest.fixture
def gateway(short_node, tunnel, certificates, host):
    made = Gateway(short_node, tunnel, certificates, host)
    yield made
    made.control.close()


def start_a_worker(gateway, shortage, pattern, nth):
    with shortage.of(pattern, nth):
        gateway.replace_idle_worker()
    gateway.wait_healed(False, shortage.failed)


def add_mutual_tls(gateway, shortage, pattern, nth):
    with shortage.of(pattern, nth):
        error = gateway.reload(mutual=True)
    is_mutual = not error or IN_FORCE in error
    if is_mutual:
        assert gateway.answers(gateway.stranger) == {None}, shortage.failed
    if not error:
        assert gateway.answers(gateway.member) == {200}, shortage.failed
    gateway.wait_healed(is_mutual, shortage.failed)
    assert gateway.reload(mutual=False) == ""


@pytest.mark.parametrize(("step", "pattern", "nth"), [
    # The first pair is the new worker's control socket.
    (start_a_worker, "supervisor socketpair", 2),
    (start_a_worker, "supervisor memfd piko-credentials", 1),
    (add_mutual_tls, "worker receive", 1),
])
def test_workers_heal_after_a_failed_call(gateway, shortage, step, pattern, nth):
    step(gateway, shortage, pattern, nth)
    assert shortage.failed


@pytest.mark.soak
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("step", [start_a_worker, add_mutual_tls])
def test_workers_heal_after_each_failed_call(gateway, shortage, step):
    for nth in itertools.count(1):
        step(gateway, shortage, "", nth)
        if not shortage.failed:
            break
        print(nth, shortage.failed)
    assert nth > 5


def test_a_serving_worker_gets_its_sibling_again(gateway, shortage):
    with shortage.of("worker receive messages", times=LASTING):
        gateway.replace_idle_worker()
        before = gateway.node.workers()
    gateway.wait_healed(False, shortage.failed)
    assert shortage.failed and gateway.node.workers() == before


def test_a_port_is_closed_while_its_workers_lack_the_cas(gateway, shortage):
    before = gateway.node.workers()
    with shortage.of("memfd piko-credentials", times=LASTING):
        configure(gateway.node, gateway.settings(mutual=True))
        code, text = command(gateway.node, "reload")
        assert code == 1 and IN_FORCE in text and "lacks its certificates" in text, text
        assert gateway.answers(gateway.stranger) == {None}
        wait_until(lambda: "lacked certificates" in str(status(gateway.node, "problems")), HEALING_TIME, "the problem")
    gateway.wait_healed(True, shortage.failed)
    assert gateway.node.workers() == before


def test_a_serving_worker_gets_its_automatic_certificate_again(setup, shortage, monkeypatch):
    for name, value in shortage.environment.items():
        monkeypatch.setitem(programs.ENVIRONMENT, name, value)
    node = setup.node(setup.config())
    name = f"app.{DOMAIN}"
    setup.agent(node, "app")
    issued(node, name)
    # The shortage counts every worker's calls, so the old worker must have its certificate first.
    wait_until(lambda: setup.serial(node, name), HEALING_TIME, node.tail)
    # The bundle and the shared memory come first. A worker that misses those never starts.
    with shortage.of("worker receive other", nth=3):
        mark = node.mark()
        command(node, "reload", "--new-workers")
        node.wait_log("last worker of an old generation", after=mark)
    assert shortage.failed
    wait_until(lambda: setup.serial(node, name), HEALING_TIME, node.tail, every=0.3)


@pytest.mark.skipif(not Path(SYSTEM_CAS).exists(), reason="the system has no CAs")
def test_a_failed_read_of_the_cas_is_no_empty_list(short_node, shortage, certificates, tmp_path):
    def install(name):
        (tmp_path / "next").write_bytes((certificates / f"{name}.pem").read_bytes() + (certificates / f"{name}.key").read_bytes())
        (tmp_path / "next").rename(tmp_path / "pair")

    install("server")
    node = short_node(workers=1, arguments=["--proxy.tls.cert", tmp_path / "pair", "--proxy.tls.key", tmp_path / "pair"])
    with shortage.of(f"open {SYSTEM_CAS}", times=LASTING):
        code, text = command(node, "reload")
        assert code == 1 and "cannot read the CAs" in text, text
        install("other")
        node.wait_log("changed certificates can't be used")
    node.wait_log("certificates read again")


def test_a_reload_never_mistakes_a_blank_file_for_settings(short_node, shortage):
    node = short_node(workers=1, config="proxy: {timeout: 20s}")
    configure(node, "")
    with contextlib.closing(ControlSocket(node.control_socket)) as control:
        for nth in itertools.count(1):
            with shortage.of("server.yaml", nth):
                assert "error" in control.ask("reload"), nth
            if not shortage.failed:
                break


def test_new_keys_fails_if_it_cannot_read_a_key(new_site, shortage, monkeypatch):
    with monkeypatch.context() as patch:
        for name, value in shortage.environment.items():
            patch.setitem(programs.ENVIRONMENT, name, value)
        site = new_site()
    site.server.expected_errors.append(".")
    keys = [site.state / "agents.key", site.state / "clients.key"]
    for key in keys:
        before = [file.read_bytes() for file in keys]
        with shortage.of(f"open {key}"):
            result = piko("server", "new-keys", "--yes", *site.control)
        replaced = [file.read_bytes() != old for file, old in zip(keys, before, strict=True)]
        assert shortage.failed and replaced == [result.returncode == 0] * 2, result


@abilities.OTHER_USERS.needed
def test_workers_do_not_stay_root_after_a_failed_fork(short_node, shortage):
    node = short_node(workers=1, own_account=False)
    with shortage.of("fork", times=LASTING):
        code, text = command(node, "reload", "--new-workers")
        assert code == 1 and "cannot choose the workers' user" in text, text
        changed(node, "reload")
    # The trial run gets its process. The new program does not, and neither does the previous one when it comes back.
    with shortage.of("fork", nth=2, times=LASTING):
        code, text = command(node, "upgrade")
        assert code == 1 and "cannot choose the workers' user" in text, text
    node.kill_workers()
    wait_until(lambda: "Uid:\t0\t" not in Path(f"/proc/{node.workers()[0]}/status").read_text(), HEALING_TIME, node.tail)


@pytest.mark.parametrize("times", [1, 3])
def test_a_new_port_that_the_loop_refused_is_tried_again(short_node, shortage, tunnel, endpoint, times):
    node = short_node(workers=1, config="{}")
    tunnel(node)
    address = ("127.0.0.1", free_port())
    configure(node, json.dumps({"proxy": {"ports": [{"bind_addr": f"{address[0]}:{address[1]}", "endpoint_id": endpoint}]}}))
    with shortage.of("epoll_ctl listener", times=times):
        code, text = command(node, "reload")
        assert code == 1 and IN_FORCE in text and "accepts no connections" in text, text
        assert request(address, timeout=HEALING_TIME).status == 200


def test_an_upgrade_does_not_leave_the_cluster(clusters, shortage):
    other = clusters.node()
    node = clusters.node(join=[other], environment=shortage.environment)
    node.expected_errors.append(".")
    with shortage.of("epoll_ctl datagrams"):
        code, text = command(node, "upgrade")
    assert code == 1 and "No space left" in text, text
    wait_all_active([node, other])

    # The trial run has the first of these files.
    with shortage.of("memfd piko-state", nth=2, times=3):
        changed(node, "upgrade")
    assert shortage.failed
    wait_all_active([node, other])

    with shortage.of("epoll_ctl datagrams", times=2):
        assert command(node, "upgrade")[0] == 1
    assert "this node is in no cluster" in str(status(node, "problems"))
