"""Starts a server and a device with each stored file in turn empty, zeroed, unreadable and cut short.

No visitor gains access, no intact file is overwritten, and each loss is reported.
"""

import json
import re
import ssl

import pytest

from peer.http1 import wait_until
from programs import BIN, Program
from support.damage import LOST, PrivateFleet, name_of, replace_folder
from support.events import WebServer
from support.joined import DEADLINE, JoinedCluster
from support.tokens import bearer, token

# Only some formats show that their end is missing.
PLAIN = ["empty", "zeroed", "unreadable"]
FRAMED = [*PLAIN, "cut"]

# The server has no safe way to run without these, so it may refuse to start.
NEEDED = dict.fromkeys(["agents.key", "clients.key", "cluster.key", "node.yaml", "files/*"], PLAIN)
REPORTED = {
    "records": [*FRAMED, "missing"],
    "records.key": PLAIN,
    "revoked.yaml": PLAIN,
    "revoked-tokens.last-good": FRAMED,
    "leases": FRAMED,
    "devices-*": FRAMED,
    "recipients.json": FRAMED,
    "member.json": FRAMED,
    "usage.json": FRAMED,
    "usage-sheets": FRAMED,
    "users-seen.json": FRAMED,
    "imported.json": PLAIN,
    "invite-terms": PLAIN,
    "events/conditions1": PLAIN,
    "events/log*": ["zeroed", "unreadable"],
    "visits/open1": PLAIN,
    "visits/log*": ["zeroed", "unreadable"],
}
# The records have the same contents, or the node works them out again.
COPIES = {
    "shared.yaml": PLAIN,
    "address-origin": PLAIN,
    "format": PLAIN,
    "records.guarded": ["unreadable", "missing"],
    "acme/ca/*/orders": PLAIN,
    "acme/ca/*/*.json": FRAMED,
    "acme/ca/*/certificates/*": FRAMED,
    "acme/ca/*/state/*": FRAMED,
}
SERVER_FILES = NEEDED | REPORTED | COPIES
DEVICE_FILES = {"device.key": FRAMED, "device.grant": FRAMED, "listeners.yaml": PLAIN}


def rows(table):
    return [(name, kind) for name, kinds in table.items() for kind in kinds]


class FullSite(PrivateFleet):
    """Has something to lose in every file. `reset` brings the intact files back."""

    def __init__(self, cluster, port):
        self.ada = cluster.nodes[0].invite("ada", "--host", "shop.example.test")
        office = {"match": "ada-office", "access": {"allow": ["192.0.2.0/24"]}}
        super().__init__(cluster, port, endpoints=[office], proxy={"routes": [{"host": "www.example.test", "endpoint_id": "ada"}]})
        self.add_rule()
        self.removed, self.suspended = (self.node.invite(name, "--reach", "pump-*").split("~")[1] for name in ("eve", "sam"))
        self.key = (self.node.state / "clients.key").read_text().strip()
        self.share("ada-office", "--host", "shop.example.test")
        with self.device() as agent:
            self.name = name_of(agent)
            self.node.wait_status(self.name, 401)
            self.push_listeners()
            assert [self.visit(self.name, one) for one in self.ended_tokens()] == [200] * 3
            (self.node.state / "revoked.yaml").write_text("- jti: stolen\n")
            self.node.revoke("eve")
            self.succeeds("users", "suspend", "sam")
            wait_until(lambda: 200 not in [self.visit(self.name, one) for one in self.ended_tokens()], DEADLINE, every=0.2)
            self.check_refusals()
        assert self.node.server.stop() == 0
        for folder in self.node.state, self.card:
            replace_folder(folder.with_suffix(".intact"), folder)

    def share(self, endpoint, *flags):
        agent = Program([BIN / "piko", "agent", "http", endpoint, self.port, *self.node.agent_flags(self.ada), *flags])
        try:
            name_of(agent)
            self.node.wait_status(endpoint, 403)
        finally:
            agent.kill()

    def push_listeners(self):
        file = self.folder / "pushed.yaml"
        file.write_text(json.dumps({"listeners": [{"endpoint_id": "{device}-app", "addr": f"127.0.0.1:{self.port}"}]}))
        wait_until(lambda: "listeners" in self.run("fleet", "show", self.name).stdout, DEADLINE, every=0.2)
        self.succeeds("fleet", "apply", file, "--device", self.name)

    def reset(self):
        if self.node.is_running:
            self.node.server.kill()
        self.disk.heal()
        for folder in self.node.state, self.card:
            replace_folder(folder, folder.with_suffix(".intact"))

    def ended_tokens(self):
        return [self.removed, self.suspended, token(self.key, endpoints=[self.name], jti="stolen")]

    def visit(self, endpoint, credential=None):
        """The status; None without a certificate."""
        try:
            return self.node.get(endpoint, headers=bearer(credential) if credential else []).status
        except ssl.SSLError:
            return None

    def check_refusals(self):
        credentials = [None, token(bytes(32), endpoints=[self.name]), *self.ended_tokens()]
        statuses = [self.visit("ada-office"), *(self.visit(self.name, one) for one in credentials)]
        assert set(statuses) <= {401, 403}, statuses

    def check_kept(self, file, intact):
        """An unreadable file still has a name beside the test's own link, or has been replaced by an equal one."""
        is_kept = self.disk.link.stat().st_nlink == 2 and self.disk.link.read_bytes().startswith(intact)
        assert is_kept or file.read_bytes() == intact


