"""While it serves, the supervisor's loop waits for no file. So a slow or hung disk delays only the changes that need it."""
# ruff: noqa: F811

import contextlib
import json
import re
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import load_pem_private_key

import abilities
import programs
from agent_life import Notifications
from clusters import status
from peer.http1 import Connection, wait_until
from programs import SLOW
from support import acme
from support.acme import setup  # noqa: F401
from support.acme_ca import pem
from support.api import Api, new_key
from support.domain import piko, succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401

KEY = "the key of a tenant, which is long enough"
SHOP = "shop.example.test"


class Disk:
    """Switches the faults of tools/slow_disk.c."""

    def __init__(self, folder):
        self.folder = folder

    @contextlib.contextmanager
    def fault(self, name, target):
        (self.folder / name).symlink_to(target)
        try:
            yield
        finally:
            (self.folder / name).unlink()

    def hung(self, path):
        return self.fault("hung", path)

    def slow(self):
        return self.fault("slow", "on")


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """The disk of the programs that the test starts. Commands don't notice its faults."""
    library = tmp_path / "slow_disk.so"
    subprocess.run(["clang", "-shared", "-fPIC", "-o", library, Path(__file__).parent / "tools/slow_disk.c"], check=True)
    for name, value in {"LD_PRELOAD": library, "PIKO_TEST_HUNG": tmp_path / "hung", "PIKO_TEST_SLOW": tmp_path / "slow"}.items():
        monkeypatch.setitem(programs.ENVIRONMENT, name, str(value))
    return Disk(tmp_path)


@pytest.fixture
def share(program, service):
    port = service().port

    def start(node, invite, endpoint, *flags):
        agent = program("agent", "http", endpoint, port, *node.agent_flags(invite), "--access-log.disable", *flags)
        agent.expected_errors.append(".")
        agent.wait_log("^connected", 60)
        return agent

    return start


@pytest.fixture
def tenants(tmp_path):
    (tmp_path / "tenants").mkdir()
    add_tenant(tmp_path / "tenants", "acme")
    return tmp_path / "tenants"


def add_tenant(folder, name):
    (folder / f"{name}.key").write_text(KEY + name)
    settings = {"auth": {"hmac_secret_key_file": str(folder / f"{name}.key")}, "public": True, "domains": [f"{name}.test"]}
    (folder / "draft").write_text(json.dumps(settings))
    (folder / "draft").rename(folder / f"{name}.yaml")


def admin(node):
    return Api(node.admin, new_key(node.control[1]), host=node.host)


def hung_paths(node):
    texts = [row["text"] for row in status(node, "problems")["problems"] if row["problem"] == "state_dir"]
    return [text.split()[0] for text in texts if "does not respond, so" in text]


def wait_for_problem(node, path):
    wait_until(lambda: str(path) in hung_paths(node), DEADLINE, lambda: hung_paths(node), 0.3)


def renew_certificate(cluster):
    key = load_pem_private_key((cluster.folder / "key").read_bytes(), None)
    (cluster.folder / "draft").write_bytes(pem(cluster.ca.sign(f"*.{DOMAIN}", key.public_key())))
    (cluster.folder / "draft").rename(cluster.folder / "wildcard")


def revoke_in_file(node, name):
    (node.state / "draft").write_text(f"- jti: {name}\n")
    (node.state / "draft").rename(node.state / "revoked.yaml")


def is_permitted(call, state):
    """Whether a line of strace has no paths but the kernel's, a program's to start, and that of the records for an append."""
    name = call.partition("(")[0]
    # tools/slow_disk.c reads its switch.
    if name == "getcwd" or call.startswith(f'readlink("{state}/hung"'):
        return True
    # The first pattern finds arguments, and the second one the files behind descriptors.
    paths = re.findall(r'"([^"]+)"', call) + re.findall(r"\d<(/[^>]*)>", call)
    for path in paths:
        is_kernel = path.startswith(("/proc/", "/sys/", "/memfd:", "/dev/null"))
        is_program = any(str(folder / "piko").startswith(path) for folder in (programs.BIN, programs.BIN.resolve()))
        is_append = path == f"{state}/records" and name in ("pwrite64", "fstat", "stat", "newfstatat")
        if not (is_kernel or is_program or is_append):
            return False
    return True


