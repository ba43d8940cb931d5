"""What is stored survives crashes, late volumes and other versions. What is lost is reported."""

import contextlib
import json
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import abilities
import programs
from clusters import status
from peer.http1 import request, wait_until
from programs import BIN, SLOW, metric
from support.claims import KEY, SHOP, claims, served, setup  # noqa: F401
from support.domain import new_site  # noqa: F401
from support.fleets import fleet, piko, web  # noqa: F401
from support.releases import PREVIOUS, built
from support.reload import changed, command, configure

# ruff: noqa: F811
pytestmark = [pytest.mark.usefixtures("backend", "transport"), pytest.mark.parametrize("backend, transport", [("auto", "direct")])]

DEADLINE = 20 * SLOW


class Server:
    """A node with one tenant, and every kind of state file."""

    def __init__(self, new_node, setup):
        self.new_node, self.setup, self.folder = new_node, setup, setup.folder
        self.state = self.folder / "state"
        self.state.mkdir()
        (self.folder / "tenants").mkdir()
        tenant = {"auth": {"hmac_secret_key": KEY}, "public": True, "domains": ["acme.test"], "claims": {"hosts": ["*.customer.test"]}}
        (self.folder / "tenants" / "acme.yaml").write_text(json.dumps(tenant))
        (self.folder / "revoked").write_text("- jti: one\n- jti: two\n")

    def config(self):
        return json.dumps({"server": {"state_dir": str(self.state), "revoked_tokens_file": str(self.folder / "revoked")},
                           "upstream": {"tenants_dir": str(self.folder / "tenants")}})

    def start(self):
        self.node = self.new_node(config=self.config())
        return self.node

    def claim(self, name):
        return self.setup.offer(self.node, name, f"host={name}.customer.test", tenant="acme")

    def use(self, name, requests):
        """Claims a host, sends requests to it, and leaves."""
        before = self.held()[1]
        assert self.claim(name) == "accepted"
        assert [served(self.node.proxy, f"{name}.customer.test") for _ in range(requests)] == ["acme"] * requests
        self.setup.disconnect()
        wait_until(lambda: self.held()[1] == before + requests, DEADLINE, self.held)

    def held(self):
        """The names that have a claim, and the tenant's requests."""
        requests = metric(self.node, "piko_tenant_requests_total", tenant="acme", **{"class": "2xx"})
        return sorted(host.split(".")[0] for host in claims(self.node)), requests or 0

    def restart(self):
        assert self.node.stop() == 0
        return self.start()


@pytest.fixture
def server(new_node, setup):
    return Server(new_node, setup)


def problems(node, kind):
    return [row["text"] for row in status(node, "problems")["problems"] if row["problem"] == kind]


@pytest.fixture(params=[None, "/dev/shm"], ids=["disk", "memory"])
def volumes(request):
    """A folder for state folders. In memory, a write ends before the node's next timer."""
    with tempfile.TemporaryDirectory(dir=request.param) as folder:
        yield Path(folder)


def test_a_volume_that_comes_late_is_merged(volumes, server):
    server.state = volumes / "state"
    server.state.mkdir()
    server.start()
    server.use("old", 3)
    assert server.node.stop() == 0
    server.state.rename(volumes / "volume")
    server.state.mkdir()
    server.start()
    server.use("early", 2)
    server.state.rename(volumes / "hidden")
    (volumes / "volume").rename(server.state)
    assert server.setup.offer(server.node, "thief", "host=old.customer.test", tenant="acme").startswith("409")
    server.restart()
    assert server.held() == (["early", "old"], 5) and not list(server.state.glob("*.lost-*"))


def test_a_volume_that_is_late_again_keeps_its_totals(server):
    server.start()
    server.use("web", 1)
    assert server.node.stop() == 0
    below_the_mount = shutil.copytree(server.state, server.folder / "below")
    server.start()
    server.use("web", 4)
    assert server.node.stop() == 0
    server.state.rename(server.folder / "volume")
    below_the_mount.rename(server.state)
    server.start()
    server.use("web", 2)
    server.state.rename(below_the_mount)
    (server.folder / "volume").rename(server.state)
    server.restart()
    assert server.held() == (["web"], 7) and not list(server.state.glob("*.lost-*"))


def test_a_new_state_dir_gets_every_file(server):
    server.start()
    server.use("web", 2)
    server.restart()
    names = {file.name for file in server.state.iterdir()} - {"leases.new", "usage.json.new"}
    server.state = server.folder / "other"
    server.state.mkdir()
    configure(server.node, server.config())
    changed(server.node, "reload")
    server.restart()
    assert {file.name for file in server.state.iterdir()} >= names and server.held() == (["web"], 2)


