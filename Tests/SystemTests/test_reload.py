"""Reload and upgrade: the configuration and the program change under load, and no client and no agent notices."""

import contextlib
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import request, wait_until
from programs import BIN, SLOW, SOAK, Program, address_of, descriptors, is_alive, metric, resident_bytes, scaled
from support.load import LoadProcess
from support.ports import free_port
from support.reload import broken_programs, changed, command, compiled, configure, generations, wait_for_generations
from support.services import demo  # noqa: F401



# ---- Under load ----


KINDS = {"reload": ["new workers", "reload"] * 2, "upgrade": ["upgrade"] * 4}
if SOAK:
    KINDS = {"reload and upgrade": ["new workers", "reload", "upgrade", "new workers"] * 10}


@pytest.mark.timeout(scaled(1800, 120) * SLOW)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.also_tls
def test_nothing_fails_under_load(new_node, real_agent, tunnel, original, demo, endpoint, kind):
    """Every generation has WebSockets and streams to carry to the end; agents of ours and one that is not share the load."""
    node = new_node(arguments=["--proxy.access-log.disable", "--reload.max-generations", "40"])
    own = [real_agent(node.upstream, "http", endpoint, demo[0], "--access-log.disable"),
           real_agent(node.upstream, "tcp", f"{endpoint}-tcp", demo[1], "--access-log.disable")]
    other = original(node, f"{endpoint}-other") if node.tls else tunnel(node, agents.demo, name=f"{endpoint}-other")
    workers = len(node.workers())

    def resident():
        return sum(resident_bytes(pid) for pid in [*node.processes(), *(one.pid for one in own)])
    before = sum(node.descriptor_counts().values())
    resident_before = resident()
    load = LoadProcess(node, f"{endpoint},{endpoint},{endpoint},{endpoint}-other", f"{endpoint}-tcp", kept=scaled(64, 8), fresh=scaled(16, 2),
                       idle=scaled(50, 8), websockets=scaled(500, 20), streams=scaled(10, 2), stream_bytes=scaled(1 << 30, 8 << 20),
                       pause=scaled(0, 0.01))
    load.phase("changes")
    for change in KINDS[kind]:
        changed(node, change)
    load.phase("after")
    report = load.stop(timeout=scaled(1800, 120))
    print({name: report[name] for name in ["failures", "bytes", "websockets", "streams", "phases"]})
    assert report["failures"] == 0, report["first"]
    assert report["phases"]["changes"]["requests"] > 10 and report["websockets"] > 0 and report["streams"] > 0
    assert (node.tls or not other.session.ended) and all(not one.logged("connection to server lost") for one in own)
    wait_for_generations(node, 1)
    assert len(node.workers()) == workers
    # The agents' data connections may wait a while yet.
    wait_until(lambda: sum(node.descriptor_counts().values()) <= before + 8 + metric(node, "piko_direct_connections"),
               15 * SLOW, what=lambda: f"{before} descriptors as before: {[sorted(descriptors(pid).values()) for pid in node.processes()]}")
    assert resident() < resident_before * 1.5 + (32 << 20)
    assert metric(node, "piko_control_errors_total") == 0
    assert metric(node, "piko_worker_restarts_total") == 0


def test_an_independent_agent_sees_no_close(new_node, tunnel, peers, host):
    """A session of a public agent, which would exit if its connection closed: in the middle of requests, over reloads and
    upgrades, it is the same connection."""
    node = new_node(arguments=["--proxy.access-log.disable"])
    gate = threading.Event()

    async def slow(stream):
        while True:
            try:
                message = await http1.read_message(stream)
            except EOFError:
                return
            body = b"x" * 100_000
            await stream.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body[:50_000])
            if message.target == "/slow":
                import asyncio
                while not gate.is_set():
                    await asyncio.sleep(0.01)
            await stream.write(body[50_000:])

    agent = tunnel(node, slow)
    client = http1.Connection(node.proxy, timeout=60)
    client.send(f"GET /slow HTTP/1.1\r\nHost: {host}\r\n\r\n")
    client.read_until(b"\r\n\r\n")
    assert client.read_exactly(50_000) == b"x" * 50_000
    kept = http1.Connection(node.proxy)
    for kind in ["new workers", "upgrade", "reload", "new workers"]:
        assert kept.request(host=host).body == b"x" * 100_000
        changed(node, kind)
        assert kept.request(host=host).body == b"x" * 100_000
        assert request(node.proxy, host=host).status == 200
    gate.set()
    assert client.read_exactly(50_000) == b"x" * 50_000
    # The client's connection is good for more: it moved on to the workers of now.
    client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
    assert client.read_response().status == 200
    assert agent.socket.is_open if hasattr(agent.socket, "is_open") else True
    wait_for_generations(node, 1)


