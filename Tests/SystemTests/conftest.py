"""Fixtures: a node per backend, tunnels by the Python agent, services, the real agent and forward.

Most tests share one node a backend (`node`) and keep apart by their endpoint's name (`endpoint`); what ends or starves
processes takes a node of its own (`new_node`). Each test is followed by checks: the peers saw no breach of the protocol, the
node's descriptors are back where they were, its log holds no unexpected error.
"""

import asyncio
import functools
import gc
import inspect
import itertools
import os
import random

import pytest

import abilities
import outcomes
import programs
from clusters import Clusters
from peer import agent as agents
from peer import http1
from peer.background import Background
from peer.direct import TcpStream
from peer.http1 import wait_until
from peer.secure import connect_flags
from peer.server import Server
from programs import BIN, Node, Program

pytest.register_assert_rewrite("support", "promises")

BACKENDS = abilities.backends()
TRANSPORTS = os.environ.get("PIKO_TRANSPORTS", "mux,direct").split(",")
numbers = itertools.count(1)
# The files in which the backend matters: they move bytes, ends and descriptors through the loop.
ON_BOTH_BACKENDS = {
    "test_agent", "test_agent_unix_sockets", "test_allocations", "test_backends", "test_client_swift_library", "test_confinement",
    "test_direct", "test_direct_edges", "test_direct_faults", "test_exhaustion", "test_http_client_aborts", "test_http_isolation",
    "test_http_medium_bodies", "test_large", "test_proxy_http", "test_reload", "test_reload_edges", "test_slow_peers", "test_tcp_forward",
    "test_tls_records", "test_tunnel_burst", "test_tunnel_stale_connections", "test_tunnel_stream_ends", "test_tunnel_streams",
    "test_upgrade",
}
# The files whose subject is not how streams travel. Each runs with the one transport that the seed chooses for it,
# so list no file whose fixtures skip a transport.
ON_ONE_TRANSPORT = {
    "test_access", "test_access_rate_limits", "test_access_revocation", "test_admin", "test_agent_reload",
    "test_agent_upgrade", "test_auth", "test_bench", "test_client_forward_hints", "test_cluster_membership", "test_cluster_rolling",
    "test_cluster_routing", "test_config_first_steps", "test_config_saved_files", "test_connect_proxy",
    "test_events_failure_causes", "test_everything", "test_http_grpc", "test_http_h2", "test_http_host_header", "test_http_max_forwards",
    "test_orphans", "test_owners_usage", "test_routing_load_balancing", "test_security_rows", "test_service_manager", "test_status",
    "test_tenants", "test_tls", "test_tls_entrance", "test_tunnel_congestion_control", "test_udp_ports", "test_upgrade_tls",
    "test_http_devices", "test_routing_postgres_owners",
}


@functools.cache
def chooses_transport(function):
    """Whether the test looks at its transport, so that it may skip one or assert something else."""
    return "transport" in inspect.getsource(function)


def everyday_variant(item):
    """The parameters of the variant that stands for this test in the everyday run. script/soak runs all variants."""
    values = dict(parameters(item))
    name = item.path.stem
    if name == "test_http_isolation":
        return values
    is_repeat = values.get("security") == "tls" and item.get_closest_marker("also_tls")
    if values.get("backend") == "epoll" and "io_uring" in BACKENDS and "PIKO_BACKENDS" not in os.environ:
        if name not in ON_BOTH_BACKENDS or is_repeat or values.get("transport") == "mux":
            values["backend"] = "io_uring"
    # `direct` has a session beside its data connections, so it covers most of `mux`.
    if is_repeat and values.get("transport") == "mux" and "PIKO_TRANSPORTS" not in os.environ and values == parameters(item):
        values["transport"] = "direct"
    # These tests are long, and a node with TLS runs all that a plain one runs.
    if name == "test_cluster_rolling":
        values["security"] = "tls"
    if name in ON_ONE_TRANSPORT and "transport" in values and "PIKO_TRANSPORTS" not in os.environ and not chooses_transport(item.function):
        values["transport"] = "direct" if is_repeat else random.Random(f"{programs.SEED} {name}").choice(TRANSPORTS)
    return values


def parameters(item):
    values = item.callspec.params if hasattr(item, "callspec") else {}
    return {name: values[name] for name in ("backend", "transport", "security") if name in values}


