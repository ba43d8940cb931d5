"""Logins, certificate challenges, fleet orders and token renewals survive an upgrade, and finished work keeps no old worker."""

import contextlib
import json
import os
import shutil
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import yaml

from clusters import wait_all_active
from peer import agent as agents
from peer import http1, yamux
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, metric
from support.acme import DOMAIN, issued, setup  # noqa: F401
from support.fleets import Fleet
from support.forward import TcpTunnel
from support.login_site import APP, provider  # noqa: F401
from support.logins import OK, STAFF, Browser, Provider, settings, verdict
from support.reload import changed, command, compiled, configure, wait_for_generations
from support.tokens import SECRET, bearer, token

# ruff: noqa: F811
pytestmark = [pytest.mark.usefixtures("transport"), pytest.mark.parametrize("transport", ["mux"])]
WAITING = "waiting for running logins"


@pytest.fixture
def pool() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(8) as executor:
        yield executor


class HeldLogin:
    """A node with two visitors who are back from the provider. The provider holds its tokens until `release` is set."""

    def __init__(self, new_node: Any, tunnel: Any, provider: Provider) -> None:
        self.node = new_node(config=settings(provider, {"match": "app", "login": STAFF}))
        self.node.expected_errors += ['"request"', "not upgraded", "not reloaded"]
        tunnel(self.node, name="app")
        self.release = threading.Event()
        self.visits = [self.begin(Browser(provider, self.node)) for _ in range(2)]
        provider.before_token = self.hold

    def hold(self) -> None:
        self.release.wait(30 * SLOW)

    @staticmethod
    def begin(browser: Browser) -> Callable[[], Any]:
        callback = browser.follow(f"{APP}/", until="code=")
        return lambda: verdict(browser.follow(callback))


def test_logins_finish_or_go_to_the_new_program(new_node: Any, tunnel: Any, provider: Provider, pool: ThreadPoolExecutor) -> None:
    held = HeldLogin(new_node, tunnel, provider)
    running = pool.submit(held.visits[0])
    wait_until(lambda: provider.tokens, 20 * SLOW, "the exchange of the code")
    upgrade = pool.submit(changed, held.node, "upgrade")
    held.node.wait_log(WAITING)
    late = pool.submit(held.visits[1])
    # The command takes longer than the late visitor needs to reach the node.
    assert "an upgrade is in progress" in command(held.node, "reload")[1]
    assert len(provider.tokens) == 1
    held.release.set()
    upgrade.result()
    assert (running.result(), late.result()) == (OK, OK)
    assert len(provider.tokens) == metric(held.node, "piko_logins_total") == 2
    assert not held.node.logged("a login failed")


def test_a_login_survives_the_way_back(new_node: Any, tunnel: Any, provider: Provider, pool: ThreadPoolExecutor, tmp_path: Path) -> None:
    held = HeldLogin(new_node, tunnel, provider)
    shutil.copy(BIN / "piko-supervisor", tmp_path)
    # The trial's worker runs. The others fail once the file `fail` is there.
    source = f"""int main(int count, char **words) {{
        (void)count;
        if (mkdir("{tmp_path}/tried", 0700) == 0) execv("{BIN}/piko-worker", words);
        while (access("{tmp_path}/fail", F_OK) != 0) usleep(10000);
        return 5;
    }}"""
    compiled(tmp_path / "piko-worker", source)
    upgrade = pool.submit(command, held.node, "upgrade", "--binary", tmp_path)
    held.node.wait_log("took the node over")
    running = pool.submit(held.visits[0])
    wait_until(lambda: provider.tokens, 20 * SLOW, "the exchange of the code")
    (tmp_path / "fail").touch()
    held.node.wait_log(WAITING)
    held.release.set()
    assert upgrade.result()[0] == 1 and running.result() == held.visits[1]() == OK


def test_a_shutdown_ends_the_wait(new_node: Any, tunnel: Any, provider: Provider, pool: ThreadPoolExecutor) -> None:
    held = HeldLogin(new_node, tunnel, provider)
    pool.submit(held.visits[0])
    wait_until(lambda: provider.tokens, 20 * SLOW, "the exchange of the code")
    upgrade = pool.submit(command, held.node, "upgrade")
    held.node.wait_log(WAITING)
    held.node.send_signal(signal.SIGTERM)
    assert "shutting down" in upgrade.result()[1]
    held.release.set()
    assert held.node.wait() == 0