def test_idle_clients_are_answered(new_node, real_agent, service, endpoint, host):
    node = new_node()
    real_agent(node.upstream, "http", endpoint, service().port)
    clients = [http1.Connection(node.proxy) for _ in range(10)]
    for kind in ["new workers", "reload", "upgrade", "new workers"]:
        for client in clients:
            assert client.request(host=host).status == 200
        changed(node, kind)
    for client in clients:
        assert client.request(host=host).status == 200
    # A head that came in part moves along.
    clients[0].send("GET / HTTP/1.1\r\nHo")
    changed(node, "new workers")
    clients[0].send(f"st: {host}\r\n\r\n")
    assert clients[0].read_response().status == 200
    wait_for_generations(node, 1)


def test_killed_workers_take_only_their_own(new_node, real_agent, demo, endpoint):
    node = new_node(arguments=["--proxy.access-log.disable"])
    real_agent(node.upstream, "http", endpoint, demo[0], "--access-log.disable")
    before = node.descriptor_counts()
    load = LoadProcess(node, endpoint, kept=4, fresh=4)
    load.phase("kills")
    last = 0
    deadline = time.monotonic() + scaled(60, 3)
    while time.monotonic() < deadline:
        workers = node.workers()
        if workers:
            last = time.monotonic()
            with contextlib.suppress(ProcessLookupError):      # the previous victim may have been dying still
                os.kill(random.choice(workers), signal.SIGKILL)
        time.sleep(0.2)      # the pace of the kills, not a wait for anything
    def answers():
        try:
            return all(request(node.proxy, host=f"{endpoint}.example.com").status == 200 for _ in range(20))
        except (OSError, EOFError):
            return False
    if SOAK:
        time.sleep(max(0, last + 1 - time.monotonic()))      # what may fail has failed by then
    else:
        # How long that takes is judged in script/soak, on a machine that does nothing else.
        wait_until(answers, 30 * SLOW, what="answers again")
        # A delayed load would notice a connection that died with a worker only in the next phase.
        kills = load.stop()
        load = LoadProcess(node, endpoint, kept=4, fresh=4)
    load.phase("after")
    wait_until(lambda: len(node.workers()) == 2 and "ready: true" in command(node, "info")[1], what="both workers again")
    wait_until(answers, 20 * SLOW, what="answers")
    report = load.stop()
    assert report["phases"]["after"]["failures"] == 0, report["first"]
    assert (report if SOAK else kills)["phases"]["kills"]["requests"] > 0
    print(report["phases"])
    node.assert_descriptors_return_to(before, more=8 + int(metric(node, "piko_direct_connections")))


# ---- What a reload changes ----


def test_reload_takes_the_new_configuration(new_node, tunnel, host):
    node = new_node(config="proxy: {timeout: 30s}\nlog: {level: info}\n")

    async def silent(stream):
        await http1.read_message(stream)
        await stream.read(1)
    tunnel(node, silent)
    configure(node, "proxy: {timeout: 300ms}\nlog: {level: debug}\nserver: {workers: 2}\n")
    text = changed(node, "reload")
    assert "proxy.timeout" in text and "log.level" in text
    assert request(node.proxy, host=host).status == 504
    mark = node.mark()
    configure(node, "proxy: {timeout: 200ms, bind_addr: '127.0.0.1:9'}\nserver: {control_socket: /nowhere}\n")
    text = changed(node, "reload")
    assert "proxy.bind_addr: fixed by --proxy.bind-addr" in text and "server.control_socket: fixed by" in text
    node.wait_log("reloaded", after=mark)


