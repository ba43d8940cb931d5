"""Updates do what they report: a rotated key, two orders at once, the steps, a device's history, and redirects."""
# ruff: noqa: F811

import contextlib
import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import Connection, wait_until
from programs import BIN, ENVIRONMENT, SLOW
from support import releases
from support.api import Api
from support.certificates import certificates  # noqa: F401
from support.connect_proxy import connect_proxy  # noqa: F401
from support.domain import certificate
from support.fleets import fleet, web  # noqa: F401
from support.updates import RANGE_BYTES, ProgramHost, Signer, managed, program_host, script, signer  # noqa: F401


def roll_out(fleet, signer, text, *flags):
    """Returns each device's result."""
    (fleet.folder / "update").write_text(text)
    (fleet.folder / "update.sig").write_bytes(signer.key.sign(text.encode()))
    done = fleet.command("update", fleet.folder / "update", "--all", "--trial", "1s", "-o", "json", *flags)
    assert done.stdout, done.stderr
    return [row["result"] for row in json.loads(done.stdout)]


def api(fleet):
    return Api(fleet.nodes[0].admin, fleet.deploy_key())


@pytest.mark.parametrize("installed", ["own", pytest.param("previous", marks=pytest.mark.soak)])
def test_unchanged_needs_the_same_text_under_the_same_key(fleet, managed, signer, program_host, installed):
    device = managed(programs=BIN if installed == "own" else releases.built(releases.PREVIOUS))
    text, second = program_host.publish(script()), Signer()
    assert [roll_out(fleet, signer, text) for _ in range(2)] == [["updated"], ["unchanged"]]
    device.keys.write_bytes(signer.public + second.public)
    program_host.requests.clear()
    assert roll_out(fleet, second, text) == ["updated"]
    assert [fields["Range"] for _, fields in program_host.requests] == ["bytes=0-0"]
    device.keys.write_bytes(second.public)
    device.boot()
    device.wait_log("^handing over$")
    device.wait_state("kept")

    rebuilt = program_host.publish(script())
    assert roll_out(fleet, second, rebuilt.replace(rebuilt.split()[1], text.split()[1], 1)) == ["failed"]
    device.kill()
    wait_until(lambda: not device.facts["online"], 20 * SLOW)
    assert roll_out(fleet, second, text) == ["unchanged"]


def test_the_later_order_wins_and_the_device_has_a_history(fleet, managed, signer, program_host):
    device = managed()
    earlier = signer.order(program_host.publish(script()), trial=600)
    device.give(earlier, until=lambda detail: detail == "on trial")
    assert fleet.command("update", "--revert", "--all").returncode == 0
    assert api(fleet)("POST", "orders", {"order": earlier | {"devices": [device.name]}}) == {"reached": [], "replaced": [device.name]}
    assert (device.facts.get("update") or {}).get("fallbacks", 0) == 0 and device.stored == []

    assert roll_out(fleet, signer, program_host.publish(script("exit 3"))) == ["failed"]
    assert device.stored
    done = fleet.command("update", "--revert", "--all")
    assert done.returncode == 0 and "1 unchanged" in done.stderr and device.stored == []

    def changes(caller):
        return [one["detail"] for one in caller("GET", f"events?subject={device.name}")["items"] if one["event"] == "changed"][::-1]

    wait_until(lambda: len(changes(api(fleet))) == 3, 20 * SLOW, lambda: changes(api(fleet)))
    revert, update, _ = changes(api(fleet))
    assert revert.startswith("device.revert by key ada") and revert.endswith("done") and "version 99.0.0, failed: " in update
    assert changes(Api(fleet.nodes[0].admin, fleet.admin)) == []
    # Release 0.12.0 shows this member to everyone.
    lines = [line.split("\t") for file in (fleet.folder / "node0/events").glob("log1-*") for line in file.read_text().splitlines()]
    public = [json.loads(line[3])["detail"] for line in lines if line[2:3] == [device.name]]
    assert "device.revert" in public and not any("ada" in detail for detail in public)
    assert len(fleet.nodes[0].logged("^audit$", action="device.update")) == 2


def test_a_silent_device_without_an_update_delays_no_revert(fleet, managed, signer, program_host):
    updated = managed()
    assert roll_out(fleet, signer, program_host.publish(script())) == ["updated"]
    silent = managed()
    silent.program.process.send_signal(signal.SIGSTOP)
    with ThreadPoolExecutor() as pool:
        revert = pool.submit(fleet.command, "update", "--revert", "--all")
        try:
            wait_until(lambda: updated.stored == ["kept"], 15 * SLOW, lambda: updated.stored)
        finally:
            silent.program.process.send_signal(signal.SIGCONT)
    assert revert.result().returncode == 0 and "1 reverted, 1 unchanged" in revert.result().stderr


def test_a_crash_on_trial_ends_the_old_process_despite_an_open_request(fleet, managed, signer, program_host):
    device = managed()
    with Connection(fleet.nodes[0].proxy) as client:
        client.send(f"POST / HTTP/1.1\r\nHost: {device.name}.example.com\r\nContent-Length: 9\r\n\r\nunfin".encode())
        device.give(signer.order(program_host.publish(script()), trial=600), until=lambda detail: detail == "on trial")
        os.kill(device.main_pid, signal.SIGKILL)
        crashed = time.monotonic()
        device.program.process.send_signal(signal.SIGTERM)
        device.program.process.wait(20 * SLOW)
    assert time.monotonic() - crashed < 5 * SLOW and device.program.logged("closing the remaining connections")


def test_a_download_follows_redirects_and_returns_when_the_target_expires(fleet, managed, signer, program_host, certificates, monkeypatch):
    # The system trusts the target, and root_cas does not.
    monkeypatch.setitem(ENVIRONMENT, "SSL_CERT_FILE", str(certificates / "authority.pem"))
    device = managed(flags=["--connect.tls.root-cas", certificate() / "cert"])
    with contextlib.closing(ProgramHost(certificates)) as target:
        target.files = program_host.files
        program_host.status, program_host.location = lambda _: 302, lambda path: target.url + path
        expiries = iter([403])
        target.status = lambda offset: next(expiries, None) if offset == 2 * RANGE_BYTES else None
        assert roll_out(fleet, signer, program_host.publish(script())) == ["updated"]
        assert [offset for offset, _ in program_host.requests] == [0, 0, 2 * RANGE_BYTES]

        target.status, target.location = lambda _: 307, lambda _: "/again?secret"
        target.requests.clear()
        result = device.give(signer.order(program_host.publish(script())))
        assert "more than 3 redirects" in result["detail"] and "secret" not in result["detail"] and len(target.requests) == 3


def test_a_proxys_refusal_fails_the_download_at_once(managed, signer, program_host, connect_proxy):
    proxy = connect_proxy()
    device = managed(flags=["--connect.proxy-url", f"http://127.0.0.1:{proxy.port}"])
    proxy.answers.append(b"HTTP/1.1 403 Forbidden\r\n\r\n")
    assert "most proxies need an https URL" in device.give(signer.order(program_host.publish(script())))["detail"]
