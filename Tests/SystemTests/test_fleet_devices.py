"""A fleet of devices: enrolment, renewal, revocation, the inventory and remote configuration."""
# ruff: noqa: F811

import contextlib
import csv
import io
import json
import os
import re
import shutil
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

import abilities
from peer import agent as agents
from peer import http1
from peer.http1 import request, wait_until
from peer.secure import connect_flags
from programs import LIBC, SLOW, metric
from support.confinement import CLONE_NEWNS, MS_PRIVATE, MS_REC
from support.device_tokens import request_token
from support.fleets import fleet, output, piko, web  # noqa: F401
from support.ports import free_port
from support.reload import changed, wait_for_generations
from support.tokens import SECRET, bearer, refused_agent, token

CONTROL = ["--control.allow", "listeners,diagnose", "--control.allow-addrs", "127.0.0.1:1024-65535"]


def until(condition, what="condition"):
    return wait_until(condition, 40 * SLOW, what, every=0.05)


def ask_token(node, key, credential, nonce=None):
    """Returns the status and the answer."""
    answer = request_token(node, key, credential, nonce)
    return answer.status, json.loads(answer.body)


def test_a_device_can_serve_only_its_own_endpoints(fleet, web, peers):
    node, = fleet.start()
    other = fleet.device("a", web)
    assert fleet.fetch(other.device) == b"hello"
    key, enrolment = Ed25519PrivateKey.generate(), fleet.enrolment.read_text().strip()
    status, own = ask_token(node, key, enrolment)
    assert status == 200
    name = jwt.decode(own["token"], options={"verify_signature": False})["sub"]
    assert name.startswith("pump-") and len(name) == 25 and name != other.device
    peers.call(peers.call(agents.Agent.connect(node.upstream, f"{name}-ssh", headers=bearer(own["token"]))).close())
    refused_agent(peers, node, other.device, "endpoint not permitted", bearer(own["token"]))
    refused_agent(peers, node, name, "missing authorization")
    copied = (fleet.folder / "a" / "device.grant").read_text().strip()
    for text in (enrolment, own["grant"], copied):
        refused_agent(peers, node, other.device, "invalid token", bearer(text))
    assert ask_token(node, key, copied) == (401, {"error": "the grant belongs to another device's key"})
    assert ask_token(node, key, own["token"])[0] == 401
    assert ask_token(node, key, own["grant"], nonce="1.AAAA")[1]["error"] == "use_dpop_nonce"
    nonce = ask_token(node, key, own["grant"], nonce="0")[1]["nonce"]
    assert ask_token(node, key, own["grant"], nonce)[1].keys() == {"token", "expires_in"}
    assert ask_token(node, key, own["grant"], nonce)[1]["error"] == "use_dpop_nonce"


@pytest.mark.also_tls
def test_a_proof_works_once_in_the_whole_cluster(fleet):
    first, second = fleet.start(2, workers=2)
    key, enrolment = Ed25519PrivateKey.generate(), fleet.enrolment.read_text().strip()

    def nonce_of(node):
        return ask_token(node, key, enrolment, nonce="0")[1]["nonce"]

    def statuses(nonce, nodes):
        with ThreadPoolExecutor(len(nodes)) as pool:
            return sorted(pool.map(lambda node: ask_token(node, key, enrolment, nonce)[0], nodes))
    for giver, takers in (first, [first] * 8), (first, [second] * 8), (second, [first, second] * 4):
        spent = nonce_of(giver)
        assert statuses(spent, takers) == [200] + [401] * 7
    assert request(first.proxy, target="/_piko/v1/proof/1/1", host="piko", headers=[("x-piko-forward", "true")]).status == 404
    changed(second, "upgrade")
    assert statuses(spent, [first, second] * 2) == [401] * 4
    assert statuses(nonce_of(second), [first]) == [200]