def test_a_disconnect_gets_its_own_answer(new_node: Any, tunnel: Any, provider: Provider, pool: ThreadPoolExecutor) -> None:
    held = HeldLogin(new_node, tunnel, provider)
    visit = pool.submit(held.visits[0])
    wait_until(lambda: provider.tokens, 20 * SLOW, "the exchange of the code")
    worker = held.node.workers()[0]
    upgrade = pool.submit(changed, held.node, "upgrade")
    held.node.wait_log(WAITING)
    with socket.socket(socket.AF_UNIX) as control, control.makefile() as answers:
        control.settimeout(30 * SLOW)
        control.connect(str(held.node.control_socket))
        # The disconnect waits for this worker. It starts in the turn that answers the first line.
        os.kill(worker, signal.SIGSTOP)
        try:
            control.sendall(b'{"command": "info"}\n{"command": "disconnect", "endpoint": "other"}\n')
            answers.readline()
            held.release.set()
            answer = json.loads(answers.readline())
        finally:
            os.kill(worker, signal.SIGCONT)
    upgrade.result()
    assert (answer.get("agents"), visit.result()) == (0, OK), answer


def hold_challenge(setup: Any, node: Any, name: str) -> None:
    """Returns when the CA is about to validate the endpoint's name."""
    setup.ca.validates.clear()
    setup.agent(node, name)
    wait_until(lambda: any(one["name"] == f"{name}.{DOMAIN}" and "challenge" in one for one in setup.ca.orders), 30 * SLOW, node.tail)


def test_an_upgrade_waits_for_a_challenge(setup: Any, pool: ThreadPoolExecutor) -> None:
    node = setup.node(setup.config(), workers=2)
    issued(node, DOMAIN)
    hold_challenge(setup, node, "running")
    upgrade = pool.submit(changed, node, "upgrade")
    node.wait_log(WAITING)
    setup.agent(node, "late")
    setup.ca.validates.set()
    upgrade.result()
    for name in "running", "late":
        issued(node, f"{name}.{DOMAIN}")
    assert [order["status"] for order in setup.ca.orders] == ["valid"] * 3


@pytest.mark.soak
@pytest.mark.timeout(180 * SLOW)
def test_an_agents_challenge_only_delays_an_upgrade(setup: Any) -> None:
    node = setup.node(setup.config())
    issued(node, DOMAIN)
    hold_challenge(setup, node, "running")
    status, text = command(node, "upgrade", timeout=120)
    setup.ca.validates.set()
    assert status == 0, text


@pytest.mark.soak
@pytest.mark.timeout(180 * SLOW)
def test_an_upgrade_is_refused_while_a_challenge_lasts(setup: Any) -> None:
    config = yaml.safe_load(setup.config())
    node = setup.node(yaml.safe_dump(config))
    node.expected_errors.append("not upgraded")
    issued(node, DOMAIN)
    setup.ca.validates.clear()
    config["acme"]["names"] = [f"running.{DOMAIN}"]
    configure(node, yaml.safe_dump(config))
    changed(node, "reload")
    wait_until(lambda: sum("challenge" in one for one in setup.ca.orders) == 2, 30 * SLOW, node.tail)
    status, text = command(node, "upgrade", timeout=120)
    assert status == 1 and "still waits for its validation" in text, text
    setup.agent(node, "late")
    setup.ca.validates.set()
    for name in "running", "late":
        issued(node, f"{name}.{DOMAIN}")


@pytest.mark.soak
def test_a_node_answers_for_another_throughout_its_upgrade(setup: Any, clusters: Any, pool: ThreadPoolExecutor) -> None:
    # The second configuration is the last, so the CA validates only at the second node.
    proxy = {"tls": {"client": {"server_name": f"node.{DOMAIN}", "root_cas": str(setup.ca.file)}}}
    configs = [setup.config(proxy), setup.config(proxy, state="second")]
    first = clusters.node(config=configs[0])
    second = clusters.node(join=[first], config=configs[1])
    wait_all_active([first, second])
    configure(first, configs[0].replace("\nproxy:\n", f"\nproxy:\n  public_url: https://*.{DOMAIN}\n"))
    changed(first, "reload")
    issued(first, DOMAIN)
    hold_challenge(setup, first, "app")
    order = next(one for one in setup.ca.orders if one["name"] == f"app.{DOMAIN}")
    target, done = f"/.well-known/acme-challenge/{order['id']}", threading.Event()

    def validate() -> set[int]:
        found = set()
        while not done.wait(0.005):
            found.add(request(setup.ca.targets["http-01"][0], target=target, host=order["name"]).status)
        return found

    validations = [pool.submit(validate) for _ in range(3)]
    try:
        changed(second, "upgrade")
    finally:
        done.set()
        setup.ca.validates.set()
    assert [one.result() for one in validations] == [{200}] * 3
    issued(first, order["name"])