def pytest_collection_modifyitems(config, items):
    chosen = items
    if not programs.SOAK:
        # A variant is left out only if the one that stands for it exists.
        variants = {(item.function, *parameters(item).values()) for item in items}
        chosen = [item for item in items if "soak" not in item.keywords
                  and ((other := everyday_variant(item)) == parameters(item) or (item.function, *other.values()) not in variants)]
    if part := os.environ.get("PIKO_PART"):      # "2/5": every fifth test, from the second on
        number, count = map(int, part.split("/"))
        chosen = chosen[number - 1::count]
    config.hook.pytest_deselected(items=list(set(items) - set(chosen)))
    items[:] = chosen


def pytest_configure(config):
    config.addinivalue_line("markers", "needs(ability): see abilities.py")
    if not config.pluginmanager.is_registered(outcomes):
        config.pluginmanager.register(outcomes)
    # Each receive allocates 256 KiB. By default, glibc would map and unmap that memory every time.
    trim_threshold, mmap_threshold = -1, -3
    programs.LIBC.mallopt(trim_threshold, 64 << 20)
    programs.LIBC.mallopt(mmap_threshold, 16 << 20)


@pytest.hookimpl(hookwrapper=True)
def pytest_collection():
    """Spares the garbage collector the thousands of collected tests, which live to the end anyway."""
    gc.disable()
    yield
    gc.freeze()
    gc.enable()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown(item):
    """Deletes a test's copies of the programs before the kernel writes them to disk. They add up to gigabytes."""
    yield
    if folder := item.funcargs.get("tmp_path"):
        for name in ("piko", "piko-agent", "piko-supervisor", "piko-worker"):
            for copy in folder.glob(f"*/{name}"):
                if copy.is_file() and not copy.parent.is_symlink() and not copy.samefile(BIN / name):
                    copy.unlink()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    report = (yield).get_result()
    if report.failed:
        for program in list(Program.living):
            report.sections.append((f"log of {program.name}", program.tail(int(os.environ.get("PIKO_LOG_TAIL", 30)))))


@pytest.fixture(scope="session")
def peers():
    background = Background()
    yield background
    background.stop()


@pytest.fixture(scope="session", params=BACKENDS)
def backend(request):
    return request.param


@pytest.fixture(scope="session")
def shared_node(backend):
    node = Node(backend, workers=2, arguments=["--log.level", "debug"])
    yield node
    assert node.stop() == 0
    node.check_log()


@pytest.fixture
def node(shared_node):
    """The shared node, whose descriptors must be back where they were after the test (and after the test's own peers:
    this fixture is set up before and torn down after them)."""
    before = shared_node.descriptor_counts()
    mark = shared_node.mark()
    yield shared_node
    assert shared_node.process.poll() is None, shared_node.tail()
    shared_node.assert_descriptors_return_to(before)
    for line in shared_node.logged(after=mark):
        assert line["level"] != "error" or "request" in line["msg"], f"the node logged an error: {line}"


def pytest_generate_tests(metafunc):
    if metafunc.definition.get_closest_marker("also_tls"):
        metafunc.parametrize("security", ["plain", "tls"])


@pytest.fixture
def security():
    """With "tls", new nodes have TLS and four workers, as in production. The mark `also_tls` runs a test both ways."""
    return "plain"


@pytest.fixture
def new_node(backend, security):
    """A factory of nodes that belong to the test."""
    nodes = []

    def make(**options):
        options.setdefault("backend", backend)
        if security == "tls":
            options.update(tls=True, workers=4)
        node = Node(**options)
        nodes.append(node)
        return node
    yield make
    for node in nodes:
        if node.process.poll() is None:
            assert node.stop() == 0, node.tail()
        else:
            node._finish()
        node.check_log()


@pytest.fixture
def clusters(new_node):
    """A factory of clusters and of single nodes that join them."""
    return Clusters(new_node)


@pytest.fixture
def endpoint():
    return f"e{next(numbers)}-{os.getpid()}"


@pytest.fixture
def host(endpoint):
    return f"{endpoint}.example.com"


@pytest.fixture(params=TRANSPORTS)
def transport(request):
    """How streams travel. What uses a tunnel or one of our agents runs once for each."""
    return request.param


