"""A device's side of updates. The test is its service manager; `script/check updates` uses systemd."""
# ruff: noqa: F811

import contextlib
import hashlib
import os
import signal
import time

import pytest

import abilities
from peer.http1 import wait_until
from programs import SLOW, is_alive
from support.certificates import certificates  # noqa: F401
from support.connect_proxy import connect_proxy  # noqa: F401
from support.fleets import fleet, web  # noqa: F401
from support.load import Load
from support.updates import AGENT, RANGE_BYTES, ProgramHost, Signer, managed, program_host, script, signer  # noqa: F401

MUTE = "trap '' USR2; printf 'started 99.0.0' >&3; printf ready >&3; exec sleep 100000"


def digest(content):
    return hashlib.sha256(content).hexdigest()


def assert_done(result):
    assert result["state"] == "done", result


def assert_fails(result, reason, refused=False):
    assert (result["state"], result.get("refused", False)) == ("failed", refused), result
    assert reason in result["detail"]


def test_an_update_is_kept_outlasts_a_boot_and_is_reverted(fleet, managed, signer, program_host):
    node, = fleet.start(workers=2)
    device = managed()
    assert not device.facts.get("update") and not (device.state / "update").exists() and not list(device.runtime.iterdir())
    first, second = script(), script()
    older = signer.order(program_host.publish(first))
    with Load(node.proxy, f"{device.name}.example.com", clients=2) as load:
        assert_done(device.give(older))
        device.wait_gone(device.program.pid)
        # A downgrade, from one stored program to another.
        assert_done(device.give(signer.order(program_host.publish(second, "98.0.0"))))
        load.more(20)
    assert device.stored == [f"{digest(second)}/piko-agent", "kept"]
    assert [offset for offset, _ in program_host.requests] == [number * RANGE_BYTES for number in range(4)] * 2
    assert {name.lower() for _, fields in program_host.requests for name in fields} == {"host", "user-agent", "accept-encoding", "range"}

    written = {path: path.stat().st_ctime_ns for path in (device.state / "update").rglob("*")}
    device.boot()
    device.wait_log("^took over$")
    report = device.wait_state("kept")
    assert (report["kept"], report["fallbacks"]) == ("98.0.0", 0) and report["installed"] != "98.0.0"
    assert written == {path: path.stat().st_ctime_ns for path in (device.state / "update").rglob("*")}

    with Load(node.proxy, f"{device.name}.example.com", clients=2) as load:
        assert_done(device.give({"action": "revert"}))
        load.more(20)
    assert device.stored == ["kept"]
    assert device.wait_state(None)["serial"] == report["serial"]
    assert_fails(device.give(older | {"id": "replay"}), "serial")


def test_bad_orders_and_programs_change_nothing(managed, signer, program_host):
    device = managed()
    good = program_host.publish(script())
    edited = signer.order(good) | {"text": good.replace("99.0.0", "99.0.1")}
    for order, reason, refused in [
        (Signer().order(good), "the signature matches no key", False),
        (edited, "the signature matches no key", False),
        (signer.order("piko-agent-update 1 URL\n"), "line 1: the URL", False),
        (signer.order(program_host.publish(script(), "0.0.1")), "is not newer than the installed", True),
        (signer.order(program_host.publish(script(), architecture="riscv64")), "has no program for", True),
    ]:
        assert_fails(device.give(order), reason, refused)
    assert not program_host.requests

    for content, reason in [
        (script("exit 3"), "exit code 3"),
        (b"\x7fELF cut short", "Exec format error"),
        (script("printf 'started 0.1.0' >&3; sleep 1"), "has version 0.1.0, which is older than the installed"),
    ]:
        assert_fails(device.give(signer.order(program_host.publish(content))), reason)
    # The status is enough, so the device waits for no error page.
    program_host.unsent_bytes = 1_000
    for status, reason in [(404, "status 404"), (302, "only https"), (200, "ranges")]:
        program_host.status = lambda _, status=status: status
        assert_fails(device.give(signer.order(good)), reason)
    program_host.status, program_host.claimed_size = lambda _: None, (64 << 20) + 1
    assert_fails(device.give(signer.order(good)), "larger than 64 MiB")
    program_host.files, program_host.claimed_size = dict.fromkeys(program_host.files, script()), None
    assert_fails(device.give(signer.order(good)), "another digest")
    wait_until(lambda: not program_host.open, 20 * SLOW, "the end of the downloads' connections")
    assert device.stored == []
    assert device.main_pid == device.program.pid
    device.wait_state(None)