@contextlib.contextmanager
def without_file_calls(pid, state, trace):
    """Traces the main thread. With -s 0, the only strings that strace prints are paths."""
    with subprocess.Popen(
        ["strace", "-y", "-s", "0", "-o", trace, "-e", "trace=%file,%desc", "-p", str(pid)], stderr=subprocess.PIPE, text=True
    ) as tracer:
        try:
            if "attached" not in tracer.stderr.readline():
                pytest.skip("strace can't attach")
            yield
        finally:
            tracer.terminate()
    calls = [call for call in trace.read_text().splitlines() if not call.startswith("memfd_create")]
    forbidden = [call for call in calls if not is_permitted(call, state)]
    assert calls and not forbidden, "\n".join(forbidden[:40])


@abilities.INSPECTION.needed
@abilities.PROGRAMS["strace"].needed
@pytest.mark.parametrize("certificates", ["automatic", "files"])
def test_the_loop_of_no_node_calls_a_file(joined, share, tmp_path, certificates):
    cluster = joined(1, acme=certificates == "automatic")
    first = cluster.nodes[0]
    if certificates == "automatic":
        first.server.wait_log("certificate issued", name=DOMAIN)
    second = cluster.join()
    api = admin(second)
    with contextlib.ExitStack() as stack:
        for node in cluster.nodes:
            stack.enter_context(without_file_calls(node.server.pid, node.state, tmp_path / node.host))
        # Every poll runs at least once in this time.
        polled = time.monotonic() + 6
        share(first, first.invite("ada", "--host", SHOP), "ada", "--host", SHOP)
        share(second, json.loads(api.send("POST", "users/bob/invites", {}).body)["token"], "bob")
        for name in ("lost", "stolen"):
            assert api.send("POST", "revocations", {"jti": name, "tenant": "*"}).status < 300
        assert api.send("PUT", "tenants/globex", {}).status == 201
        for node in cluster.nodes:
            (node.state / "clients.key").write_text(KEY + "rotated")
        if certificates == "files":
            renew_certificate(cluster)
            first.server.wait_log("certificates read again")
        for node in cluster.nodes:
            node.wait_status("ada")
            node.wait_status("bob")
            node.server.wait_log("tenants updated")
            node.server.wait_log("the keys for tokens have changed")
            if certificates == "automatic":
                wait_until(lambda node=node: list(node.state.glob(f"acme/ca/*/certificates/{SHOP}.pem")), DEADLINE, every=0.1)
            assert node.ask_admin("/metrics").status == 200 and not hung_paths(node)
        succeeds("server", "release", "--host", SHOP, *first.control)
        first.revoke("bob")
        succeeds("server", "drain", *second.control)
        wait_until(lambda: time.monotonic() > polled, DEADLINE, every=0.2)


@abilities.INSPECTION.needed
@abilities.PROGRAMS["strace"].needed
def test_a_shared_storage_that_hangs_delays_only_orders(disk, setup, tmp_path):
    node = setup.node(setup.config())
    setup.agent(node, "old")
    acme.issued(node, f"old.{acme.DOMAIN}")
    with without_file_calls(node.pid, tmp_path, tmp_path / "trace"):
        with disk.hung(setup.storage):
            setup.agent(node, "new")
            wait_until(lambda: any(path.startswith(str(setup.storage)) for path in hung_paths(node)), DEADLINE, node.tail, 0.3)
            assert setup.get(node, f"old.{acme.DOMAIN}").body == b"old"
        acme.issued(node, f"new.{acme.DOMAIN}")
        assert list(setup.storage.glob(f"ca/*/certificates/new.{acme.DOMAIN}.pem"))


