"""piko server backup and restore. script/check one-command covers the Debian service and ssh users."""
# ruff: noqa: F811

import concurrent.futures
import hashlib
import json
import shutil
import subprocess

import pytest
import yaml

import abilities
from clusters import get, seen, status
from peer.http1 import Connection, wait_until
from programs import BIN, SLOW, address_of
from support.acme import issued, setup  # noqa: F401
from support.domain import piko, succeeds
from support.joined import DOMAIN, joined  # noqa: F401
from support.load import Load
from support.ports import free_port
from support.releases import PREVIOUS, built
from support.terminal import Terminal
from support.tokens import bearer, token

KEY = "a key for tokens, which is long enough"
UPGRADE = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", "A" * 22 + "==")]
LOCAL = ["--admin.bind-addr", "127.0.0.1:0", "--server.workers", "2"]


class Machine:
    """A folder, and the server that runs from it."""

    def __init__(self, folder, program):
        self.folder, self.state, self.program = folder, folder / "state", program
        self.control = ["--server.control-socket", folder / "s"]
        self.flags = ["--server.state-dir", self.state, *self.control]
        self.state.mkdir(0o700)

    def start(self, *words, **options):
        self.server = self.program("server", *words, *self.flags, **options)
        ready = self.server.wait_log("server ready")
        self.admin, self.proxy = address_of(ready["admin_addr"]), address_of(ready["proxy_addr"])
        self.upstream = address_of(ready["upstream_addr"] or ready["proxy_addr"])
        wait_until(lambda: get(self, "/ready").status == 200, 60 * SLOW, self.server.tail, 0.05)
        return self

    def file(self, name, text):
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.folder / name).write_text(text if isinstance(text, str) else yaml.safe_dump(text))
        return str(self.folder / name)

    def invite(self, *words):
        """Returns the agent's half of the invite."""
        printed = succeeds("users", "invite", *words, *self.control).split()
        return printed[4].split("~")[0]

    def destroy(self):
        self.server.kill()
        shutil.rmtree(self.folder)


@pytest.fixture
def machine(tmp_path_factory, program):
    return lambda: Machine(tmp_path_factory.mktemp("m"), program)


def back_up(node, file):
    done = piko("server", "backup", file, *node.control)
    assert (done.returncode, done.stderr) == (0, "") and file.stat().st_mode & 0o777 == 0o600
    return file


def tunnel_status(connection, host, endpoint, credential, *headers):
    with connection:
        return connection.request(
            target=f"/piko/v1/upstream/{endpoint}", host=host, headers=[*UPGRADE, *bearer(credential), *headers]
        ).status


def admits(node, name, invite):
    return {101: True, 401: False}[tunnel_status(node.connect(DOMAIN), DOMAIN, name, invite.split("~")[0])]


def restored(cluster, file):
    node = cluster.machine()
    node.start("restore", file, "--address", node.host, *node.flags)
    return node


