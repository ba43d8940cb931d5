"""A router that has only Dropbear shares a service with the command of its invite."""

import contextlib
import shutil
import signal
import socket
import subprocess
from pathlib import Path

from peer.http1 import wait_until
from programs import BIN, ROOT, Program
from support.domain import DEADLINE, certificate, new_site  # noqa: F401
from support.poor_link import PAGE, Threads, Web
from support.udp import own_network  # noqa: F401

# The server's machine gets its own users, sshd configuration, trusted certificates and state.
MACHINE = """
cd "$0"
mount --bind passwd /etc/passwd; mount --bind ssh /etc/ssh
for folder in /var/lib /run /etc/ssl/certs; do mount -t tmpfs -o mode=755 none $folder; done
install -m 644 cert /etc/ssl/certs/ca-certificates.crt
ln -s ca-certificates.crt /etc/ssl/certs/$(openssl x509 -hash -noout -in cert).0
install -m 755 "$1/piko" "$1/piko-agent" /var/lib
/var/lib/piko users invite router --ssh-key key.pub --server.control-socket "$2"
exec /usr/sbin/sshd -D -e
"""


def test_dropbear_shares_a_service_again_after_a_sleep(new_site, tmp_path):  # noqa: F811
    site = new_site()
    users = [line for line in Path("/etc/passwd").read_text().splitlines() if not line.startswith("piko-ssh:")]
    (tmp_path / "passwd").write_text("\n".join([*users, "piko-ssh:*:4100:4100::/var/lib/piko-ssh:/bin/sh\n"]))
    (tmp_path / "ssh").mkdir()
    shutil.copy(ROOT / "packaging/debian/sshd.conf", tmp_path / "ssh/sshd_config")
    shutil.copy(certificate() / "cert", tmp_path)
    keys = "ssh-keygen -q -N '' -t ed25519 -f ssh/ssh_host_ed25519_key; dropbearkey -t ed25519 -f key | grep ^ssh- >key.pub"
    subprocess.run(["sh", "-ec", keys], cwd=tmp_path, check=True)
    with Threads("127.0.0.1", Web) as web, contextlib.ExitStack() as stack:
        machine = Program(["unshare", "--mount", "sh", "-ec", MACHINE, tmp_path, BIN, site.control[1]])
        stack.callback(machine.stop)
        wait_until(lambda: "Server listening" in machine.log, DEADLINE, machine.tail)
        _, *words = machine.output.splitlines()[-1].replace(":3000", f":{web.server_address[1]}").split()

        def log_in():
            router = Program(["dbclient", "-y", "-T", "-K", "30", "-i", tmp_path / "key", *words], environment={"HOME": str(tmp_path)})
            stack.callback(router.kill)
            return router
        with socket.create_server(("127.0.0.1", int(words[-2].split(":")[0]))):
            displaced = log_in()
            assert displaced.wait() == 1 and "does not forward" in displaced.log, displaced.tail()
        asleep = log_in()
        wait_until(lambda: site.get("router").body == PAGE, DEADLINE, asleep.tail)
        asleep.send_signal(signal.SIGSTOP)
        second = log_in()
        assert second.wait() == 1 and "run the same command again" in second.log, second.tail()
        third = log_in()
        wait_until(lambda: "https://router" in third.output + third.log and site.get("router").body == PAGE, DEADLINE, third.tail)
