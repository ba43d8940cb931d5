"""A device that has kept an update, and the signed text that its operator has kept."""

import contextlib
import hashlib
import os
import signal

from agent_life import Notifications
from peer.http1 import wait_until
from programs import Program, is_alive
from stored.machines import write_enrolment_token
from stored.site import DEADLINE
from support.updates import ProgramHost, Signer

HOME, VERSION, SERIAL = "updated-device", "99.0.0", 1_767_225_600
# It runs the installed program, whose path is the variable's third word. So it fits every build and architecture.
PROGRAM = b'#!/bin/sh\nexec "${PIKO_AGENT_STORED#* * }" "$@"\n'


def record_update(site):
    signer, host = Signer(), ProgramHost()
    site.cleanup.callback(host.close)
    files = [f"piko-agent-{VERSION}-linux-{architecture}" for architecture in ("amd64", "arm64")]
    host.files = {f"/{file}": PROGRAM for file in files}
    text = f"piko-agent-update {SERIAL} {host.url}/\n" + "".join(f"{hashlib.sha256(PROGRAM).hexdigest()}  {file}\n" for file in files)
    site.write("operator/update", text)
    (site.folder / "operator/update.sig").write_bytes(signer.key.sign(text.encode()))
    site.write(f"{HOME}/update-keys.pem", signer.public.decode())
    site.write(f"{HOME}/agent.yaml", {"listeners": [{"endpoint_id": "{device}", "addr": site.ports.service}], "state_dir": "state"})
    write_enrolment_token(site, HOME, "pump")

    with managed_device(site, HOME) as agent:
        name = agent.wait_log("^connected")["endpoint-id"]
        fact = {"home": HOME, "name": name, "report": {"kept": VERSION, "serial": SERIAL}}
        wait_device(site, name, lambda row: row["state"] == "online")
        send_update(site, name)
        wait_kept(site, fact)
    site.append("updates", fact)
    site.append("devices", name)
    site.row("devices", name=name, update=fact["report"])


def check_update(site, fact):
    """After a boot, the installed program hands over to the kept one. The same text then works without its host."""
    with managed_device(site, fact["home"]) as agent:
        wait_until(lambda: agent.logged("^took over$"), DEADLINE, agent.tail)
        wait_kept(site, fact)
        send_update(site, fact["name"])


def send_update(site, name):
    site.run("fleet", "update", "update", "--device", name, "--trial", "1s", "--wait", *site.control(), home="operator")


def wait_kept(site, fact):
    wanted = {"status": "kept", **fact["report"]}
    wait_device(site, fact["name"], lambda row: row["state"] == "online" and wanted.items() <= (row["update"] or {}).items())


def wait_device(site, name, is_ready):
    def rows():
        return [row for row in site.api("GET", "devices?limit=1000")["items"] if row["name"] == name]

    wait_until(lambda: any(map(is_ready, rows())), DEADLINE, lambda: f"another state than {rows()}", every=0.2)


@contextlib.contextmanager
def managed_device(site, home):
    """An agent with what the packaged unit gives it. Its successors share its log and its process group."""

    def enter():
        os.setsid()
        os.chdir(site.folder / home)

    runtime = site.sockets / home
    runtime.mkdir(0o700)
    with contextlib.closing(Notifications(runtime / "notify")) as manager:
        unit = {"NOTIFY_SOCKET": manager.name, "WATCHDOG_USEC": "60000000", "RUNTIME_DIRECTORY": str(runtime)}
        words = ["agent", "start", "--config.path", "agent.yaml", "--enrol.token-file", "enrol.token", *site.connect_flags()]
        agent = Program([site.build / "piko-agent", *words], name=home, environment=site.environment_in(home) | unit, before_exec=enter)
        try:
            yield agent
            os.killpg(agent.pid, signal.SIGTERM)
            wait_until(lambda: not any(is_alive(pid) for pid, _ in manager.heard), DEADLINE, agent.tail)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(agent.pid, signal.SIGKILL)
            agent.kill()