@pytest.mark.parametrize("storage", ["records", pytest.param("folder", marks=pytest.mark.soak)])
def test_users_devices_guards_and_certificates_survive_the_loss_of_the_machine(setup, machine, program, service, tmp_path, storage):
    old, port, web = machine(), free_port(), service().port
    setup.ca.targets["tls-alpn-01"] = [("127.0.0.1", port)]
    settings = {
        "acme": {"accept_terms": True, "directory": f"{setup.ca.url}/directory", "storage": f"{old.folder}/nfs" * (storage == "folder")},
        "proxy": {"bind_addr": f"127.0.0.1:{port}", "access_log": {"disable": True}},
        "cluster": {"node_id": "old", "gossip": {"bind_addr": "127.0.0.1:0"}},
        "fleet": {"key_file": [old.file("fleet.key", KEY)]},
    }
    old.start("--domain", DOMAIN, "--config.path", old.file("server.yaml", settings), *LOCAL)
    issued(old.server, DOMAIN)
    ada, eve = old.invite("ada", "--host", "shop.test"), old.invite("eve")
    succeeds("users", "revoke", "eve", *old.control)
    old.file("server.yaml", {**settings, "endpoints": [{"match": "ada-private", "access": {"allow": ["192.0.2.0/24"]}}]})
    succeeds("server", "reload", *old.control)
    (tmp_path / "enrol").write_text(succeeds("fleet", "key", "--key-file", old.folder / "fleet.key", "--prefix", "pump"))

    def agent(name, *flags):
        connect = [
            "--connect.url",
            f"https://127.0.0.1:{port}",
            "--connect.tls.root-cas",
            setup.ca.file,
            "--connect.tls.server-name",
            DOMAIN,
        ]
        return program("agent", "http", name, web, *connect, "--access-log.disable", *flags).wait_log("^connected")["endpoint-id"]

    agent("ada", "--connect.token", ada, "--host", "shop.test")
    agent("ada-private", "--connect.token", ada)
    device = agent("{device}", "--enrol.token-file", tmp_path / "enrol", "--state-dir", tmp_path / "device")
    hosts = [f"ada.{DOMAIN}", "shop.test", f"ada-private.{DOMAIN}", f"{device}.{DOMAIN}"]
    wait_until(lambda: len(old.server.logged("certificate issued")) == len(hosts) + 2, 60 * SLOW, old.server.tail, 0.1)

    def answers(node):
        return [(setup.get(node, host).status, setup.serial(node, host)) for host in hosts]

    class Visitors(Load):
        def connect(self, client):
            return setup.connect(old, self.host)

    before, orders = answers(old), setup.ca.ordered()
    assert [code for code, _ in before] == [200, 200, 403, 200]
    with Visitors(old.proxy, hosts[0]) as load, concurrent.futures.ThreadPoolExecutor(1) as pool:
        invites = [pool.submit(old.invite, f"user{number}") for number in range(6)]
        confirmed = invites[1].result()
        file = back_up(old, tmp_path / "piko.backup")
        load.more(20)
    old.destroy()
    assert device.encode() in file.read_bytes().partition(b"state/devices-")[2].partition(b"state/files/")[0]

    new = machine()
    for words in ["restore", file], []:
        new.start(*words)
        wait_until(lambda: answers(new) == before, 60 * SLOW, lambda: f"{answers(new)}\n{new.server.tail()}", 0.2)
        assert [
            tunnel_status(setup.connect(new, DOMAIN), DOMAIN, *user, ("x-piko-offer", "kind=tcp"))
            for user in (("user1", confirmed), ("eve", eve))
        ] == [101, 401]
        assert "old" not in seen(new) and "state_lost" not in json.dumps(status(new, "problems"))
        assert setup.ca.ordered() == orders and len(setup.ca.accounts) == 1
        new.server.kill()


def test_a_node_has_stored_its_peer_as_soon_as_that_has_joined(joined):
    cluster = joined(1)
    for _ in range(3):
        new = cluster.join(at=cluster.nodes[0])
        assert f"{new.host}:{cluster.gossip_port}".encode() in (cluster.nodes[0].state / "records").read_bytes()


def test_an_old_backup_revives_nothing_in_a_living_cluster(joined, tmp_path):
    cluster = joined(2)
    first, second = cluster.nodes
    ada, eve = first.invite("ada"), first.invite("eve")
    file = back_up(first, tmp_path / "piko.backup")
    assert first.server.stop() == 0
    cluster.settle()
    second.revoke("eve")
    bob = second.invite("bob")
    assert second.apply({"endpoints": [{"match": "tool", "access": {"allow": ["192.0.2.0/24"]}}]}).returncode == 0
    third = restored(cluster, file)
    assert [admits(third, *user) for user in (("eve", eve), ("ada", ada), ("bob", bob))] == [False, True, True]
    assert admits(second, "joe", third.invite("joe")) and not admits(second, "eve", eve)
    assert [node.get("tool").status for node in (second, third)] == [403, 403]


def test_a_lost_cluster_grows_again_from_the_backup_of_a_joined_node(joined, tmp_path):
    cluster = joined(2, config={"endpoints": [{"match": "tool", "access": {"allow": ["192.0.2.0/24"]}}]})
    ada = cluster.nodes[0].invite("ada")
    file = back_up(cluster.nodes[1], tmp_path / "piko.backup")
    for node in cluster.nodes:
        node.server.kill()
        shutil.rmtree(node.state)
    third = restored(cluster, file)
    assert admits(third, "ada", ada)
    fourth = cluster.join()
    assert admits(fourth, "ada", ada) and admits(fourth, "bob", third.invite("bob")) and fourth.get("tool").status == 403