def test_hangup_reloads(new_node, host):
    node = new_node(config="proxy: {timeout: 30s}\n")
    configure(node, "proxy: {timeout: 10s}\n")
    node.send_signal(signal.SIGHUP)
    assert node.wait_log("reloaded")["changed"] == ["proxy.timeout"]
    mark = node.mark()
    configure(node, "proxy: {timeout: x}\n")
    node.expected_errors.append("not reloaded")
    node.send_signal(signal.SIGHUP)
    assert "proxy.timeout" in node.wait_log("not reloaded", after=mark)["err"]
    assert request(node.proxy, host=host).status == 502


def test_number_of_workers_changes(new_node, real_agent, service, endpoint, host):
    config = "server: {{workers: {}}}\n"
    node = new_node(config=config.format(2), workers=2)
    # The flag of the fixture wins; a node without it is what an operator has.
    folder = Path(node.folder.name)
    (folder / "own.yaml").write_text("server: {workers: 1}\n")
    own = Program([BIN / "piko", "server", "--config.path", folder / "own.yaml", "--server.control-socket", folder / "own.sock",
                   "--proxy.bind-addr", "127.0.0.1:0", "--upstream.bind-addr", "127.0.0.1:0", "--admin.bind-addr", "127.0.0.1:0",
                   "--cluster.gossip.bind-addr", "127.0.0.1:0"],
                  name="own server")
    own.control_socket = folder / "own.sock"
    try:
        ready = own.wait_log("server ready")
        real_agent(address_of(ready["upstream_addr"]), "http", endpoint, service().port)
        for workers in [3, 1]:
            (folder / "own.yaml").write_text(f"server: {{workers: {workers}}}\n")
            changed(own, "reload")
            wait_until(lambda: len(generations(own)) == workers, 20 * SLOW, what=f"{workers} workers")
            assert request(address_of(ready["proxy_addr"]), host=host).status == 200
        (folder / "own.yaml").write_text("server: {workers: 900}\n")
        own.expected_errors.append("not reloaded")
        status, text = command(own, "reload")
        assert status == 1 and "no room for a generation of 900 workers" in text, text
        assert request(address_of(ready["proxy_addr"]), host=host).status == 200
        wait_until(lambda: len(generations(own)) == 1, 20 * SLOW, what="the workers of before alone")
    finally:
        assert own.stop() == 0


def test_listeners_change(new_node, real_agent, service, endpoint, host):
    node = new_node()
    folder = Path(node.folder.name)
    first, second = free_port(), free_port()

    def write(proxy):
        (folder / "own.yaml").write_text(f"proxy: {{bind_addr: '{proxy}'}}\n")
    write(f"127.0.0.1:{first}")
    own = Program([BIN / "piko", "server", "--config.path", folder / "own.yaml", "--server.control-socket", folder / "own.sock",
                   "--upstream.bind-addr", "127.0.0.1:0", "--admin.bind-addr", "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0"], name="own server")
    own.control_socket = folder / "own.sock"
    try:
        ready = own.wait_log("server ready")
        real_agent(address_of(ready["upstream_addr"]), "http", endpoint, service().port)
        kept = http1.Connection(("127.0.0.1", first))
        assert kept.request(host=host).status == 200
        write(f"127.0.0.1:{second}")
        assert "proxy.bind_addr" in changed(own, "reload")
        assert request(("127.0.0.1", second), host=host).status == 200
        assert kept.request(host=host).status == 200       # who was there stays

        def is_refused():
            try:
                socket.create_connection(("127.0.0.1", first), timeout=5).close()
                return False
            except ConnectionRefusedError:
                return True
        wait_until(is_refused, what="the old port is closed")
        # From one address to all, on the same port.
        write(f":{second}")
        changed(own, "reload")
        assert request(("127.0.0.1", second), host=host).status == 200
        write(f"127.0.0.1:{second}")
        changed(own, "reload")
        assert request(("127.0.0.1", second), host=host).status == 200
        # A name, which is looked up while the node serves.
        write(f"localhost:{second}")
        changed(own, "reload")
        assert request(("127.0.0.1", second), host=host).status == 200
        own.expected_errors.append("not reloaded")
        write(f"nowhere.invalid:{second}")
        status, text = command(own, "reload")
        assert status == 1 and "proxy.bind_addr: cannot listen on" in text, text
        # A port that somebody else has.
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            own.expected_errors.append("not reloaded")
            write(f"127.0.0.1:{taken.getsockname()[1]}")
            status, text = command(own, "reload")
            assert status == 1 and "proxy.bind_addr: cannot listen on" in text, text
        assert request(("127.0.0.1", second), host=host).status == 200
    finally:
        assert own.stop() == 0


