"""script/demo needs no root and no fixed port, and leaves its user's files alone."""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import abilities
from programs import BIN, ROOT

# The command inherits the listening sockets.
TAKE_PORTS = """
import os, socket, subprocess, sys
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
for port in 4040, 8000, 8001, 8002, 8003, 8443:
    os.set_inheritable(socket.create_server(("", port)).detach(), True)
os.execvp(sys.argv[1], sys.argv[1:])
"""


@abilities.NAMESPACES.needed
@abilities.OTHER_USERS.needed
@abilities.PROGRAMS["curl"].needed
@abilities.PROGRAMS["ip"].needed
def test_it_stays_up_beside_another_server_and_cleans_up():
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        home = Path(folder)
        home.chmod(0o777)
        shutil.copytree(ROOT / "script", home / "script")
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "PIKO_BIN": BIN, "PIKO_LOGIN": "of another server"}
        environment |= dict.fromkeys(["HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR", "STATE_DIRECTORY"], folder)
        without_root = ["setpriv", "--reuid=1100098", "--regid=65534", "--clear-groups", "--pdeathsig=TERM"]
        command = ["unshare", "--net", sys.executable, "-c", TAKE_PORTS, *without_root, home / "script/demo"]
        said = ""
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as demo:
            try:
                while "Visit:" not in said:
                    line = demo.stdout.readline()
                    assert line, said
                    said += line
                visit = line.split()[1:]
                assert "Hello" in subprocess.check_output(["nsenter", "--net", "--target", str(demo.pid), *visit], text=True)
            finally:
                demo.terminate()
        assert demo.returncode == 0
        assert "/ui/#key=" in said and "http://127.0.0.1:4041" in said
        assert not Path(visit[visit.index("--cacert") + 1]).parent.exists()
        assert [path.name for path in home.iterdir()] == ["script"]