@pytest.mark.parametrize("change", ["new user", "revocation", "changed rule", "changed setting"])
def test_a_server_restored_from_an_older_backup_leaves_the_newer_one_alone(joined, tmp_path, change):
    cluster = joined(1)
    (node,) = cluster.nodes
    node.invite_node()
    succeeds("users", "invite", "eve", *node.control)
    succeeds("rules", "set", "wiki", "--allow-ip", "192.0.2.0/24", *node.control)
    assert node.apply({"proxy": {"timeout": "40s"}}).returncode == 0
    monday = back_up(node, tmp_path / "monday")
    (tmp_path / "settings").write_text("proxy: {timeout: 50s}")
    changes = {
        "new user": ["users", "invite", "ada"],
        "revocation": ["users", "revoke", "eve"],
        "changed rule": ["rules", "set", "wiki", "--allow-ip", "192.0.2.1"],
        "changed setting": ["server", "apply", tmp_path / "settings"],
    }
    succeeds(*changes[change], *node.control)
    friday = back_up(node, tmp_path / "friday")
    saved = friday.read_bytes()
    node.server.kill()

    node = restored(cluster, monday)
    done = node.run("backup", friday)
    assert done.returncode == 1 and "has changes that this server lacks" in done.stderr and friday.read_bytes() == saved, done
    assert node.run("backup", monday).returncode == 0
    node.server.kill()
    node = restored(cluster, friday)
    assert [node.run("backup", file).returncode for file in (friday, monday)] == [0, 0]


@pytest.mark.parametrize("release", [None, pytest.param(PREVIOUS, marks=pytest.mark.soak)])
def test_either_node_replaces_the_same_file(joined, tmp_path, monkeypatch, release):
    with monkeypatch.context() as patch:
        if release:
            patch.setattr("support.joined.BIN", built(release))
        cluster = joined(2)
    first, second = cluster.nodes
    if release:
        succeeds("server", "upgrade", "--binary", BIN / "piko", *second.control)
    file = tmp_path / "piko.backup"
    changes = ["users", "invite", "eve"], ["tenants", "put", "acme"], ["tenants", "token", "acme"], ["users", "revoke", "eve"]
    for number, change in enumerate(changes):
        succeeds(*change, *cluster.nodes[number % 2].control)
        for node in first, second, first:
            back_up(node, file)


def test_a_backup_of_a_newer_version_stays_and_a_damaged_one_goes(joined, tmp_path):
    (node,) = joined(1).nodes
    node.invite_node()
    file = back_up(node, tmp_path / "piko.backup")
    body = file.read_bytes()[:-32].replace(b"piko backup 1", b"piko backup 2", 1)
    newer = body + hashlib.sha256(body).digest()
    file.write_bytes(newer)
    done = node.run("backup", file)
    assert done.returncode == 1 and "newer version" in done.stderr and file.read_bytes() == newer, done
    file.write_bytes(newer[:-1])
    assert back_up(node, file).read_bytes().startswith(b"piko backup 1")


def test_a_backup_goes_through_a_pipe_but_not_to_a_terminal(joined, tmp_path):
    cluster = joined(1)
    (node,) = cluster.nodes
    ada = node.invite("ada")
    node.invite_node()
    (node.state / "large").write_bytes(bytes(range(256)) * 1_024)
    words = ["server", "backup", "-", *node.control]
    terminal = Terminal(*words)
    terminal.wait("^piko: a terminal would show the keys")
    assert terminal.process.wait(20 * SLOW) == 1
    with open("/dev/full", "wb") as full:
        assert subprocess.run([BIN / "piko", *words], stdout=full, timeout=60 * SLOW).returncode == 1
    (tmp_path / "piped").write_bytes(subprocess.check_output([BIN / "piko", *words], timeout=60 * SLOW))
    node.server.kill()
    assert admits(restored(cluster, tmp_path / "piped"), "ada", ada)