def test_a_port_goes_to_another_address(new_node, real_agent, service, endpoint, host):
    """Whoever comes in the middle of it is served by the old socket or by the new one, and reset by none."""
    folder = Path(new_node().folder.name)
    port = free_port()

    def write(address):
        (folder / "own.yaml").write_text(f"proxy: {{bind_addr: '{address}:{port}'}}\n")
    write("127.0.0.1")
    own = Program([BIN / "piko", "server", "--config.path", folder / "own.yaml", "--server.control-socket", folder / "own.sock",
                   "--upstream.bind-addr", "127.0.0.1:0", "--admin.bind-addr", "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0"],
                  name="own server")
    own.control_socket = folder / "own.sock"
    stop, faults, served = threading.Event(), [], []

    def come():
        while not stop.is_set():
            try:
                answer = request(("127.0.0.1", port), host=host, headers=[("Connection", "close")])
                served.append(answer.status)
            except OSError as error:
                faults.append(error)
    clients = [threading.Thread(target=come) for _ in range(4)]
    try:
        real_agent(address_of(own.wait_log("server ready")["upstream_addr"]), "http", endpoint, service().port)
        for client in clients:
            client.start()
        for address in ["", "127.0.0.1", "localhost", "127.0.0.1", "", "127.0.0.1"]:
            write(address)
            changed(own, "reload")
            before = len(served)
            wait_until(lambda: faults or len(served) > before + 40, 20, "clients are served")
    finally:
        stop.set()
        for client in clients:
            client.join()
        assert own.stop() == 0
    assert not faults and set(served) == {200}, (faults, set(served))


# ---- Without new workers ----


def of_workers(node):
    """{pid: (generation, state)}"""
    with socket.socket(socket.AF_UNIX) as end:
        end.settimeout(20 * SLOW)
        end.connect(str(node.control_socket))
        end.sendall(b'{"command":"workers"}\n')
        return {one["pid"]: (one["generation"], one["state"]) for one in json.loads(end.makefile().readline())["workers"]}


@pytest.mark.also_tls
def test_a_reload_leaves_the_workers_alone(new_node, tunnel, host):
    """The same workers answer by the new rules, from the next request on, also on a connection that was open before."""
    node = new_node(workers=3, config="proxy: {http: {max_headers: 200}}\n")
    tunnel(node, agents.Recorder(body=b"x" * 10))
    before = of_workers(node)
    many = [(f"X-{number}", "1") for number in range(40)]
    with http1.Connection(node.proxy) as kept:
        for limit, status in [(20, 431), (200, 200), (16, 431)] * 3:
            assert kept.request(host=host).status == 200
            configure(node, f"proxy: {{http: {{max_headers: {limit}}}}}\n")
            assert "proxy.http.max_headers" in changed(node, "reload")
            assert kept.request(host=host).status == 200
            assert request(node.proxy, host=host, headers=many).status == status
    after = of_workers(node)
    assert after.keys() == before.keys()
    # Each reload is a generation all the same.
    assert {state for state in after.values()} == {(10, "ready")}
    assert metric(node, "piko_generation") == 10


@pytest.mark.also_tls
def test_trusted_proxies_count_for_open_connections(new_node, tunnel, host):
    node = new_node(config="trusted_proxies: [127.0.0.1]\n")
    recorder = agents.Recorder()
    tunnel(node, recorder)
    with http1.Connection(node.proxy) as kept:
        for trusted, seen in [("127.0.0.1", "192.0.2.9"), ("none", "127.0.0.1"), ("127.0.0.1", "192.0.2.9")]:
            configure(node, f"trusted_proxies: [{trusted}]\n")
            changed(node, "reload")
            assert kept.request(host=host, headers=[("X-Forwarded-For", "192.0.2.9")]).status == 200
            assert recorder.requests[-1].get("x-forwarded-for").split(",")[0] == seen