def test_renewal_rotation_and_an_upgrade_cut_nothing(fleet, web, service, transport):
    node, = fleet.start(workers=2, ttl=f"{int(6 * SLOW)}s")
    agent = fleet.device("a", web, "--connect.transport", transport)
    echo = fleet.device("b", service(agents.echo).port, "--connect.transport", transport, kind="tcp")
    forward = fleet.program("forward", "tcp", "127.0.0.1:0", echo.device, "--connect.url", node.proxy_url)
    port = int(forward.wait_log("listening")["addr"].rpartition(":")[2])
    before = {path: path.stat().st_mtime_ns for path in (fleet.folder / "a").iterdir()}

    def renew(rounds):
        goal = fleet.count("piko_token_renewals_total") + 2 * rounds
        wait_until(lambda: fleet.fetch(agent.device) != b"hello" or fleet.count("piko_token_renewals_total") >= goal, 60 * SLOW, every=0.1)
        assert fleet.fetch(agent.device) == b"hello"
        connection.sendall(b"x")
        assert connection.recv(1) == b"x"

    with socket.create_connection(("127.0.0.1", port), timeout=20 * SLOW) as connection:
        renew(1)
        assert before == {path: path.stat().st_mtime_ns for path in (fleet.folder / "a").iterdir()}
        grants = {state: (fleet.folder / state / "device.grant").read_text() for state in "ab"}
        fleet.reload(keys="new old")
        until(lambda: all((fleet.folder / state / "device.grant").read_text() != grant for state, grant in grants.items()))
        changed(node, "upgrade")
        renew(2)
        fleet.reload(keys="new")
        renew(2)
    assert len(agent.logged("^connected")) == len(echo.logged("^connected")) == 1
    assert {row["status"] for row in fleet.listed().values()} == {"online"}


@pytest.mark.parametrize("security", ["tls"])
def test_enrolment_renewal_and_a_rollout_over_tls(fleet, web, service):
    """The nodes have four workers each. The order and the requests reach the second device through the first node."""
    nodes = fleet.start(2, ttl=f"{int(6 * SLOW)}s")
    devices = [fleet.device(state, web, *CONTROL, node=index) for index, state in enumerate("ab")]
    assert all(node.tls for node in nodes) and all(one.logged("^enrolled") for one in devices)
    fleet.wait_reported(2)
    app = service(agents.Recorder(body=b"app")).port
    status, rows = fleet.apply([{"endpoint_id": "{device}-app", "addr": app}], "--all", "--steps", "100%")
    assert status == 0 and [rows[one.device]["result"] for one in devices] == ["applied"] * 2
    for one in devices:
        until(lambda one=one: fleet.fetch(f"{one.device}-app") == b"app")

    def renewed():
        assert [fleet.fetch(one.device + suffix) for one in devices for suffix in ("", "-app")] == [b"hello", b"app"] * 2
        pages = [fleet.ask(node, "/metrics").decode() for node in nodes]
        return all(re.search(r"^piko_token_renewals_total [1-9]", page, re.M) for page in pages)

    until(renewed, "a renewal at each node")
    assert [len(one.logged("^connected", **{"endpoint-id": one.device})) for one in devices] == [1, 1]


@pytest.mark.parametrize("transport", ["direct"])
def test_a_new_token_in_the_file_renews_the_session(new_node, real_agent, web, tmp_path):
    (tmp_path / "next.key").write_text("another secret, which is long enough too")
    node = new_node(workers=1, arguments=["--upstream.auth.hmac-secret-key", SECRET,
                                          "--upstream.auth.extra-hmac-secret-key-files", tmp_path / "next.key"])
    path = tmp_path / "token"
    path.write_text(token(seconds=9 * SLOW, sub="a"))
    agent = real_agent(node.upstream, "http", "web", web, "--connect.token-file", path)
    path.with_suffix(".new").write_text(token((tmp_path / "next.key").read_text(), sub="a"))
    path.with_suffix(".new").replace(path)
    until(lambda: metric(node, "piko_token_renewals_total") == 1)
    assert len(agent.logged("^connected")) == 1
    # Open connections are revoked by the token that they began with, so another jti needs another session.
    path.write_text(token(seconds=9 * SLOW, jti="1"))
    agent = real_agent(node.upstream, "http", "other", web, "--connect.token-file", path)
    path.with_suffix(".new").write_text(token(jti="2"))
    path.with_suffix(".new").replace(path)
    assert "needs a new session" in agent.wait_log("cannot renew")["err"]


def test_revoking_a_device_an_enrolment_and_a_whole_image(fleet, web):
    fleet.start()
    first, second = fleet.device("a", web), fleet.device("b", web)
    fleet.revoke(sub=first.device)
    assert "revoked" in first.wait_log("connect failed")["err"]
    assert (fleet.fetch(first.device), fleet.fetch(second.device)) == (502, b"hello")
    mark = fleet.nodes[0].mark()
    fleet.revoke(sub="enrolment-image-1")
    fleet.nodes[0].wait_log("list of revoked tokens has changed", after=mark)
    assert "revoked" in fleet.device("c", web, wait=False).wait_log("connect failed")["err"]
    # A device that has enrolled needs only its grant, also after a rotation.
    assert second.stop() == 0
    fleet.enrolment.unlink()
    fleet.reload(keys="new old")
    again = fleet.device("b", web)
    assert again.device == second.device
    fleet.revoke(jti="image-1")
    assert "revoked" in again.wait_log("connect failed")["err"]