def test_tenant_files_with_their_keys_and_variables_survive_two_restores(machine, tmp_path):
    node = machine()
    node.file("tenants/a.yaml", {"auth": {"hmac_secret_key_file": node.file("a.key", KEY + "a")}})
    node.file("tenants/b.yaml", {"auth": {"hmac_secret_key": "${KEY_OF_B}"}})
    flags = [f"--{port}.bind-addr=127.0.0.1:0" for port in ("proxy", "upstream", "cluster.gossip")]
    flags += ["--upstream.tenants-dir", node.folder / "tenants", "--config.expand-env", "--proxy.auth.hmac-secret-key", KEY]
    flags += ["--server.revoked-tokens-file", node.file("revoked", [{"sub": "eve", "tenant": "a"}])]
    node.start(*flags, *LOCAL, environment={"KEY_OF_B": KEY + "b"})
    for _ in range(2):
        file = back_up(node, tmp_path / "piko.backup")
        node.destroy()
        node = machine().start("restore", file)
        for tenant, user, expected in ("a", "ada", 101), ("b", "bob", 101), ("a", "eve", 401):
            credential = token(KEY + tenant, sub=user)
            assert tunnel_status(Connection(node.upstream), "piko", "app", credential, ("x-piko-tenant-id", tenant)) == expected
    for tenant in (node.state / "restored-tenants").glob("*.yaml"):
        tenant.unlink()
    done = piko("server", "backup", file, *node.control)
    assert done.returncode == 1 and "tenants' files" in done.stderr, done


def test_errors_say_what_is_wrong_and_change_nothing(joined, machine, tmp_path):
    ours, theirs, empty = joined(1).nodes[0], joined(1).nodes[0], machine()
    ours.invite_node()
    theirs.invite_node()
    file = back_up(ours, tmp_path / "piko.backup")
    whole = file.read_bytes()
    for name, data in {"cut": whole[:-1], "empty": b"", "changed": whole.replace(b"localhost", b"localhosT"), "other": b"notes"}.items():
        (tmp_path / name).write_bytes(data)

    def contents():
        kept = [*tmp_path.iterdir(), *empty.folder.rglob("*"), *ours.state.glob("*.key"), *theirs.state.glob("*.key")]
        return {path: path.is_file() and path.read_bytes() for path in kept}

    before = contents()
    for text, *words in [
        *(("is damaged or cut short", "restore", tmp_path / name, *empty.flags) for name in ("cut", "empty", "changed")),
        ("is not a backup", "restore", tmp_path / "other", *empty.flags),
        ("No such file", "restore", tmp_path / "missing", *empty.flags),
        ("already has a node's state", "restore", file, *ours.flags),
        (f"start it with piko server --server.state-dir {ours.state};", "restore", file, *ours.flags),
        ("another cluster", "restore", file, *theirs.flags),
        ("another cluster", "restore", file, *empty.flags, "--domain", "other.test"),
        ("proxy.tls", "restore", file, *empty.flags, "--proxy.tls.cert", tmp_path / "missing"),
        ("another cluster", "backup", file, *theirs.control),
        ("is not a backup", "backup", tmp_path / "other", *ours.control),
        ("no answer from a server", "backup", file, *empty.control),
    ]:
        done = piko("server", *words)
        assert done.returncode == 1 and text in done.stderr and contents() == before, (words, done.stderr)

    theirs.cluster.config.write_text("upstream.bind_addr: 127.0.0.1:0")
    done = theirs.run("backup", tmp_path / "mistaken")
    assert done.returncode == 1 and "needs a fixed port" in done.stderr and contents() == before, done.stderr
    theirs.cluster.config.write_text('{"log.level": "warn"}')
    assert "has not loaded yet: log.level" in theirs.run("backup", tmp_path / "edited").stderr

    abilities.NAMESPACES.require()
    (ours.state / "large").write_bytes(bytes(4 << 20))
    back_up(ours, file)
    script = 'mount -t tmpfs -o size=3m,mode=700 tmpfs "$0" && ! "$@" && ls -A "$0"'
    for words in ["restore", file, *empty.flags], ["backup", empty.state / "file", *ours.control]:
        line = ["unshare", "--mount", "sh", "-c", script, empty.state, BIN / "piko", "server", *words]
        done = subprocess.run(line, capture_output=True, text=True, timeout=60 * SLOW)
        assert (done.returncode, done.stdout) == (0, "") and "No space left on device" in done.stderr, done.stderr
