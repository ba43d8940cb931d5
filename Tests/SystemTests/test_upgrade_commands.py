"""A command that meets an upgrade gets its own answer or fails. An upgrade that would close the node is refused."""

# ruff: noqa: F811

import contextlib
import os
import re
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import abilities
from peer.http1 import request, wait_until
from programs import BIN, ROOT, address_of, become
from support.control_socket import ControlSocket
from support.domain import DEADLINE, new_site, piko  # noqa: F401
from support.reload import changed, command, compiled

INTERRUPTED = "interrupted by an upgrade"
# Any other command is sent without members.
REQUESTS = {"disconnect": {"endpoint": "nobody"}, "api": {"method": "GET", "target": "/api/v1/access"}}


@pytest.fixture
def transport():
    return "mux"


def socket_commands():
    """The names of all commands, from the rows of the supervisor's operations."""
    names = set()
    for file in (ROOT / "Sources").rglob("*.swift"):
        text = file.read_text()
        names.update(re.findall(r'(?:Operation\(\s*command: |editor\.operation\(\s*)"([\w-]+)"', text))
        for owner, constant in re.findall(r"Operation\(\s*command: (\w+)\.(\w+)", text):
            source = text if owner == "Self" else next((ROOT / "Sources").rglob(f"{owner}.swift")).read_text()
            names.add(re.search(rf'static let {constant} = "([\w-]+)"', source)[1])
    return sorted(names)


def held_programs(folder):
    """Their trial run lasts until the file `go` exists."""
    folder.mkdir()
    (folder / "piko-supervisor").symlink_to(BIN / "piko-supervisor")
    compiled(folder / "piko-worker", f"""int main(int count, char **words) {{
        (void)count;
        while (access("{folder}/go", F_OK) != 0) usleep(20000);
        return execv("{BIN}/piko-worker", words);
    }}""")
    return folder


def connections_to(path):
    """The listening socket is listed too."""
    return sum(line.endswith(f" {path}") for line in Path("/proc/net/unix").read_text().splitlines()) - 1


def test_each_command_takes_effect_or_fails(new_site, tmp_path):
    site, programs, names = new_site(), held_programs(tmp_path / "next"), socket_commands()
    assert {"apply", "new-keys", "info", "report", "self-check"} <= set(names)
    site.server.expected_errors += ["not reloaded", "not upgraded"]
    (tmp_path / "guard.yaml").write_text("endpoints: [{match: wiki, access: {allow: [192.0.2.0/24]}}]")
    programs_words = [["apply", tmp_path / "guard.yaml"], ["new-keys", "--yes"], ["invite-node"]]
    with contextlib.ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor(4))
        upgrade = stack.enter_context(contextlib.closing(ControlSocket(site.control[1])))
        upgrade.send("upgrade", binary=str(programs))
        site.server.wait_log("^upgrading")
        runs = [pool.submit(piko, "server", *words, *site.control) for words in programs_words]
        wait_until(lambda: connections_to(site.control[1]) + sum(run.done() for run in runs) > len(runs), DEADLINE, "the commands")
        askers = {name: stack.enter_context(contextlib.closing(ControlSocket(site.control[1]))) for name in names}
        for name, asker in askers.items():
            asker.send(name, **REQUESTS.get(name, {}))
        answers = {"drain": askers.pop("drain").answer()}
        (programs / "go").touch()
        assert "from_version" in upgrade.answer()
        answers |= {name: asker.answer() for name, asker in askers.items()}

    for name, answer in answers.items():
        assert "from_version" not in answer and "unknown command" not in answer.get("error", ""), (name, answer)
    # A command gives up by itself if the trial run is slow.
    for run in runs:
        assert run.result().returncode == 1 and re.search(f"{INTERRUPTED}|busy with another change", run.result().stderr), run.result()
        assert "nothing has changed" not in run.result().stderr
    assert answers["disconnect"]["agents"] == 0
    assert answers["drain"] == {"ready": False}
    assert request(address_of(site.ready["admin_addr"]), target="/ready", host="localhost").status == 503


@abilities.OTHER_USERS.needed
def test_a_state_folder_that_cannot_be_entered_refuses_the_upgrade(public_folder, new_node, tunnel, host, program):
    user, state = 300_000 + os.getpid() % 100_000, public_folder / "state"
    state.mkdir(0o700)
    os.chown(state, user, user)
    node = new_node(user=user, workers=1, arguments=["--server.state-dir", state])
    node.expected_errors.append(".")
    tunnel(node)
    os.chown(state, 0, 0)

    code, text = command(node, "upgrade")
    assert code == 1 and f"cannot enter {state}" in text and "chown" in text, text
    assert request(node.proxy, host=host).status == 200
    check = program("server", "check", "--server.state-dir", state, before_exec=lambda: become(user))
    assert check.wait() == 0 and f"# Warning: server.state_dir: user {user} cannot enter" in check.output, check.tail()

    os.chown(state, user, user)
    changed(node, "upgrade")
    assert request(node.proxy, host=host).status == 200


@pytest.fixture
def public_folder():
    """Other users can't enter pytest's folders."""
    with tempfile.TemporaryDirectory(prefix="piko-state-") as folder:
        os.chmod(folder, 0o755)
        yield Path(folder)