@pytest.mark.parametrize("seconds", [0, pytest.param(40, marks=pytest.mark.soak)])
@pytest.mark.parametrize("hung", ["state", "certificate"])
def test_a_hung_path_holds_up_nothing_else(disk, joined, share, tmp_path, monkeypatch, hung, seconds):
    manager = Notifications(tmp_path / "notify")
    with monkeypatch.context() as patch:
        patch.setitem(programs.ENVIRONMENT, "NOTIFY_SOCKET", manager.name)
        patch.setitem(programs.ENVIRONMENT, "WATCHDOG_USEC", "1000000")
        cluster = joined(1, workers=2)
    node = cluster.nodes[0]
    ada = node.invite("ada", "--host", SHOP)
    agent = share(node, ada, "ada", "--host", SHOP)
    # The new revocation may be imported while other looks at the folder are still returning.
    node.server.expected_errors += ["cannot store records"] * (hung == "state")
    path = {"state": node.state, "certificate": cluster.folder / "wildcard"}[hung]
    effects = {"state": "the list of revoked tokens has changed", "certificate": "certificates read again"}
    with contextlib.closing(manager), disk.hung(path):
        end = time.monotonic() + seconds
        wait_for_problem(node, path)
        revoke_in_file(node, "stolen")
        renew_certificate(cluster)
        for name in effects.keys() - {hung}:
            node.server.wait_log(effects[name])
        assert agent.stop() == 0
        share(node, ada, "ada", "--host", SHOP)
        while True:
            manager.wait(WATCHDOG="1", after=len(manager.heard))
            assert node.get("ada").status == 200 and node.ask_admin("/ready").status == 200
            if time.monotonic() > end:
                break
        assert not node.server.logged(effects[hung])
    node.server.wait_log(effects[hung])
    wait_until(lambda: not hung_paths(node), DEADLINE, every=0.1)


def test_a_hung_state_folder_refuses_changes_but_revokes(disk, joined, share):
    cluster = joined(1)
    node = cluster.nodes[0]
    node.server.expected_errors.append("cannot store records")
    api = admin(node)
    share(node, node.invite("ada"), "ada")
    share(node, node.invite("bob"), "bob")
    with disk.hung(node.state):
        wait_for_problem(node, node.state)
        refused = api.send("POST", "users/eve/invites", {})
        assert refused.status >= 400 and f"{node.state} does not respond" in refused.body.decode()
        assert f"{node.state} does not respond" in api.send("DELETE", "users/bob").body.decode()
        wait_until(lambda: node.get("bob").status != 200, DEADLINE, every=0.1)
        assert node.get("ada").status == 200
    wait_until(lambda: api.send("POST", "users/zoe/invites", {}).status == 201, DEADLINE, every=0.3)
    restart_after_crash(cluster)
    assert api.names("users") == ["ada", "zoe"]


def restart_after_crash(cluster):
    node = cluster.nodes[0]
    node.server.kill()
    node.start(*cluster.first_words, "--cluster.gossip.bind-addr", "127.0.0.1:0")


def test_changes_on_a_slow_disk_are_durable_and_keep_their_order(disk, joined, share):
    cluster = joined(1)
    node = cluster.nodes[0]
    api = admin(node)
    ada = node.invite("ada", "--host", SHOP, "--host", f"old.{SHOP}")
    share(node, ada, "ada-old", "--host", f"old.{SHOP}").stop()
    with disk.slow(), ThreadPoolExecutor() as pool:
        claim = pool.submit(share, node, ada, "ada", "--host", SHOP)
        changes = []
        for note in ("first", "second", "last"):
            changes.append(pool.submit(api, "PATCH", "users/ada", {"note": note}))
            wait_until(lambda note=note: api("GET", "users/ada").get("note") == note, DEADLINE)
        for change in [claim, *changes]:
            change.result()
        assert node.get("ada").status == 200
        claim.result().stop()
        started = time.monotonic()
        succeeds("server", "release", "--host", f"old.{SHOP}", *node.control)
        assert time.monotonic() - started > 2, "the answer came before the file and its folder were synced"
        node.server.process.kill()
    restart_after_crash(cluster)
    assert api("GET", "users/ada")["note"] == "last"
    assert [row["name"] for row in node.status("routes")] == [SHOP]


@pytest.mark.parametrize("step", ["backup", "upgrade"])
def test_a_step_right_after_a_change_on_a_slow_disk_keeps_it(disk, joined, share, tmp_path, step):
    node = joined(1, "--cluster.gossip.bind-addr", "127.0.0.1:0").nodes[0]
    api = admin(node)
    ada = node.invite("ada", "--host", SHOP)
    with disk.slow():
        share(node, ada, "ada", "--host", SHOP).stop()
        api("POST", "revocations", {"jti": "stolen", "tenant": "*"})
        done = piko("server", step, *[tmp_path / "backup"] * (step == "backup"), *node.control)
        assert done.returncode == 0, done.stderr
    if step == "backup":
        node.server.kill()
        shutil.rmtree(node.state)
        node.start("restore", tmp_path / "backup", *node.flags)
    assert "stolen" in json.dumps(api("GET", "revocations"))
    wait_until(lambda: [row["name"] for row in node.status("routes")] == [SHOP], DEADLINE)


