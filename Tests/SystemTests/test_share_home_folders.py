"""No way of naming a folder publishes a whole home folder."""

import os
import pwd
import socket
import subprocess

import pytest

import abilities
from peer.http1 import request
from programs import BIN, SLOW


@pytest.fixture
def home(tmp_path):
    path = tmp_path / "users" / "ada"
    (path / "site").mkdir(parents=True)
    (tmp_path / "link").symlink_to(path.parent)
    return path


def attempt(*words, cwd=None, before=(), **environment):
    """The agent has no server, so a folder that is wrongly accepted stays private."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        done = subprocess.run([*before, BIN / "piko", *words, "--connect.url", f"http://127.0.0.1:{closed.getsockname()[1]}"], cwd=cwd,
                              capture_output=True, text=True, env={"PATH": os.environ["PATH"], **environment}, timeout=20 * SLOW)
    assert done.returncode != 0
    return done.stderr


def is_refused(folder, **options):
    return "would publish all of" in attempt("agent", "http", "name", folder, **options)


def test_the_home_folder_and_those_above_it_are_refused(home, tmp_path):
    for folder in (".", "..", "../..", "./site/../..", f"{home}/", home.parent, tmp_path / "link", tmp_path / "link" / "ada", "/", "//."):
        assert is_refused(folder, cwd=home, HOME=home), folder
    assert is_refused(home.parent, HOME=tmp_path / "link" / "ada")
    assert "would publish all of" in attempt("http", "users", cwd=tmp_path, HOME=home)


def test_the_guard_does_not_depend_on_the_home_variable(home):
    usual = [path for path in ("/", "/home", "/root", pwd.getpwuid(os.geteuid()).pw_dir) if os.access(path, os.R_OK | os.X_OK)]
    for folder in usual:
        assert is_refused(folder) and is_refused(folder, HOME="") and is_refused(folder, HOME=home), folder
    assert is_refused(home, HOME="/root", SUDO_HOME=home)
    other = next(user for user in pwd.getpwall() if user.pw_dir not in usual and os.access(user.pw_dir, os.R_OK | os.X_OK))
    assert is_refused(other.pw_dir, HOME="/root", SUDO_UID=str(other.pw_uid))


def test_a_bind_mount_is_the_same_folder(home, tmp_path):
    (tmp_path / "mount").mkdir()
    mount = ["unshare", "-rm", "sh", "-c", 'mount --bind users mount && exec "$@"', "sh"]
    abilities.USER_NAMESPACES.require()
    assert is_refused("./mount", cwd=tmp_path, before=mount, HOME=home)


def test_a_file_cannot_name_a_folder(home, tmp_path):
    (tmp_path / "agent.yaml").write_text(f"listeners: [{{endpoint_id: name, addr: {home.parent}}}]")
    assert "listeners.0.addr" in attempt("agent", "start", "--config.path", tmp_path / "agent.yaml", HOME=home)


@pytest.mark.parametrize("transport", ["direct"])
@pytest.mark.parametrize("name", ["ada/site", "ad"])
def test_folders_inside_and_beside_it_are_shared(node, real_agent, endpoint, host, home, name):
    folder = home.parent / name
    folder.mkdir(exist_ok=True)
    (folder / "index.html").write_text("page")
    real_agent(node.upstream, "http", endpoint, folder, environment={"HOME": str(home)})
    assert request(node.proxy, host=host).body == b"page"