def test_a_worker_that_is_replaced_has_the_new_configuration(new_node, tunnel, host):
    node = new_node(workers=2, config="proxy: {http: {max_headers: 200}}\n")
    tunnel(node, agents.Recorder())
    configure(node, "proxy: {http: {max_headers: 16}}\n")
    changed(node, "reload")
    killed = list(of_workers(node))
    for pid in killed:
        os.kill(pid, signal.SIGKILL)
    wait_until(lambda: [state for pid, (_, state) in of_workers(node).items() if pid not in killed] == ["ready"] * 2, 20 * SLOW, "new workers")
    many = [(f"X-{number}", "1") for number in range(40)]
    assert all(request(node.proxy, host=host, headers=many).status == 431 for _ in range(8))
    # They move as before: the replaced ones are of the generation of the others.
    changed(node, "new workers")
    wait_for_generations(node, 1)


def test_a_retiring_worker_hears_of_changes(new_node, tunnel, endpoint):
    """Its connections stay where they are, and the line at the end of each is written by the rules of then."""
    node = new_node(workers=1, config="{}\n")
    tunnel(node, agents.echo)
    clients = []
    for _ in range(2):
        client = http1.Connection(node.proxy, timeout=20 * SLOW)
        client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\nhello")
        assert client.read_response().status == 101
        assert client.read_exactly(5) == b"hello"
        clients.append(client)
    changed(node, "new workers")
    assert sorted(state for _, state in of_workers(node).values()) == ["ready", "retiring"]
    mark = node.mark()
    for client, disable in zip(clients, ["true", "false"]):
        configure(node, f"proxy: {{access_log: {{disable: {disable}}}}}\n")
        changed(node, "reload")
        client.send("again")
        assert client.read_exactly(5) == b"again"
        client.finish()
        assert client.ends(within=10)
    wait_for_generations(node, 1)
    node.wait_log("^connection$", after=mark, **{"endpoint-id": endpoint})
    assert len(node.logged("^connection$", after=mark)) == 1


def test_no_number_of_reloads_cuts_a_connection(new_node, tunnel, endpoint):
    """A reload that needs more generations than may live is refused; one that needs none is not, and can make room."""
    node = new_node(workers=1, config="reload: {max_generations: 2}\n")
    tunnel(node, agents.echo)
    client = http1.Connection(node.proxy, timeout=20 * SLOW)
    client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\nhello")
    assert client.read_response().status == 101
    assert client.read_exactly(5) == b"hello"
    changed(node, "new workers")
    node.expected_errors += ["not reloaded", "not upgraded"]
    for words in [["reload", "--new-workers"], ["upgrade"]]:
        status, text = command(node, *words)
        assert status == 1 and "reload.max_generations (2) reached" in text, text
    for _ in range(12):
        changed(node, "reload")
    client.send("again")
    assert client.read_exactly(5) == b"again"
    configure(node, "reload: {max_generations: 3}\n")
    changed(node, "reload")
    changed(node, "new workers")
    client.send("still")
    assert client.read_exactly(5) == b"still"
    # The time for those that are left may be bounded later, too.
    configure(node, "reload: {max_generations: 3, drain_timeout: 100ms}\n")
    changed(node, "reload")
    wait_for_generations(node, 1, timeout=30)
    assert client.ends(within=10)


# ---- What fails changes nothing ----


def test_wrong_configuration(new_node, real_agent, service, endpoint, host):
    node = new_node(config="proxy: {timeout: 30s}\n")
    real_agent(node.upstream, "http", endpoint, service().port)
    node.expected_errors.append("not reloaded")
    kept = http1.Connection(node.proxy)
    assert kept.request(host=host).status == 200
    workers = sorted(node.workers())
    for text, reason in [("proxy: {timeout: soon}\n", "proxy.timeout"), ("nonsense: 1\n", "nonsense"), ("proxy: [\n", "server.yaml")]:
        configure(node, text)
        status, said = command(node, "reload")
        assert status == 1 and reason in said, said
    (Path(node.folder.name) / "server.yaml").unlink()
    status, said = command(node, "reload")
    assert status == 1 and "No such file" in said, said
    assert kept.request(host=host).status == 200
    assert sorted(node.workers()) == workers


