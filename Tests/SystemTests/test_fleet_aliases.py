"""A device's alias: people see it and type it, and nothing routes by it."""
# ruff: noqa: F811

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import wait_until
from support.domain import DEADLINE, Laptop, piko, succeeds
from support.events import call, events
from support.fleets import checksum, store_devices
from support.staff import new_vendor, vendor  # noqa: F401
from support.tokens import SECRET
from support.users import Member, team  # noqa: F401

ACME = ("--tenant-id", "acme")


class Boxes:
    """Enrolled devices at the last node. Each serves a web page and, as NAME-ssh, an echo."""

    def __init__(self, vendor, folder):
        self.vendor, self.folder = vendor, folder
        (folder / "fleet.key").write_text(SECRET)
        assert vendor.apply({"fleet": {"key_file": [str(folder / "fleet.key")]}}).returncode == 0
        self.agents = {}

    def start(self, state, tenant="acme"):
        """Returns the device's name."""
        token = self.folder / f"{state}.token"
        token.write_text(self.vendor.succeeds("fleet", "key", "--prefix", "box", *(["--tenant-id", tenant] if tenant else [])))
        listeners = [
            {"endpoint_id": "{device}", "addr": self.vendor.ports["http"]},
            {"endpoint_id": "{device}-ssh", "addr": self.vendor.ports["tcp"], "protocol": "tcp"},
        ]
        file = self.folder / f"{state}.yaml"
        file.write_text(json.dumps({"listeners": listeners, "enrol": {"token_file": str(token)}, "state_dir": str(self.folder / state)}))
        flags = [flag for flag in self.vendor.nodes[-1].agent_flags() if flag != "--access-log.disable"]
        agent = self.vendor.program("agent", "start", "--config.path", file, *flags, *(["--connect.tenant-id", tenant] if tenant else []))
        name = agent.wait_log("^connected")["endpoint-id"].removesuffix("-ssh")
        self.agents[name] = agent
        path = f"/api/v1/devices/{name}?tenant={tenant}"
        wait_until(lambda: len(self.vendor.first.ask(command="api", method="GET", target=path)["body"].get("endpoints", [])) == 2, DEADLINE)
        return name

    def stop(self, name):
        assert self.agents[name].stop() == 0
        wait_until(lambda: name in self.vendor.succeeds("fleet", "list", "--status", "offline"), DEADLINE, every=0.1)

    def aliases(self):
        return {row["name"]: row["alias"] for row in json.loads(self.vendor.succeeds("fleet", "list", "-o", "json"))}


@pytest.fixture
def boxes(vendor, tmp_path):
    vendor.customer("acme")
    return Boxes(vendor, tmp_path)


def test_the_commands_and_the_api_show_and_take_an_alias(vendor, boxes):
    vendor.customer("beta")
    first, second, foreign, own = boxes.start("a"), boxes.start("b"), boxes.start("c", "beta"), boxes.start("d", "")
    vendor.succeeds("fleet", "name", first, "berlin-1", *ACME)
    vendor.succeeds("fleet", "name", foreign, "berlin-1", "--tenant-id", "beta")
    vendor.succeeds("fleet", "name", own, "lab")
    named = {first: "berlin-1", second: None, foreign: "berlin-1", own: "lab"}
    assert boxes.aliases() == named
    assert first in succeeds("fleet", "show", "berlin-1", *ACME, *vendor.nodes[-1].control)
    assert own in vendor.succeeds("fleet", "show", "lab")
    assert call(vendor.nodes[-1], "GET", "devices/berlin-1?tenant=beta")["name"] == foreign
    assert [one["name"] for one in vendor.call("GET", "devices?tenant=acme&search=BERLIN")["items"]] == [first]
    assert [one["cause"] for one in events(vendor.first, "acme")].count("device.name") == 1

    (boxes.folder / "listeners.yaml").write_text("listeners: []")
    for words in ["show", "berlin-1"], ["apply", boxes.folder / "listeners.yaml", "--device", "berlin-1"]:
        assert "several tenants have it" in vendor.refuses("fleet", *words)
    for alias in "berlin-1", "berlin", "berlin-1-ssh":
        assert f"acme/{first} is called berlin-1" in vendor.refuses("fleet", "name", second, alias, *ACME)
    for alias in "", "Oslo", "a b", "=1+1", "a/b", "a-", "a" * 41, "\x1b[2J", first:
        said = vendor.refuses("fleet", "name", second, alias, *ACME)
        assert "alias: " in said and "\x1b" not in said
        answer = vendor.first.ask(command="api", method="PUT", target=f"/api/v1/devices/{second}/alias?tenant=acme", body={"alias": alias})
        assert (answer["status"], answer["body"]["field"]) == (400, "alias")
    assert "no device is called" in vendor.refuses("fleet", "name", second, "oslo")
    assert "no device with an alias" in vendor.refuses("fleet", "name", second, "--remove", *ACME)
    for words in [], ["oslo", "--remove"]:
        assert piko("fleet", "name", second, *words, *ACME, *vendor.first.control).returncode == 2
    assert boxes.aliases() == named

    vendor.succeeds("fleet", "name", second, "berlin-10", *ACME)
    vendor.succeeds("fleet", "name", "berlin-1", "berlin-2", *ACME)
    vendor.succeeds("fleet", "name", "lab", "--remove")
    assert boxes.aliases() == {first: "berlin-2", second: "berlin-10", foreign: "berlin-1", own: None}