def test_the_key_file_is_the_opt_in_and_keys_rotate(managed, signer, program_host):
    device, newer, text = managed(), Signer(), program_host.publish(script())
    device.keys.unlink()
    assert_fails(device.give(signer.order(text)), f"has no {device.keys}", refused=True)
    device.keys.write_text("no key")
    assert_fails(device.give(signer.order(text)), "has no Ed25519 public key", refused=True)
    device.keys.write_bytes(newer.public + b"# the old one\n" + signer.public)
    assert_done(device.give(signer.order(text)))
    # The same text under the new key needs no download.
    count = len(program_host.requests)
    assert_done(device.give(newer.order(text)))
    assert len(program_host.requests) == count
    device.keys.write_bytes(newer.public)
    device.boot()
    device.wait_log("^took over$")
    device.keys.unlink()
    device.boot()
    assert "update-keys.pem" in device.wait_log("^the kept program does not run$")["reason"]
    device.wait_state("not running")


def test_an_unreadable_record_of_the_kept_update_stops_orders_but_a_damaged_one_does_not(managed, signer, program_host):
    device = managed()
    text, kept = program_host.publish(script()), device.state / "update" / "kept"
    assert_done(device.give(signer.order(text)))
    kept.unlink()
    # Even root can't read a folder as a file.
    kept.mkdir()
    device.boot()
    device.wait_state("not running")
    assert "cannot read the kept update" in device.wait_log("^the kept program does not run$")["reason"]
    # Without the serial, the device can't tell whether an order is a replay.
    assert_fails(device.give(signer.order(text)), "cannot read the kept update", refused=True)
    kept.rmdir()
    kept.write_bytes(bytes(1 << 20))
    assert_done(device.give(signer.order(text)))


@pytest.mark.parametrize("variable, reason", [("RUNTIME_DIRECTORY", "no runtime folder"), ("WATCHDOG_USEC", "no watchdog")])
def test_a_device_that_could_not_return_refuses(managed, signer, program_host, variable, reason):
    device = managed(environment={variable: ""})
    assert_fails(device.give(signer.order(program_host.publish(script()))), reason, refused=True)
    assert not program_host.requests


@abilities.USER_NAMESPACES.needed
@pytest.mark.parametrize("setup, reason", [
    ("mount -t tmpfs -o size=1100k none $STATE", "is too full"),
    ("mount -t tmpfs -o noexec none $STATE", "noexec"),
    ("mount -t tmpfs -o ro none $STATE", "identity is not saved"),
    ('exec unshare --pid --fork "$@"', "process 1"),
])
def test_a_bad_disk_or_a_container_refuses(managed, signer, program_host, setup, reason):
    # The fifth word is the configuration file.
    device = managed(prefix=["unshare", "-rm", "sh", "-c", f'STATE=$(dirname "$5")/state; {setup} && exec "$@"', "-"])
    assert_fails(device.give(signer.order(program_host.publish(script()))), reason, refused=True)
    assert len(program_host.requests) <= 1