@pytest.mark.parametrize("kind, reason", [
    ("missing", "No such file"), ("not executable", "Permission denied"), ("other format", "Exec format error"),
    ("ends", "exit code 3"), ("hangs", "took more than"), ("no worker", "No such file"), ("worker ends", "worker"),
    ("too old", "version 0.11.0 is too old; a node can go back only to 0.12.0"),
])
def test_programs_that_cannot_take_over(new_node, real_agent, service, endpoint, host, tmp_path, kind, reason, transport):
    if kind == "hangs" and transport == "direct":
        pytest.skip("takes its time; once is enough")
    node = new_node()
    real_agent(node.upstream, "http", endpoint, service().port)
    node.expected_errors.append("not upgraded")
    kept = http1.Connection(node.proxy)
    assert kept.request(host=host).status == 200
    workers = sorted(node.workers())
    status, said = command(node, "upgrade", "--binary", broken_programs(tmp_path / "new", kind))
    assert status == 1 and reason in said, said
    assert kept.request(host=host).status == 200
    assert sorted(node.workers()) == workers
    # It is still able to.
    changed(node, "upgrade")
    assert kept.request(host=host).status == 200


@pytest.mark.also_tls
def test_goes_back_when_the_take_over_fails(new_node, real_agent, service, endpoint, host, tmp_path):
    """The rehearsal went well, and then the new workers do not come up: the program before is executed again."""
    node = new_node()
    real_agent(node.upstream, "http", endpoint, service().port)
    node.expected_errors += ["not upgraded", "not reloaded"]
    failing = broken_programs(tmp_path / "new", "only the trial's worker runs")
    kept = http1.Connection(node.proxy)
    assert kept.request(host=host).status == 200
    status, said = command(node, "upgrade", "--binary", failing)
    assert status == 1 and "exit code 5" in said, said
    assert "exit code 5" in node.wait_log("^audit$", action="node.upgrade-refused")["detail"]
    assert kept.request(host=host).status == 200
    assert os.readlink(f"/proc/{node.pid}/exe") == str((BIN / "piko-supervisor").resolve())
    changed(node, "upgrade")
    assert kept.request(host=host).status == 200


@pytest.mark.soak
def test_a_worker_that_starts_too_slowly_is_killed_with_a_reason(new_node, tmp_path):
    folder = tmp_path / "slow"
    folder.mkdir()
    for name in ["piko", "piko-supervisor"]:
        shutil.copy(BIN / name, folder / name)
    compiled(folder / "piko-worker", f"""int main(int count, char **words) {{
        (void)count;
        if (unlink("{folder}/hang") == 0) for (;;) pause();
        return execv("{BIN}/piko-worker", words);
    }}""")
    node = new_node(workers=1, command=lambda _, *words: [folder / "piko", *words])
    node.expected_errors += ["not reloaded", "worker"]
    before = set(node.children())
    (folder / "hang").touch()
    status, said = command(node, "reload", "--new-workers")
    line = node.wait_log("^killing a worker that did not start in time", level="error", seconds=30)
    assert "server.workers" in line["hint"]
    assert status == 1 and f"worker {line['slow_worker']} of the new generation was not ready in time" in said, said
    wait_until(lambda: set(node.children()) == before, 10 * SLOW, "the slow worker's end")
    changed(node, "new workers")


@pytest.mark.also_tls
def test_upgrade_keeps_the_process_and_its_counters(new_node, real_agent, service, endpoint, host, tmp_path):
    node = new_node()
    real_agent(node.upstream, "http", endpoint, service().port)
    for _ in range(5):
        assert request(node.proxy, host=host).status == 200
    before = metric(node, "piko_proxy_requests_total")
    folder = tmp_path / "new"
    folder.mkdir()
    for name in ["piko", "piko-supervisor", "piko-worker"]:
        shutil.copy(BIN / name, folder / name)
    status, said = command(node, "upgrade", "--binary", folder / "piko")
    assert status == 0, said
    assert os.readlink(f"/proc/{node.pid}/exe") == str((folder / "piko-supervisor").resolve())
    assert is_alive(node.pid)
    for _ in range(5):
        assert request(node.proxy, host=host).status == 200
    assert metric(node, "piko_proxy_requests_total") == before + 5
    # SIGUSR2 goes over to what stands where it runs from now.
    mark = node.mark()
    node.send_signal(signal.SIGUSR2)
    node.wait_log("upgraded", after=mark)
    assert request(node.proxy, host=host).status == 200


