"""Machines that look as if they had the Debian package. Each has its own mounts and network, and a stand-in for systemctl."""

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from peer.http1 import wait_until
from programs import BIN, ROOT
from support.joined import DEADLINE, DOMAIN

# A command waits while the file hold-COMMAND exists. As with systemd, a drop-in counts from the next daemon-reload.
SYSTEMCTL = """#!/bin/sh
cd /run/unit || exit
touch "began-$1"
while [ -e "hold-$1" ]; do sleep 0.05; done
is_alive() { grep -qs . "/proc/$(cat pid)/cmdline"; }
case $1 in
    is-active) is_alive; exit ;;
    daemon-reload) cat /etc/systemd/system/piko-server.service.d/* >drop-ins 2>/dev/null; exit 0 ;;
    stop | restart) ;;
    *) exit 0 ;;
esac
if is_alive; then kill "$(cat pid)"; fi
while is_alive; do sleep 0.05; done
[ "$1" = restart ] || exit 0
rights=-all
if grep -qs AmbientCapabilities drop-ins; then rights=+net_bind_service; fi
chown -R piko:piko /var/lib/piko /run/piko
: >log
STATE_DIRECTORY=/var/lib/piko setsid setpriv --reuid piko --regid piko --clear-groups --inh-caps $rights --ambient-caps $rights \\
    /usr/lib/piko/piko server --config.path /etc/piko/server.yaml --server.control-socket /run/piko/server.sock >>log 2>&1 &
echo $! >pid
until grep -q 'server ready' log; do
    sleep 0.05
    is_alive || grep -q 'server ready' log || [ ! -s log ] || exit 1
done
"""
INSTALL = """
mount -t tmpfs none /run
mount -t tmpfs none /var/lib
for place in /etc /usr/lib; do
    mkdir -p "/run/layers$place/upper" "/run/layers$place/work"
    mount -t overlay none -o "lowerdir=$place,upperdir=/run/layers$place/upper,workdir=/run/layers$place/work" $place
done
rm -rf /etc/piko /etc/systemd/system/piko-server.service.d
mkdir -p /run/systemd/system /run/piko /run/unit /var/lib/piko /usr/lib/piko /etc/piko
mount --bind "$1" /usr/lib/piko
grep -q ^piko: /etc/passwd || { echo piko:x:64123:64123::/nonexistent:/bin/false >>/etc/passwd; echo piko:x:64123: >>/etc/group; }
install -m 644 "$2" "$3/cert" "$3/key" /etc/piko
echo none >/run/unit/pid
echo installed
cat
kill -KILL "$(cat /run/unit/pid)"
"""
OWN_FLAGS = ["--server.workers", "1", "--io-backend", "epoll", "--grace-period", "1s"]
SETUP = ["server", "setup", "--domain", DOMAIN, "--proxy.tls.cert", "/etc/piko/cert", "--proxy.tls.key", "/etc/piko/key", *OWN_FLAGS]


class PackagedMachine:
    """Its service does not run yet."""

    def __init__(self, network):
        host = network.machine(f"10.0.{len(network.machines) + 1}")
        self.address = host.address
        words = [(BIN / "piko").resolve().parent, ROOT / "packaging/debian/server.yaml", network.folder]
        command = host.command("unshare", "--mount", "sh", "-ec", INSTALL, "sh", *words)
        self.holder = subprocess.Popen(map(str, command), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if (said := self.holder.stdout.readline()) != "installed\n":
            self.close()
            pytest.skip(f"cannot mount an overlay: {said}")
        self.root = Path(f"/proc/{self.holder.pid}/root")
        self.unit, self.config = self.root / "run/unit", self.root / "etc/piko/server.yaml"
        for name, text in ("systemctl", SYSTEMCTL), ("journalctl", "#!/bin/sh\ntail /run/unit/log\n"):
            (self.unit / name).write_text(text)
            (self.unit / name).chmod(0o755)

    def start(self, *words):
        command = ["nsenter", "--target", self.holder.pid, "--mount", "--net", "env", "--default-signal", *words]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        environment = {"PATH": f"/run/unit:/usr/lib/piko:{os.environ['PATH']}"}
        return subprocess.Popen(map(str, command), env=environment, text=True, start_new_session=True, **pipes)

    def run(self, *words, stdin=""):
        with self.start(*words) as process:
            output = process.communicate(stdin, timeout=4 * DEADLINE)
        return subprocess.CompletedProcess(words, process.returncode, *output)

    def json(self, *words, stdin=""):
        done = self.run("piko", *words, "--json", stdin=stdin)
        assert done.returncode == 0, done
        return json.loads(done.stdout)

    @property
    def pid(self):
        return int((self.unit / "pid").read_text())

    def is_public(self):
        return any(listener["address"].endswith(":443") for listener in self.json("server", "info")["listeners"])

    def interrupt(self, number, step, *words, stdin=""):
        """Signals piko and its children during `systemctl STEP`."""
        (self.unit / f"began-{step}").unlink(missing_ok=True)
        (hold := self.unit / f"hold-{step}").touch()
        with self.start("piko", *words) as process:
            try:
                os.write(process.stdin.fileno(), stdin.encode())
                wait_until((self.unit / f"began-{step}").exists, DEADLINE)
                os.killpg(process.pid, number)
            finally:
                hold.unlink()
            output = process.communicate(timeout=4 * DEADLINE)
        assert number != signal.SIGKILL or process.returncode == -number
        return subprocess.CompletedProcess(words, process.returncode, *output)

    def close(self):
        self.holder.communicate(timeout=DEADLINE)


@pytest.fixture
def packaged(network):
    """A factory of machines."""
    made = []

    def make():
        made.append(PackagedMachine(network))
        return made[-1]

    yield make
    for machine in made:
        machine.close()