def test_orders_and_reports_survive_an_upgrade(tmp_path: Path, clusters: Any, program: Any, service: Any, pool: ThreadPoolExecutor) -> None:
    fleet = Fleet(tmp_path, clusters, program)
    (node,) = fleet.start(workers=2)
    device = fleet.device("a", service().port, "--control.allow", "diagnose")
    fleet.wait_reported(1)
    order = json.dumps({"order": {"action": "diagnose", "id": "1", "devices": [device.device]}}).encode()
    key = fleet.deploy_key()
    done = threading.Event()

    def ask(method: str, target: str, member: str) -> set[tuple[int, bool]]:
        found = set()
        with Connection(node.admin, timeout=30 * SLOW) as client:
            while not done.wait(0.002):
                answer = client.request(method, target, bearer(key), body=order if method == "POST" else b"", host="admin")
                found.add((answer.status, member in json.loads(answer.body)))
        return found

    questions = [pool.submit(ask, "POST", "/api/v1/orders", "reached"), pool.submit(ask, "GET", "/status/upstream/tunnels", "tunnels")]
    try:
        changed(node, "upgrade")
    finally:
        done.set()
    assert [one.result() for one in questions] == [{(200, True)}] * 2


@pytest.mark.soak
@pytest.mark.also_tls
def test_an_agent_is_reminded_of_its_token_after_new_workers(
    new_node: Any, real_agent: Any, service: Any, host: str, endpoint: str, tmp_path: Path
) -> None:
    """Without TLS the tunnel moves. With TLS the agent reconnects, and has only its old token yet."""
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET])
    path, end = tmp_path / "token", time.time() + 20
    path.write_text(token(seconds=20))
    agent = real_agent(node.upstream, "http", endpoint, service().port, "--connect.token-file", path)
    changed(node, "new workers")
    wait_for_generations(node, 1)
    before = len(agent.logged("^connected$"))
    # Another jti rules out a renewal inside the session.
    path.write_text(token(jti="2"))
    wait_until(lambda: len(agent.logged("^connected$")) > before, 30 * SLOW, agent.tail, 0.05)
    assert time.time() < end - 1 and not node.logged("token expired")
    assert request(node.proxy, host=host).status == 200


class NeverCloses:
    """Answers requests, and leaves its side of each stream open."""

    def __init__(self) -> None:
        self.streams: list[yamux.Stream] = []

    async def __call__(self, stream: yamux.Stream) -> None:
        self.streams.append(stream)
        await http1.read_message(stream)
        await stream.write(http1.response(headers=[("Connection", "close")], body=b"done"))


@pytest.mark.parametrize("security", ["tls"])
def test_half_closed_streams_keep_no_old_worker(new_node: Any, peers: Any, tunnel: Any) -> None:
    node = new_node()
    staying, leaving = NeverCloses(), NeverCloses()
    original = peers.call(agents.PublicAgent(node.upstream, "staying", staying).start())
    try:
        agent = tunnel(node, leaving, name="leaving", judged=False)
        wait_until(lambda: original.sessions, 10 * SLOW, "the session")
        for name in "staying", "leaving":
            assert request(node.proxy, host=f"{name}.example.com").body == b"done"
        # Such an agent closes its session after its last stream.
        peers.call(agent.session.go_away())
        changed(node, "new workers")
        wait_until(lambda: original.sessions == 2, 20 * SLOW, "the original agent's new session")
        wait_until(lambda: leaving.streams[0].was_reset, 20 * SLOW, "the reset of the half-closed stream")
        peers.call(agent.close())
        wait_for_generations(node, 1)
    finally:
        peers.call(original.stop())


@pytest.mark.parametrize("security", ["tls"])
def test_a_slow_service_gets_the_end_of_an_upload(new_node: Any, real_agent: Any, endpoint: str) -> None:
    node, data = new_node(), bytes(range(256)) * 800
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        listener.settimeout(20 * SLOW)
        agent = real_agent(node.upstream, "tcp", endpoint, listener.getsockname()[1])
        client = TcpTunnel(node, endpoint)
        client.send(data)
        # The original clients leave without a Close frame, but Go's TLS sends close_notify.
        with contextlib.suppress(OSError):
            client.connection.socket.unwrap()
        client.connection.close()
        with listener.accept()[0] as slow:
            changed(node, "new workers")
            wait_until(lambda: len(agent.logged("^connected$")) == 2, 20 * SLOW, agent.tail)
            # The service is slower than the old worker's patience with half-closed streams.
            time.sleep(2.5)
            slow.settimeout(20 * SLOW)
            with slow.makefile("rb") as received:
                assert received.read() == data
    wait_for_generations(node, 1)