def test_upgrades_leave_no_descriptors(new_node, endpoint):
    node = new_node()
    changed(node, "upgrade")
    wait_for_generations(node, 1)

    def held():
        return sorted(name.split(":")[0] for name in descriptors(node.pid).values())
    before = held()
    for _ in range(3):
        changed(node, "upgrade")
    wait_for_generations(node, 1)
    # `before` may include the last command's connection.
    wait_until(lambda: before in (held(), sorted([*held(), "socket"])), 10 * SLOW, lambda: f"{before}, has {held()}")


# ---- Drain ----


@pytest.mark.also_tls
def test_drain_and_back(new_node, real_agent, service, endpoint, host):
    node = new_node()
    agent = real_agent(node.upstream, "http", endpoint, service().port)
    assert request(node.admin, target="/ready", host="x").status == 200
    assert "ready: false" in changed(node, "drain")
    wait_until(lambda: request(node.admin, target="/ready", host="x").status == 503, what="not ready")
    # Who is there is served, although it was asked to leave and finds no other server; who comes is sent elsewhere.
    agent.wait_log("server asks to connect elsewhere")
    agent.wait_log("connect failed")
    assert request(node.proxy, host=host).status == 200
    answer = request(node.upstream, target=f"/piko/v1/upstream/{endpoint}-new", host="x", headers=[
        ("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"),
        ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")])
    assert answer.status == 503
    changed(node, "upgrade")
    wait_until(lambda: request(node.admin, target="/ready", host="x").status == 503, what="still not ready")
    mark = agent.mark()
    status, said = command(node, "drain", "--off")
    assert status == 0 and "ready: true" in said, said
    wait_until(lambda: request(node.admin, target="/ready", host="x").status == 200, what="ready")
    agent.wait_log("connected", after=mark)
    assert request(node.proxy, host=host).status == 200


def test_shutdown_delay(new_node, real_agent, service, endpoint, host):
    node = new_node(arguments=["--shutdown-delay", f"{2 * SLOW:g}s", "--grace-period", "10s"])
    real_agent(node.upstream, "http", endpoint, service().port)
    node.send_signal(signal.SIGTERM)
    wait_until(lambda: request(node.admin, target="/ready", host="x").status == 503, what="not ready")
    assert request(node.proxy, host=host).status == 200
    assert node.wait(20) == 0


@pytest.mark.also_tls
def test_old_generations_are_cut_at_their_time(new_node, real_agent, demo, endpoint):
    """reload.drain_timeout: a stream of an old generation is ended, with the worker that carries it."""
    node = new_node(arguments=["--reload.drain-timeout", "1s"])
    real_agent(node.upstream, "tcp", endpoint, demo[1])
    client = http1.Connection(node.proxy, timeout=60)
    client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\nhello")
    client.read_until(b"\r\n\r\n")
    assert client.read_exactly(5) == b"hello"
    changed(node, "new workers")
    client.send("again")
    assert client.read_exactly(5) == b"again"
    wait_for_generations(node, 1, timeout=30)
    assert client.ends(within=10)


def test_told_to_end_in_the_middle_of_an_upgrade(new_node, real_agent, service, endpoint, host, transport):
    """At whatever moment SIGTERM comes, it is heard: by the old program or by the new one."""
    if transport == "direct":
        pytest.skip("the same for both transports")
    for step in range(12):
        node = new_node()
        node.expected_errors += ["not upgraded", "not reloaded", "cannot take over"]
        waiting = subprocess.Popen([BIN / "piko", "server", "upgrade", "--server.control-socket", node.control_socket],
                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        node.wait_log("upgrading")
        time.sleep(step * 0.006)      # another moment each time, not a wait for anything
        node.send_signal(signal.SIGTERM)
        assert node.wait(30 * SLOW) == 0, node.tail()
        waiting.wait(30 * SLOW)
