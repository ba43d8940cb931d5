"""The sudo line that script/setup advises keeps all that swiftly needs to find its toolchain."""

import shlex
import shutil
import subprocess

from programs import ROOT


def test_the_advised_sudo_line_keeps_swiftlys_variables(tmp_path):
    (tmp_path / "dirname").symlink_to(shutil.which("dirname"))
    command = [shutil.which("bash"), ROOT / "script/setup", "build"]
    done = subprocess.run(command, env={"PATH": str(tmp_path), "SUDO_USER": "ada"}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    line = done.stderr.strip().rpartition(": ")[2]
    assert shlex.split(line) == ["sudo", "--preserve-env=SWIFTLY_HOME_DIR,SWIFTLY_BIN_DIR,SWIFTLY_TOOLCHAINS_DIR", "env", "PATH=$PATH"]
    assert f"`{line}`" in (ROOT / "CONTRIBUTING.md").read_text()