def test_each_tenant_has_its_own_fleet(fleet, web):
    tenants = ", ".join(f'{{id: {name}, public: true, auth: {{hmac_secret_key: "{SECRET}{name}"}}}}' for name in ("acme", "beta"))
    fleet.start(more=f"upstream: {{tenants: [{tenants}]}}")
    fleet.enrolment = fleet.enrolment_token("acme-1", "--tenant-id", "acme")
    agent = fleet.device("a", web, "--connect.tenant-id", "acme")
    assert (fleet.fetch(agent.device, tenant="acme"), fleet.fetch(agent.device, tenant="beta")) == (b"hello", 502)
    assert "for this tenant" in fleet.device("b", web, "--connect.tenant-id", "beta", wait=False).wait_log("connect failed")["err"]
    assert until(fleet.listed)[agent.device]["tenant"] == "acme"
    assert fleet.listed("--tenant-id", "beta") == {}


def test_the_inventory_merges_nodes_and_survives_restarts(fleet, web):
    fleet.start(2, more=f'upstream: {{auth: {{hmac_secret_key: "{SECRET}"}}}}')
    first = fleet.device("a", web, "--label", "site=berlin", "--label", "note=\x1b[2J\"<b>")
    second = fleet.device("b", web, "--label", "site=oslo", node=1)
    fleet.program("agent", "http", "plain", web, "--connect.url", fleet.nodes[0].upstream_url, "--connect.token", token(sub="=1+1"))
    fleet.wait_reported(2)
    assert list(until(lambda: fleet.listed("--expires-within", "1h"))) == ["=1+1@127.0.0.1"]
    row, = fleet.listed("--label", "site=oslo").values()
    assert (row["name"], row["node"], row["endpoints"]) == (second.device, fleet.nodes[1].id, [second.device])
    assert "\x1b" not in fleet.command("list").stdout + fleet.command("list", "--output", "csv").stdout
    assert "\x1b" not in fleet.command("show", first.device).stdout
    assert next(csv.DictReader(io.StringIO(fleet.command("list", "--output", "csv").stdout)))["name"] == "'=1+1@127.0.0.1"
    shutil.copytree(fleet.folder / "a", fleet.folder / "clone")
    clone = fleet.device("clone", web, node=1)
    assert list(until(lambda: fleet.listed("--status", "duplicate"))) == [first.device]
    assert "online" in fleet.command("forget", second.device).stderr
    for one in (first, second, clone, *fleet.nodes):
        assert one.stop() == 0
    fleet.start(2)
    assert [fleet.listed()[one.device]["status"] for one in (first, second)] == ["offline", "offline"]
    assert fleet.listed()[second.device]["labels"] == {"site": "oslo"}
    assert fleet.command("forget", second.device).returncode == 0
    assert "no such device" in fleet.command("show", second.device).stderr


def test_a_rollout_goes_in_steps_and_a_broken_one_is_taken_back(fleet, web, service):
    fleet.start(2)
    devices = [fleet.device(state, web, *CONTROL, node=index % 2) for index, state in enumerate("abc")]
    fleet.wait_reported(3)
    good = [{"endpoint_id": "{device}-app", "addr": f"127.0.0.1:{service(agents.Recorder(body=b'app')).port}"}]

    def results(*arguments):
        status, rows = fleet.apply(*arguments, "--all")
        return status, sorted(row["result"] for row in rows.values())

    assert results(good, "--steps", "1") == (0, ["applied", "not started", "not started"])
    assert results(good, "--steps", "1,100%") == (0, ["applied", "applied", "unchanged"])
    assert fleet.nodes[1].wait_log("fleet order")["author"].startswith("key ada (")
    sick = service(agents.Recorder(lambda request: http1.response(status=500))).port
    broken = [{"endpoint_id": "{device}-app", "addr": f"127.0.0.1:{sick}", "health": {"path": "/"}}]
    assert results(broken, "--steps", "1,100%", "--trial", "1s") == (1, ["failed", "not started", "not started"])
    for one in devices:
        until(lambda one=one: fleet.fetch(f"{one.device}-app") == b"app")
    assert results(good) == (0, ["unchanged"] * 3)
    # The listeners survive a reload and a restart, and `--wait` changes a device when it returns.
    devices[0].send_signal(signal.SIGHUP)
    assert devices[0].wait_log("reloaded")["listeners_kept"] == 2
    assert devices[0].stop() == 0
    until(lambda: fleet.listed("--status", "offline"))
    assert results([]) == (0, ["applied", "applied", "offline"])
    waiting = fleet.program("fleet", "apply", fleet.folder / "listeners.yaml", "--all", "--wait", "--server.control-socket",
                            fleet.nodes[0].control_socket)
    until(lambda: "waiting for 1 offline" in waiting.log)
    fleet.device("a", web, *CONTROL).wait_log("starting listener", **{"endpoint-id": f"{devices[0].device}-app"})
    assert waiting.wait(60) == 0
    until(lambda: fleet.fetch(f"{devices[0].device}-app") == 502)