@pytest.fixture(scope="module")
def full_site(tmp_path_factory):
    folder, web = tmp_path_factory.mktemp("damage"), WebServer()
    cluster = JoinedCluster(folder, acme=True)
    try:
        yield FullSite(cluster, web.port)
    finally:
        cluster.close()
        web.stop()


@pytest.fixture
def site(full_site):
    yield full_site
    full_site.reset()


def test_the_tables_have_every_file(site):
    """Notes are messages between nodes, and no state."""
    for folder, table in (site.node.state, SERVER_FILES), (site.card, DEVICE_FILES):
        listed = {file for pattern in [*table, "acme/notes/*"] for file in folder.glob(pattern)}
        assert {file for file in folder.rglob("*") if file.is_file() and file.stat().st_size} <= listed


@pytest.mark.parametrize(("pattern", "kind"), rows(SERVER_FILES))
def test_a_file_of_the_server(site, pattern, kind):
    node = site.node
    file = max(node.state.glob(pattern), key=lambda file: (file.name.startswith(f"{site.name}."), -file.stat().st_size))
    intact = file.read_bytes()
    site.disk.damage(file, kind)
    if site.launch():
        with site.device() as agent:
            assert name_of(agent).startswith(site.name)
            site.check_refusals()
        if pattern not in COPIES:
            site.wait_problem(LOST if pattern == "records" else file.name)
        if pattern not in ("records", "clients.key"):
            assert site.visit(site.name) == 401
        assert node.server.stop() == 0
    else:
        assert node.server.stop() == 1 and file.name in node.server.log
        assert pattern in [*NEEDED, "shared.yaml"] and (kind != "zeroed" or file.suffix != ".key"), node.server.tail()
    if kind == "unreadable":
        site.check_kept(file, intact)


@pytest.mark.parametrize(("name", "kind"), rows(DEVICE_FILES))
def test_a_file_of_the_device(site, name, kind):
    file = site.card / name
    intact = file.read_bytes()
    site.disk.damage(file, kind)
    assert site.launch()
    with site.device() as agent:
        endpoint = name_of(agent)
        assert endpoint.startswith(site.name) == (name != "device.key") and str(file) in agent.log
        site.node.wait_status(endpoint, 401)
    if kind == "unreadable":
        site.check_kept(file, intact)


@pytest.mark.parametrize(("pattern", "kind"), rows({"name-seed": FRAMED, "links/*.json": FRAMED}))
def test_a_file_of_a_share(site, tmp_path, pattern, kind):
    def share():
        """Returns the log. The agent reads its files before it needs a server."""
        words = [BIN / "piko", "agent", "http", site.port, "--secret-link", "1d", *site.node.agent_flags(site.ada)]
        agent = Program(words, environment={"XDG_STATE_HOME": str(tmp_path), **site.disk.environment})
        wait_until(lambda: agent.logged("^secret link") or agent.process.poll() is not None, DEADLINE, agent.tail)
        agent.kill()
        return agent.log

    share()
    (file,) = (tmp_path / "piko").glob(pattern)
    intact = file.read_bytes()
    site.disk.damage(file, kind)
    damaged = file.read_bytes()
    assert re.search(rf"{file.name}(\.damaged|: Input/output error)", share())
    if kind == "unreadable":
        site.check_kept(file, intact)
    else:
        assert file.with_name(f"{file.name}.damaged").read_bytes() == damaged