def test_a_hung_folder_of_tenants_holds_up_nothing_else(disk, new_node, tenants):
    node = new_node(workers=1, arguments=["--upstream.tenants-dir", tenants])
    with disk.hung(tenants):
        add_tenant(tenants, "globex")
        wait_until(lambda: str(tenants) in hung_paths(node), DEADLINE, every=0.1)
        assert not node.logged("tenants updated")
    node.wait_log("tenants updated")


@pytest.mark.soak
def test_changed_files_take_effect_in_time_on_a_slow_disk(disk, joined):
    cluster = joined(1)
    node = cluster.nodes[0]
    with disk.slow():
        for change, effect, seconds in [
            (lambda: revoke_in_file(node, "stolen"), "the list of revoked tokens has changed", 1),
            (lambda: (node.state / "clients.key").write_text(KEY + "rotated"), "the keys for tokens have changed", 2),
            (lambda: renew_certificate(cluster), "certificates read again", 5),
        ]:
            change()
            started = time.monotonic()
            node.server.wait_log(effect)
            assert time.monotonic() - started < seconds + SLOW, effect


def test_a_hung_sync_of_the_records_is_named(disk, joined):
    (node,) = joined(1).nodes
    node.server.expected_errors.append("cannot store records")
    with ThreadPoolExecutor() as pool, disk.hung("syncs"):
        pool.submit(piko, "rules", "add", "web", "--require-token", *node.control)
        wait_for_problem(node, node.state / "records")
        assert node.get("other").status == 502
    wait_until(lambda: not hung_paths(node), DEADLINE, lambda: hung_paths(node), 0.3)
    assert node.get("web").status == 401


def test_a_second_change_stays_away_from_a_stalled_disk(disk, joined, share, monkeypatch):
    """Such a disk still answers looks at the folder from memory."""
    cluster = joined(1)
    node = cluster.nodes[0]
    with monkeypatch.context() as patch:
        patch.delitem(programs.ENVIRONMENT, "LD_PRELOAD")
        other = cluster.join()
    node.server.expected_errors.append("cannot store records")
    api = admin(node)
    share(node, node.invite("bob"), "bob")
    with ThreadPoolExecutor() as pool:
        # The first append must get through, also if another file's sync is waiting already.
        with disk.hung("syncs"):
            first = pool.submit(api.send, "POST", "users/carol/invites", {})
            wait_for_problem(node, node.state / "records")
            (disk.folder / "next").symlink_to("journal")
            (disk.folder / "next").rename(disk.folder / "hung")
            assert f"{node.state} does not respond" in api.send("POST", "users/dave/invites", {}).body.decode()
            assert f"{node.state} does not respond" in piko("users", "revoke", "bob", *other.control).stderr
            wait_until(lambda: node.get("bob").status != 200, DEADLINE, every=0.1)
            assert node.ask_admin("/ready").status == 200 and not first.done()
        assert first.result().status == 201
    wait_until(lambda: api.send("POST", "users/zoe/invites", {}).status == 201, DEADLINE, every=0.3)
    assert other.server.stop() == 0
    node.server.kill()
    node.start(*cluster.first_words)
    assert api.names("users") == ["carol", "zoe"]


@pytest.mark.parametrize("step", ["reload", "upgrade", "stop"])
def test_a_node_serves_while_it_writes_shared_settings(disk, joined, step):
    first, second = joined(2).nodes
    shared = second.state / "shared.yaml"
    with ThreadPoolExecutor() as pool:
        with disk.hung(f"{shared}.new"):
            applying = pool.submit(first.apply, {"proxy": {"timeout": "47s"}})
            wait_for_problem(second, f"{shared},")
            waiting = pool.submit(second.server.stop, timeout=DEADLINE) if step == "stop" else pool.submit(second.run, step)
            if step != "stop":
                assert second.get("other").status == 502
            assert not wait([waiting], timeout=1).done
        applying.result()
        if step == "stop":
            assert waiting.result() == 0
            second.start()
        else:
            assert waiting.result().returncode == 0, waiting.result().stderr
    assert "47s" in shared.read_text() and not list(second.state.glob("shared.yaml.*"))
    assert "shared settings" not in json.dumps(second.status("problems"))