def test_the_device_decides_what_the_server_may_do(fleet, web, service):
    fleet.start()
    secret = service()
    agent = fleet.device("a", web, "--control.allow", "listeners", "--control.allow-addrs", f"127.0.0.1:{web}")
    closed = fleet.device("b", web)
    guarded = fleet.device("c", f"http://127.0.0.1:{secret.port}/public", *CONTROL)
    fleet.wait_reported(3)
    _, rows = fleet.apply([{"endpoint_id": "{device}-x", "addr": secret.port}], "--device", guarded.device)
    assert "protects its port" in rows[guarded.device]["detail"]
    assert "no devices are selected" in fleet.command("apply", fleet.folder / "listeners.yaml", "--all=false").stderr

    def failure(**listener):
        status, rows = fleet.apply([{"endpoint_id": "{device}-x", **listener}], "--device", agent.device)
        assert status == 1
        return rows[agent.device]["detail"]

    # "127.1" is no literal for the agent, so it goes through the resolver like a name, without asking a name server.
    for host in ("127.0.0.1", "localhost", "127.1"):
        assert "outside the device's control.allow_addrs" in failure(addr=f"{host}:{secret.port}")
    assert secret.connections == 0
    assert "own listeners" in failure(endpoint_id="{device}", addr=web)
    (fleet.folder / "a" / "listeners.yaml.new").mkdir()
    assert "cannot save the listeners" in failure(addr=web)
    assert fleet.fetch(agent.device) == b"hello"
    assert fleet.apply([], "--device", closed.device)[1][closed.device]["result"] == "not allowed"
    assert "does not include diagnose" in fleet.command("diagnose", agent.device).stdout
    reader = output("token", "create", "--key-file", fleet.folder / "admin.key").strip()
    assert fleet.command("list", token=reader).returncode == 0
    assert "--deploy" in fleet.command("diagnose", agent.device, token=reader).stderr


def test_diagnose_checks_the_services_of_a_device(fleet):
    node, = fleet.start()
    agent = fleet.device("a", free_port(), *CONTROL)
    fleet.wait_reported(1)
    changed(node, "new workers")
    wait_for_generations(node, 1)
    # A worker reports its agents in batches, so the old one may be gone first.
    fleet.wait_reported(1)
    done = piko("fleet", "diagnose", agent.device, "--server.control-socket", node.control_socket)
    assert done.returncode == 1 and done.stdout.startswith(f"failed: {agent.device}: ") and "refused" in done.stdout.lower(), done


def test_damaged_files_and_a_bad_disk_leave_a_device_reachable(fleet, web):
    fleet.start()
    first = fleet.device("a", web)
    assert first.stop() == 0
    (fleet.folder / "a" / "device.grant").write_text("ey")
    (fleet.folder / "a" / "listeners.yaml").write_text("listeners: [{")
    (fleet.folder / "a" / "device.grant.new").write_text("left by a power cut")
    second = fleet.device("a", web)
    assert second.device == first.device and second.logged("ignoring the saved listeners") and second.stop() == 0
    (fleet.folder / "a" / "device.key").write_text("")
    third = fleet.device("a", web)
    assert third.device != first.device and third.logged("key is damaged")
    (fleet.folder / "file").touch()
    homeless = fleet.device("file/state", web)
    assert homeless.logged("cannot save the device's identity") and fleet.fetch(homeless.device) == b"hello"


PR_CAPBSET_DROP, CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH = 24, 1, 2


