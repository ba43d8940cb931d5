"""A server does not start where it would serve without its settings, or lose its users."""

import json

import pytest

import abilities
from programs import BIN, Program
from support.domain import own_certificate, piko
from support.ports import free_port
from support.reload import command

CONTAINER = """
mount -t tmpfs none /run; touch /run/.containerenv; mount -t tmpfs none /var/lib
exec env -u KUBERNETES_SERVICE_HOST -u XDG_STATE_HOME -u STATE_DIRECTORY HOME=/ "$@"
"""


def test_a_file_with_only_comments_starts_no_server(tmp_path):
    (tmp_path / "server.yaml").write_text("---\n# proxy:\n#   auth: {hmac_secret_key_file: key}\n")
    for words in ["server", "check"], ["server"]:
        done = piko(*words, "--config.path", tmp_path / "server.yaml")
        assert done.returncode == 1 and "write {}" in done.stderr, done


def test_without_a_domain_a_missing_state_folder_stops_a_check_and_a_start(tmp_path):
    state, file = tmp_path / "disk/state", tmp_path / "server.yaml"
    file.write_text(json.dumps({"server": {"state_dir": str(state)}, "acme": {"accept_terms": True, "directory": "http://127.0.0.1:1/"}}))
    for words in ["server", "check"], ["server"]:
        for done in piko(*words, "--config.path", file), piko(*words, environment={"STATE_DIRECTORY": str(state)}):
            assert done.returncode == 1 and f"{state} does not exist" in done.stderr and "mkdir" in done.stderr, done
    assert not state.parent.exists()


def test_an_upgrade_waits_for_the_state_folder(new_node, tmp_path):
    state = tmp_path / "state"
    state.mkdir()
    node = new_node(workers=1, arguments=["--server.state-dir", state])
    node.expected_errors += ["not upgraded", str(state)]
    state.rename(tmp_path / "away")
    status, text = command(node, "upgrade")
    assert status == 1 and f"{state} does not exist" in text, text
    (tmp_path / "away").rename(state)
    assert command(node, "upgrade")[0] == 0


@abilities.NAMESPACES.needed
@pytest.mark.parametrize("case", ["nothing", "localhost", "named folder", "peers"])
def test_a_container_with_a_domain_needs_a_volume(case):
    flags = {
        "localhost": ["--domain", "piko.localhost"],
        "named folder": ["--server.state-dir", "/var/lib/piko"],
        "peers": ["--cluster.join", f"127.0.0.1:{free_port()}", "--cluster.gossip.secret-keys", "0123456789abcdef" * 2],
    }
    words = ["unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-ec", CONTAINER]
    words += ["sh", BIN / "piko", "server", "--domain", "piko.test", *own_certificate()]
    words += ["--proxy.bind-addr", f"127.0.0.1:{free_port()}", "--admin.bind-addr", "127.0.0.1:0", "--server.workers", 1]
    server = Program([*words, "--cluster.gossip.bind-addr", "127.0.0.1:0", "--io-backend", "epoll", *flags.get(case, [])])
    try:
        if case == "nothing":
            assert server.wait() == 1 and "/var/lib/piko is on no volume" in server.tail()
        else:
            server.wait_log("this node in its cluster")
    finally:
        server.kill()
