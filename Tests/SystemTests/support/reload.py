"""Reloads and upgrades a running node."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from peer.http1 import wait_until
from programs import BIN, SLOW


def command(node, *words, timeout=60):
    """`piko server …` for a node: (exit status, what it printed)."""
    done = subprocess.run([BIN / "piko", "server", *map(str, words), "--server.control-socket", node.control_socket],
                          capture_output=True, text=True, timeout=timeout * SLOW)
    return done.returncode, done.stdout + done.stderr


def changed(node, name):
    """`piko server reload` or `upgrade`, which must succeed; "new workers" is a reload with new ones."""
    status, text = command(node, *(["reload", "--new-workers"] if name == "new workers" else [name]))
    assert status == 0, text
    return text


def configure(node, text):
    (Path(node.folder.name) / "server.yaml").write_text(text)


def workers(node):
    status, text = command(node, "info", "--json")
    assert status == 0, text
    return json.loads(text)["workers"]


def generations(node):
    return [worker["generation"] for worker in workers(node)]


def wait_for_generations(node, count, timeout=20):
    # Each poll starts a program.
    wait_until(lambda: len(set(generations(node))) == count, timeout * SLOW, every=0.05, slowest=0.5,
               what=lambda: f"{count} generations alone: {workers(node)}")


def compiled(path, source):
    """A small program in C, in place of one of ours."""
    compiler = shutil.which("clang") or shutil.which("cc")
    if compiler is None:
        pytest.skip("there is no C compiler")
    path.unlink(missing_ok=True)
    subprocess.run([compiler, "-x", "c", "-o", path, "-"], input="#include <unistd.h>\n#include <sys/stat.h>\n" + source, text=True, check=True)


def broken_programs(folder, kind):
    """A folder of programs that can't take over."""
    folder.mkdir()
    for name in ["piko", "piko-supervisor", "piko-worker"]:
        shutil.copy(BIN / name, folder / name)
    supervisor, worker = folder / "piko-supervisor", folder / "piko-worker"
    if kind == "missing":
        supervisor.unlink()
    elif kind == "not executable":
        supervisor.chmod(0o644)
    elif kind == "other format":
        supervisor.write_bytes(b"\x7fELFnothing of use")
    elif kind == "ends":
        compiled(supervisor, "int main(void) { return 3; }")
    elif kind == "hangs":
        compiled(supervisor, "int main(void) { for (;;) pause(); }")
    elif kind == "no worker":
        worker.unlink()
    elif kind == "worker ends":
        compiled(worker, "int main(void) { return 4; }")
    elif kind == "only the trial's worker runs":
        compiled(worker, f"""int main(int count, char **words) {{
            (void)count;
            if (mkdir("{folder}/tried", 0700) == 0) execv("{BIN}/piko-worker", words);
            return 5;
        }}""")
    elif kind == "too old":
        # A trial run writes its report to descriptor 5.
        report = json.dumps({"ok": True, "version": "0.11.0"})
        compiled(supervisor, f"int main(void) {{ return write(5, {json.dumps(report)}, {len(report)}) < 0; }}")
    return folder / "piko"