@pytest.mark.parametrize("damage", ["empty", "zeroed", "a line less"])
def test_damage_is_reported_until_the_operator_has_seen_it(server, damage):
    server.start()
    server.use("one", 1)
    assert server.claim("two") == "accepted"
    wait_until(lambda: status(server.node, "devices")["devices"], DEADLINE, "a listed agent", every=0.05)
    server.setup.disconnect()
    assert server.node.stop() == 0
    damaged = {}
    # These hold nothing that could be lost.
    for name in "server.lock", "format":
        (server.state / name).unlink()
    for file in filter(Path.is_file, server.state.iterdir()):
        old = file.read_bytes()
        damaged[file.name] = {"empty": b"", "zeroed": bytes(len(old)), "a line less": b"".join(old.splitlines(keepends=True)[:-1])}[damage]
        file.write_bytes(damaged[file.name])
    assert {name.split("-")[0] for name in damaged} == {"usage.json", "leases", "tenant", "revoked", "devices"}
    node = server.start()
    node.expected_errors += [r"\.lost-", "cannot use the file of claims"]
    if damage == "zeroed":
        node.wait_log("cannot use the file of claims")
        assert server.claim("three").startswith("503") and "leases" in problems(node, "state_dir")[0]
        assert (server.state / "leases").read_bytes() == damaged.pop("leases")
    wait_until(lambda: len(problems(node, "state_lost")) == len(damaged), DEADLINE, lambda: problems(node, "state_lost"))
    for name, content in damaged.items():
        assert Path(node.wait_log("", level="error", file=str(server.state / name))["kept_as"]).read_bytes() == content
    assert server.held()[0] == (["one"] if damage == "a line less" else [])
    if damage == "empty":
        node = server.restart()
        node.expected_errors.append("stored state was lost")
        assert metric(node, "piko_problems", problem="state_lost", severity="warning") == len(damaged)
        for copy in server.state.glob("*.lost-*"):
            copy.unlink()
        assert problems(server.restart(), "state_lost") == []


def test_an_empty_record_without_tenants_is_no_loss(server):
    """Version 0.3.0 writes it when the last tenant is removed."""
    (server.folder / "tenants" / "acme.yaml").unlink()
    (server.state / "tenant-names.jsonl").touch()
    assert server.start().stop() == 0
    assert not list(server.state.glob("*.lost-*"))


def test_a_claim_and_its_release_survive_a_crash(server):
    server.start()
    assert server.claim("web") == "accepted"
    server.node.kill()
    node = server.start()
    assert server.held()[0] == ["web"]
    assert command(node, "release", "--host", "web.customer.test")[0] == 0
    node.kill()
    server.start()
    assert server.held()[0] == []


def test_nothing_is_promised_that_the_disk_refuses(server):
    node = server.start()
    node.expected_errors.append("cannot use the file of claims")
    assert server.claim("kept") == server.claim("freed") == "accepted"
    (server.state / "leases.new").mkdir()
    for _ in range(2):
        assert server.claim("web").startswith("503")
    assert "acme/web" not in json.dumps(status(node, "upstream/endpoints")) and problems(node, "state_dir")
    code, said = command(node, "release", "--host", "freed.customer.test")
    assert code == 1 and "a restart could undo it" in str(said)
    assert server.claim("kept") == "accepted"
    (server.state / "leases.new").rmdir()
    assert server.claim("web") == "accepted" and served(node.proxy, "web.customer.test") == "acme"
    assert problems(node, "state_dir") == []


@contextlib.contextmanager
def hanging_disk(node, trace):
    """Every fsync of the supervisor waits until the block ends."""
    words = ["strace", "-f", "-y", "-o", trace, "-e", "trace=fsync", "-e", "inject=fsync:delay_enter=600s", "-p", str(node.pid)]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            if "attached" not in tracer.stderr.readline():
                pytest.skip("strace can't attach")
            yield
        finally:
            tracer.kill()


@abilities.INSPECTION.needed
@abilities.PROGRAMS["strace"].needed
def test_a_hanging_disk_delays_only_new_claims(server, tmp_path):
    node = server.start()
    assert server.claim("web") == "accepted"
    with ThreadPoolExecutor() as pool:
        with hanging_disk(node, tmp_path / "trace"):
            answer = pool.submit(server.claim, "late")
            wait_until(lambda: "leases.new" in (tmp_path / "trace").read_text(), DEADLINE, "the sync")
            assert served(node.proxy, "web.customer.test") == "acme" and server.claim("web") == "accepted"
            assert not answer.done() and "late" not in (server.state / "leases").read_text()
        assert answer.result() == "accepted" and "late" in (server.state / "leases").read_text()