@pytest.mark.parametrize("limit", [None, "max-connections-per-ip", "max-connection-rate"])
def test_a_node_accepts_connections_while_an_upgrade_loads_its_records(disk, joined, share, limit):
    """A limited port waits, because its gate would still count the connections that have ended meanwhile."""
    node = joined(1, *[f"--admin.limits.{limit}=500"] * bool(limit)).nodes[0]
    share(node, node.invite("ada"), "ada")
    assert node.get("ada").status == 200

    def is_next_program():
        return b"PIKO_TAKE_OVER=upgrade" in Path(f"/proc/{node.server.pid}/environ").read_bytes()

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        # Only the next program waits for the lock. Its next file is that of the records.
        with disk.hung(node.state / "server.lock"):
            upgrading = pool.submit(node.run, "upgrade")
            wait_until(is_next_program, DEADLINE, node.server.tail)
            client = stack.enter_context(Connection(node.admin, timeout=DEADLINE))
            answer = pool.submit(client.request, target="/health", host=node.host)
            (disk.folder / "draft").symlink_to(node.state / "records")
            (disk.folder / "draft").rename(disk.folder / "hung")
            assert bool(wait([answer], timeout=1 if limit else DEADLINE).done) == (limit is None)
            assert not upgrading.done()
        assert answer.result().status == 200
        assert upgrading.result().returncode == 0, upgrading.result().stderr
    assert node.get("ada").status == 200


def test_a_reload_leaves_a_dead_mount_behind(disk, joined, tmp_path):
    def settings(folder):
        tls = {"cert": str(folder / "wildcard"), "key": str(folder / "key")}
        return {
            "server": {"revoked_tokens_file": str(folder / "revoked")},
            "admin": {"tls": tls, "auth": {"hmac_secret_key_file": str(folder / "admin.key")}},
        }

    def use(folder):
        cluster.config.write_text(json.dumps(settings(folder)))
        succeeds("server", "reload", *node.control)

    cluster = joined(1)
    (node,) = cluster.nodes
    mount, local = tmp_path / "mount", tmp_path / "local"
    for folder in mount, local:
        folder.mkdir()
        (folder / "revoked").write_text("- jti: first\n")
        (folder / "admin.key").write_text(KEY)
        for name in "wildcard", "key":
            shutil.copy(cluster.folder / name, folder)

    def hung():
        return succeeds("server", "status", "problems", *node.control)

    use(mount)
    with disk.hung(mount):
        names = ["revoked", "admin.key", "wildcard"]
        wait_until(lambda: (said := hung()) and all(str(mount / name) in said for name in names), DEADLINE, hung, 0.5)
        use(local)
        mark = node.server.mark()
        (local / "revoked").write_text("- jti: stolen\n")
        (local / "admin.key").write_text(KEY + "rotated")
        renew_certificate(cluster)
        shutil.move(shutil.copy(cluster.folder / "wildcard", local / "draft"), local / "wildcard")
        for effect in "revoked tokens has changed", "keys for tokens have changed", "certificates read again":
            node.server.wait_log(effect, after=mark)
        wait_until(lambda: b"stolen" in (node.state / "records").read_bytes(), DEADLINE, node.server.tail, 0.1)
        wait_until(lambda: str(mount) not in hung(), DEADLINE, hung, 0.5)


@abilities.INSPECTION.needed
@abilities.PROGRAMS["strace"].needed
def test_an_apply_on_a_slow_disk_succeeds_and_syncs_nothing_on_another_nodes_loop(disk, joined, tmp_path):
    first, second = joined(2).nodes
    (tmp_path / "fleet.key").write_text(succeeds("token", "key"))
    wiki = {"match": "wiki", "access": {"allow": ["192.0.2.0/24"]}}
    settings = {"fleet": {"key_file": [str(tmp_path / "fleet.key")]}, "endpoints": [wiki]}
    words = ["strace", "-y", "-o", tmp_path / "trace", "-e", "trace=fsync,fdatasync", "-p", str(second.server.pid)]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            if "attached" not in tracer.stderr.readline():
                pytest.skip("strace can't attach")
            with disk.slow():
                done = first.apply(settings)
        finally:
            tracer.terminate()
    assert done.returncode == 0, done
    assert second.get("wiki").status == 403 and "sync(" not in (tmp_path / "trace").read_text()
