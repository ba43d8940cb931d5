"""An emulated Arm machine with Debian 12 and systemd, on a network that has only the test beside it."""

import json
import os
import shutil
import subprocess

from namespaces import run
from peer.http1 import wait_until
from programs import DIES_WITH_US, ROOT, SLOW

HERE, THERE = "10.99.0.1", "10.99.0.2"
MACHINES = ROOT / ".build-arm/machines"
# By KiB in a page: those of a Raspberry Pi 3 and 5.
PROCESSORS = {4: "cortex-a53", 16: "cortex-a76"}


class Machine:
    """Commands run in /shared, which is `folder` and has the release's files. The disk forgets its changes."""

    def __init__(self, folder, system, pages):
        self.folder = folder
        shutil.copytree(os.environ["PIKO_ARM_RELEASE"], folder, ignore=shutil.ignore_patterns("*-dbgsym_*"))
        folder.chmod(0o755)
        run("ip", "tuntap", "add", "cable", "mode", "tap")
        run("ip", "address", "add", f"{HERE}/24", "dev", "cable")
        run("ip", "link", "set", "cable", "up")
        kernel = MACHINES / f"pages-{pages}"
        words = ["qemu-system-aarch64", "-M", "virt", "-cpu", PROCESSORS[pages], "-m", "768", "-nodefaults", "-no-reboot"]
        words += ["-kernel", next(kernel.glob("boot/vmlinuz*")), "-initrd", kernel / "initrd"]
        words += ["-append", f"quiet panic=-1 mitigations=off norandmaps cryptomgr.notests address={THERE}"]
        words += ["-display", "none", "-serial", f"file:{folder}/console"]
        words += ["-chardev", "stdio,id=shell", "-device", "virtio-serial-device", "-device", "virtserialport,chardev=shell"]
        words += ["-drive", f"id=disk,if=none,format=raw,snapshot=on,file={MACHINES}/{system}.disk", "-device", "virtio-blk-device,drive=disk"]
        words += ["-netdev", "tap,id=net,ifname=cable,script=no,downscript=no", "-device", "virtio-net-device,netdev=net"]
        words += ["-fsdev", f"local,id=files,path={folder},security_model=none,readonly=on"]
        words += ["-device", "virtio-9p-device,fsdev=files,mount_tag=shared"]
        self.emulator = subprocess.Popen(DIES_WITH_US + words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self._answer()
        assert self.run("dpkg --print-architecture; getconf PAGESIZE").split() == [system, str(pages * 1024)]

    def _answer(self):
        text = ""
        for line in self.emulator.stdout:
            if line.startswith("@@ "):
                return int(line[3:]), text.strip()
            text += line
        raise AssertionError(f"the machine has stopped:\n{text}\n{(self.folder / 'console').read_text()}")

    def run(self, command):
        self.emulator.stdin.write(f"(set -e; cd /shared; {command}) 2>&1 </dev/null; printf '\\n@@ %s\\n' $?\n")
        status, text = self._answer()
        assert status == 0, f"{command}: {text}"
        return text

    def configure(self, name, settings):
        (self.folder / name).write_text(json.dumps(settings))
        self.run(f"mkdir -p /etc/piko; cp {name} /etc/piko")

    def wait_log(self, unit, message):
        def find():
            lines = [json.loads(line) for line in self.run(f"journalctl -a -o cat -u {unit}").splitlines() if line.startswith("{")]
            return next((line for line in lines if line["msg"] == message), None)

        return wait_until(find, 60 * SLOW, f"{unit} logs {message}", every=3, slowest=3)

    def processes(self, unit):
        return self.cgroup(unit, "cgroup.procs").split()

    def cgroup(self, unit, file):
        return self.run(f"cat /sys/fs/cgroup/system.slice/{unit}.service/{file}")

    def close(self):
        try:
            print(self.run("journalctl -a -o cat -n 40 | cut -c -300"))
        finally:
            self.emulator.kill()
            self.emulator.wait()
            shutil.rmtree(self.folder)