def test_a_download_outlasts_interruptions_and_a_spoiled_part(managed, signer, program_host):
    device, content = managed(), script()
    order = signer.order(program_host.publish(content))
    part = device.state / "update" / digest(content) / "part"
    program_host.closes, program_host.status = True, lambda offset: 503 if offset >= 2 * RANGE_BYTES else None
    device.give(order, until=lambda _: sum(offset == 2 * RANGE_BYTES for offset, _ in program_host.requests) >= 2)
    assert device.wait_state("downloading")["percent"] > 0
    device.boot()
    assert part.read_bytes() == content[: 2 * RANGE_BYTES]
    # A power cut can leave the size without the bytes.
    part.write_bytes(bytes(2 * RANGE_BYTES))
    times = []
    program_host.requests, program_host.status = [], lambda _: times.append(time.monotonic())
    assert_done(device.give(order | {"id": "repeat"}))
    assert [offset // RANGE_BYTES for offset, _ in program_host.requests] == [2, 3, 0, 1, 2, 3]
    # A close between two ranges is no interruption, so it costs no pause of three seconds.
    assert min(later - earlier for earlier, later in zip(times[-4:], times[-3:])) < 2.9


def test_a_whole_part_is_installed_without_a_new_download(managed, signer, program_host):
    """The power failed between the last range and the installation."""
    device, content = managed(), script()
    folder = device.state / "update" / digest(content)
    for one in folder.parent, folder:
        one.mkdir(0o700, exist_ok=True)
    (folder / "part").touch(0o600)
    (folder / "part").write_bytes(content)
    assert_done(device.give(signer.order(program_host.publish(content))))
    assert [offset for offset, _ in program_host.requests] == [len(content)]


def test_a_download_pauses_and_gives_up_when_the_host_drops_its_requests(managed, signer, program_host):
    device, program_host.drops = managed(skips_time=True), True
    order = signer.order(program_host.publish(script()))
    began = time.monotonic()
    device.give(order, until=lambda _: program_host.requests)
    assert len(program_host.requests) <= 2 + time.monotonic() - began
    # A host that has sent nothing gets half a minute.
    device.clock.skip(31)
    assert_fails(device.give(order), "cannot download")


def test_a_download_uses_the_agents_proxy_and_authorities(managed, signer, certificates, connect_proxy):
    proxy = connect_proxy()
    flags = ["--connect.proxy-url", f"http://127.0.0.1:{proxy.port}", "--connect.tls.root-cas", certificates / "authority.pem"]
    device = managed(flags=flags)
    with contextlib.closing(ProgramHost(certificates)) as host:
        host.is_chunked = lambda offset: offset == RANGE_BYTES
        assert_done(device.give(signer.order(host.publish(script()))))
        assert proxy.tunnels.count(f"127.0.0.1:{host.server_port}") == 1


def test_a_crash_in_the_trial_fails_the_order(managed, signer, program_host):
    device = managed()
    order = signer.order(program_host.publish(script()), trial=600)
    device.give(order, until=lambda detail: detail == "on trial")
    old = device.program.pid
    assert is_alive(old)
    os.kill(device.main_pid, signal.SIGKILL)
    # The service manager restarts the agent once all of its processes have ended.
    device.wait_gone(old)
    device.restart()
    assert_fails(device.give(order), "has ended during its trial")
    assert "kept" not in device.stored


def test_a_stop_ends_the_process_that_waits_for_a_trial(managed, signer, program_host):
    device = managed()
    device.give(signer.order(program_host.publish(script()), trial=600), until=lambda detail: detail == "on trial")
    device.program.process.send_signal(signal.SIGTERM)
    assert device.program.process.wait(20 * SLOW) == 0


def test_the_old_process_ends_a_program_that_never_connects(managed, signer, program_host):
    device = managed(skips_time=True)
    order = signer.order(program_host.publish(script(MUTE)))
    device.give(order, until=lambda _: device.program.logged("^handing over$"))
    mute = device.main_pid
    for seconds, name in [(602, "SIGUSR2"), (61, "SIGKILL")]:
        assert is_alive(mute)
        device.clock.skip(seconds)
        # Nothing else wakes a process that only waits.
        device.program.process.send_signal(signal.SIGHUP)
        device.wait_log("^the new program has not passed its trial$", signal=name)
    device.wait_gone(mute)
    device.wait_gone(device.program.pid)
    device.restart()
    assert_fails(device.give(order), "has ended during its trial")


def test_after_a_crash_and_without_a_tunnel_the_programs_take_turns(fleet, managed, signer, program_host):
    device = managed(skips_time=True)
    assert_done(device.give(signer.order(program_host.publish(script()))))
    device.wait_gone(device.program.pid)
    device.restart()
    assert device.wait_state("not running")["fallbacks"] == 1
    # The crash came after the trial, so the order has not failed.
    assert (device.facts.get("order") or {}).get("state") != "failed"
    fleet.nodes[0].stop()
    device.wait_log("disconnected|reconnect|cannot connect|failed")
    device.clock.skip(601)
    device.wait_log("^took over$")
    mark = device.program.mark()
    device.clock.skip(601)
    assert "no tunnel" in device.wait_log("^returning to the installed program$")["reason"]
    assert device.wait_log("^upgrading$", after=mark)["path"] == device.program.arguments[0]
    device.wait_log("^took over$", after=mark)


def test_sigusr2_starts_the_installed_program_and_a_damaged_one_is_replaced(managed, signer, program_host):
    device, content = managed(), script()
    text = program_host.publish(content)
    assert_done(device.give(signer.order(text)))
    os.kill(device.main_pid, signal.SIGUSR2)
    device.wait_state("not running")
    (device.state / "update" / digest(content) / "piko-agent").write_bytes(script(f"touch {device.folder}/ran; {AGENT}"))
    device.boot()
    assert "is damaged" in device.wait_log("^the kept program does not run$")["reason"]
    assert_done(device.give(signer.order(text)))
    assert not (device.folder / "ran").exists()


def test_the_kept_program_starts_if_only_it_can_use_the_configuration(managed, signer, program_host):
    device = managed()
    understood = device.folder / "understood.yaml"
    understood.write_text(device.config.read_text())
    assert_done(device.give(signer.order(program_host.publish(script(f"{AGENT} --config.path {understood}")))))
    device.config.write_text(device.config.read_text() + "a_newer_key: true\n")
    device.boot()
    assert "a_newer_key" in device.wait_log("starting the kept program instead$")["err"]
    device.wait_log("^connected$")
    wait_until(lambda: any("WATCHDOG" in message for _, message in device.manager.heard[device.heard_from :]), 20 * SLOW)
    device.wait_state("kept")
    # A revert would lose the device. The installed program inherits the script's flag, so that file needs the key too.
    understood.write_text(device.config.read_text())
    assert_fails(device.give({"action": "revert"}), "the installed program did not start")
    device.wait_state("kept")