@pytest.fixture
def tunnel(peers, endpoint, transport):
    """A factory: the Python agent on a node, for the test's endpoint unless another is named."""
    open_agents = []

    def make(node, handler=None, name=None, judged=True, **options):
        if transport == "direct" and options:
            pytest.skip("about the session only")
        options["transport"] = transport
        handler = handler if handler is not None else agents.Recorder()
        agent = peers.call(agents.Agent.connect(node.upstream, name or endpoint, handler, **options))
        open_agents.append((agent, judged))
        return agent
    yield make
    for agent, judged in open_agents:
        peers.call(agent.close())
        if judged:
            assert agent.violations == [], agent.violations
            assert agent.failures == [], agent.failures
            assert getattr(agent.handler, "bad", []) == []


@pytest.fixture
def original(peers):
    """A factory: an agent that reconnects as those of the original Piko do. It must never give up."""
    started = []

    def start(node, endpoint):
        started.append(peers.call(agents.PublicAgent(node.upstream, endpoint, agents.demo).start()))
        wait_until(lambda: started[-1].sessions, 10 * programs.SLOW, "the original agent's session")
        return started[-1]
    yield start
    for agent in started:
        peers.call(agent.stop())
        assert agent.reason is None


class Service:
    """A TCP service on loopback whose connections are given to a handler."""

    def __init__(self, handler, port=0):
        self.handler, self.port = handler, port
        self.connections = 0
        self.open = set()
        self.failures = []

    async def start(self):
        self.server = await asyncio.start_server(self._serve, "127.0.0.1", self.port, limit=1 << 20)
        self.address = self.server.sockets[0].getsockname()
        self.port = self.address[1]
        return self

    async def _serve(self, reader, writer):
        self.connections += 1
        self.open.add(writer)
        try:
            await self.handler(TcpStream(reader, writer))
        except (EOFError, OSError):      # ENOTCONN too: FIN on a connection that was reset
            pass
        except Exception as error:
            self.failures.append(error)
        finally:
            self.open.discard(writer)
            writer.close()

    async def stop(self):
        self.server.close()
        for writer in list(self.open):
            writer.transport.abort()


@pytest.fixture
def service(peers):
    services = []

    def make(handler=None, port=0):
        service = peers.call(Service(handler if handler is not None else agents.Recorder(), port).start())
        services.append(service)
        return service
    yield make
    for service in services:
        peers.call(service.stop())
        assert service.failures == [], service.failures


@pytest.fixture
def python_server(peers):
    servers = []

    def make(upstream_port=0, proxy_port=0, **options):
        async def start():
            return await Server(**options).start(upstream_port, proxy_port)
        server = peers.call(start())
        servers.append(server)
        return server
    yield make
    for server in servers:
        peers.call(server.stop())
        assert server.violations == [], server.violations


@pytest.fixture
def program():
    """A factory of any other of our programs; ended with SIGTERM after the test, when it must exit with 0."""
    started = []

    def make(*arguments, **options):
        one = Program([BIN / "piko", *arguments], name=f"piko {arguments[0]}", **options)
        started.append(one)
        return one
    yield make
    for one in reversed(started):
        if one.process.poll() is None:
            assert one.stop() == 0, one.tail()
        else:
            one._finish()


@pytest.fixture
def real_agent(program, backend, transport):
    """A factory: `piko agent http|tcp ENDPOINT ADDR` connected to a node (or to the Python server)."""
    def make(upstream, kind, endpoint, address, *arguments, wait=True, **options):
        server = ["--connect.url", upstream] if isinstance(upstream, str) else connect_flags(upstream)
        # With auto, a test's few small requests would all use the session. Other servers may need auto's fallback to mux.
        is_node = any(getattr(living, "upstream", None) == upstream for living in list(Program.living))
        choice = "mux" if transport == "mux" else "direct" if kind == "http" and is_node else "auto"
        one = program("agent", kind, endpoint, address, *server, "--io-backend", backend,
                      "--connect.transport", choice, *arguments, **options)
        if wait:
            one.wait_log("connected", **{"endpoint-id": endpoint})
        return one
    return make


@pytest.fixture
def real_forward(program, backend, transport):
    """A factory: `piko forward tcp 127.0.0.1:0 ENDPOINT`; its `address` is read from the log."""
    def make(proxy, endpoint, *arguments, **options):
        one = program("forward", "tcp", "127.0.0.1:0", endpoint, *connect_flags(proxy),
                      "--io-backend", backend, "--connect.transport", "auto" if transport == "direct" else "mux",
                      *arguments, **options)
        one.address = programs.address_of(one.wait_log("listening")["addr"])
        return one
    return make


def connection(node, **options):
    return http1.Connection(node.proxy, **options)