def obey_file_modes():
    """For `before_exec`. The calls fail where there is no such right to lose."""
    for capability in CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH:
        LIBC.prctl(PR_CAPBSET_DROP, capability, 0, 0, 0)


def test_a_device_that_may_not_read_its_key_keeps_its_identity(fleet, web):
    fleet.start()
    first = fleet.device("a", web)
    assert first.stop() == 0
    folder = fleet.folder / "a"
    files = {path: path.read_bytes() for path in folder.iterdir()}
    flags = [*connect_flags(fleet.nodes[0].upstream), "--enrol.token-file", fleet.enrolment, "--state-dir", folder]
    for closed in folder / "device.key", folder:
        closed.chmod(0)
        agent = fleet.program("agent", "http", "{device}", web, *flags, before_exec=obey_file_modes)
        try:
            assert agent.wait() != 0 and "check its owner and mode" in agent.log
        finally:
            closed.chmod(0o700)
    assert files == {path: path.read_bytes() for path in folder.iterdir()}
    assert fleet.device("a", web).device == first.device


MS_RDONLY = 1
DISK_ERRORS = {
    "full": "No space left on device",
    "read-only": "Read-only file system (check the mount, and dmesg for disk errors; under systemd, add the folder to ReadWritePaths=)",
}


def fill(folder):
    with contextlib.suppress(OSError):
        (folder / "filler").write_bytes(bytes(1 << 20))


def mount_bad_disk(folder, fault):
    """For `before_exec`: only the program sees a small disk at `folder`, which is full or read-only."""
    if LIBC.unshare(CLONE_NEWNS) or LIBC.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None):
        os._exit(97)
    if LIBC.mount(b"none", os.fsencode(folder), b"tmpfs", MS_RDONLY if fault == "read-only" else 0, b"size=64k,mode=700"):
        os._exit(97)
    fill(folder)


@abilities.NAMESPACES.needed
@pytest.mark.parametrize("fault", DISK_ERRORS)
def test_a_full_or_read_only_disk_leaves_a_device_reachable(fleet, web, service, fault):
    fleet.start(ttl=f"{int(6 * SLOW)}s")
    folder = fleet.folder / "a"
    folder.mkdir()
    agent = fleet.device("a", web, *CONTROL, before_exec=lambda: mount_bad_disk(folder, fault))
    disk = Path(f"/proc/{agent.pid}/root{folder}")

    def remount(mode):
        subprocess.run(["nsenter", "-t", str(agent.pid), "-m", "mount", "-o", f"remount,{mode}", folder], check=True)

    def apply(port):
        status, rows = fleet.apply([{"endpoint_id": "{device}-app", "addr": port}], "--device", agent.device)
        return status, rows[agent.device]["detail"]

    # The disk is bad at the first start.
    error = agent.wait_log("cannot save the device's identity")
    assert DISK_ERRORS[fault] in error["err"] and str(folder) in error["err"] and "state_dir" in error["hint"]
    assert fleet.fetch(agent.device) == b"hello"
    fleet.wait_reported(1)
    assert "the device's identity is not saved" in fleet.command("diagnose", agent.device).stdout

    # After a repair, the device saves its identity without a restart.
    if fault == "full":
        (disk / "filler").unlink()
    else:
        remount("rw")
    assert apply(web)[0] == 0
    until(lambda: (disk / "device.key").exists() and (disk / "device.grant").exists(), "the saved identity")
    saved = {name: (disk / name).read_bytes() for name in ("device.key", "listeners.yaml")}

    # The disk fails again. The device refuses new listeners, and keeps the previous ones and its files.
    if fault == "full":
        fill(disk)
    else:
        remount("ro")
    status, detail = apply(service(agents.Recorder(body=b"new")).port)
    assert status == 1 and "cannot save the listeners" in detail and DISK_ERRORS[fault] in detail, detail
    until(lambda: fleet.fetch(f"{agent.device}-app") == b"hello", "the previous listener")
    assert fleet.fetch(agent.device) == b"hello"
    assert saved == {name: (disk / name).read_bytes() for name in saved}
    assert len(agent.logged("^connected", **{"endpoint-id": agent.device})) == 1


def test_an_empty_fleet_key_closes_the_upstream_port(new_node, peers):
    node = new_node(workers=1, config="fleet: {key_file: ['${UNSET_KEY}']}", arguments=["--config.expand-env"])
    node.expected_errors.append("fleet")
    refused_agent(peers, node, "web", "missing authorization")