def test_an_alias_outlasts_a_restart_and_ends_with_its_device_or_tenant(vendor, boxes):
    scrapped, spare = boxes.start("a"), boxes.start("b")
    vendor.succeeds("fleet", "name", scrapped, "berlin-1", *ACME)
    for node in vendor.nodes:
        succeeds("server", "upgrade", *node.control)
    wait_until(lambda: boxes.aliases().get(scrapped) == "berlin-1", DEADLINE, every=0.1)
    boxes.stop(scrapped)
    vendor.succeeds("fleet", "forget", "berlin-1", *ACME)
    wait_until(lambda: vendor.run("fleet", "name", spare, "berlin-1", *ACME).returncode == 0, DEADLINE, every=0.1)

    boxes.stop(spare)
    vendor.call("DELETE", "tenants/acme")
    vendor.customer("acme")
    newcomer = boxes.start("c")
    vendor.succeeds("fleet", "name", newcomer, "berlin-1", *ACME)
    assert boxes.aliases() == {newcomer: "berlin-1"}


def test_staff_connect_by_an_alias_that_no_agent_can_take(vendor, boxes, tmp_path):
    vendor.customer("beta")
    device, foreign = boxes.start("a"), boxes.start("b", "beta")
    vendor.succeeds("fleet", "name", device, "berlin-1", *ACME)
    vendor.succeeds("fleet", "name", foreign, "oslo", "--tenant-id", "beta")
    laptop = Laptop(tmp_path, vendor.program)
    assert laptop.log_in(vendor.first, vendor.user("ada", reach=["acme/*"])).returncode == 0

    def connect(*words):
        return laptop.run("connect", *words, "--stdio", stdin="ping")

    wait_until(lambda: "acme/berlin-1-ssh" in laptop.run("status", "berlin").stdout, DEADLINE, every=0.2)
    assert "oslo" not in laptop.run("status").stdout
    assert connect("--alias", "berlin-1-ssh", "--connect.tenant-id", "acme").stdout == "ping"
    for name in "beta/oslo-ssh", "acme/berlin-2-ssh", f"acme/{device}-ssh":
        done = connect("--alias", name)
        assert done.returncode == 1 and "has that alias" in done.stderr, done
    for words in ["acme/a b"], ["acme/berlin-1-ssh", "--connect.url", vendor.first.url]:
        assert connect("--alias", *words).returncode == 2

    token = vendor.call("POST", "tenants/acme/tokens", {"sub": "rival"})["token"]
    vendor.nodes[-1].agent(vendor.program, token, "tcp", "berlin-1-ssh", vendor.ports["http"], "--connect.tenant-id", "acme")
    # More look-ups than a user gets in one second, as from a tool that logs in to many devices.
    with ThreadPoolExecutor(25) as pool:
        runs = pool.map(lambda _: connect("--alias", "acme/berlin-1-ssh"), range(25))
    assert {done.stdout + done.stderr for done in runs} == {"ping"}
    assert vendor.get("berlin-1.acme.localhost", vendor.customer("acme")).status == 502


def test_an_alias_finds_its_device_in_a_fleet_of_many_pages(tmp_path):
    store_devices([tmp_path / "state"], 5_000)
    node = Member(tmp_path)
    admin = ["--server.url", f"http://{node.ready['admin_addr']}"]
    for number in range(4):
        name = f"pump-{checksum(b'%d' % number):020d}"
        succeeds("fleet", "name", name, f"site-{number}", *node.control)
        for way in (node.control, admin):
            assert json.loads(succeeds("fleet", "show", f"site-{number}", "--json", *way))["name"] == name
    pages = [node.status(f"devices/alias-{alias.encode().hex()}")["pages"] for alias in ("site-1", "ite-1")]
    assert list(map(len, pages)) == [1, 0]
    assert "no such device" in piko("fleet", "show", "site-9", *node.control).stderr
    node.stop()