def test_devices_and_forgetting_survive_a_crash(fleet, web):
    (node,) = fleet.start()
    agents = [fleet.device(name, web) for name in "abcd"]
    fleet.wait_reported(4)
    assert [agent.stop() for agent in agents] == [0] * 4

    def are_stored():
        stored = "".join(file.read_text() for file in (fleet.folder / "node0").glob("devices-*[0-9]"))
        return [agent.device in stored for agent in agents]
    wait_until(lambda: any(are_stored()) and not fleet.listed("--status", "online"), DEADLINE, every=0.1)
    wait_until(lambda: all(are_stored()), 4 * SLOW, are_stored)
    assert fleet.command("forget", agents[0].device).returncode == 0
    node.kill()
    fleet.start()
    assert set(fleet.listed()) == {agent.device for agent in agents[1:]}


@pytest.mark.parametrize("way", ["admin port", "control socket"])
def test_forgetting_says_that_it_is_not_saved(fleet, web, way):
    (node,) = fleet.start()
    node.expected_errors.append("cannot save the list of devices")
    agent = fleet.device("a", web)
    fleet.wait_reported(1)
    assert agent.stop() == 0
    wait_until(lambda: not fleet.listed("--status", "online"), DEADLINE, every=0.1)

    def files():
        return [file for file in (fleet.folder / "node0").glob("devices-*[0-9]") if agent.device in file.read_text()]
    wait_until(files, DEADLINE)
    obstacle = Path(f"{files()[0]}.new")

    def obstruct():
        with contextlib.suppress(FileExistsError):
            obstacle.mkdir()
        return obstacle.is_dir()
    wait_until(obstruct, DEADLINE, "the end of a running save")
    if way == "admin port":
        done = fleet.command("forget", agent.device)
    else:
        done = piko("fleet", "forget", agent.device, "--server.control-socket", node.control_socket)
    obstacle.rmdir()
    assert done.returncode == 1 and "may still list it" in done.stderr, done.stderr


def test_a_device_keeps_an_identity_that_comes_late(fleet, web):
    fleet.start(ttl="5s")
    assert fleet.device("volume", web).stop() == 0
    identity = {file.name: file.read_bytes() for file in (fleet.folder / "volume").iterdir()}
    (fleet.folder / "mount").touch()
    agent = fleet.device("mount/state", web)
    (fleet.folder / "mount").unlink()
    (fleet.folder / "mount").symlink_to(fleet.folder)
    state = (fleet.folder / "volume").rename(fleet.folder / "state")
    wait_until(lambda: "another key has appeared" in str(agent.logged("cannot save")), DEADLINE, agent.tail)
    assert agent.stop() == 0 and {file.name: file.read_bytes() for file in state.iterdir()} == identity
    (state / "device.key").unlink()
    assert fleet.device("state", web).logged("key is missing")


def test_a_key_that_is_made_anew_is_reported(new_site):
    site = new_site()
    site.invite("ada")
    site.stop()
    (site.state / "agents.key").unlink()
    site.start()
    site.server.expected_errors.append("stored state was lost")
    assert "agents.key was missing" in site.server.wait_log("stored state was lost")["err"]
    assert [file.name.split(".lost-")[0] for file in site.state.glob("*.lost-*")] == ["agents.key"]


def test_a_mistake_at_the_start_is_a_problem_until_it_is_fixed(new_node):
    node = new_node(config="proxy:\n  auth:\n    hmac_secret_key: ${NOT_SET_ANYWHERE}\n", arguments=["--config.expand-env"])
    node.expected_errors.append("a security setting is empty")
    assert request(node.proxy, host=SHOP).status == 401
    (text,) = problems(node, "configuration")
    assert "proxy.auth" in text and metric(node, "piko_problems", problem="configuration", severity="critical") == 1
    configure(node, "{}\n")
    changed(node, "reload")
    assert problems(node, "configuration") == []


@pytest.mark.soak
@pytest.mark.timeout(1_200)
def test_the_files_of_the_previous_release_stay_whole(server, monkeypatch):
    old = built(PREVIOUS)
    builds = [BIN, old, BIN]
    names = list("abcd")
    monkeypatch.setattr(programs, "BIN", old)
    node = server.start()
    server.use("a", 1)
    for name, folder in zip(names[1:], builds, strict=True):
        code, said = command(node, "upgrade", "--binary", folder / "piko")
        assert code == 0, said
        server.use(name, 1)
    assert node.stop() == 0
    (server.folder / "revoked").write_text("[")
    for folder in builds[-2:]:
        monkeypatch.setattr(programs, "BIN", folder)
        node = server.start()
        node.expected_errors.append("last good")
        assert server.held() == (names, len(names)) and "using the last good list" in node.wait_log("a setting is wrong")["err"]
        assert node.stop() == 0
    assert not list(server.state.glob("*.lost-*"))
