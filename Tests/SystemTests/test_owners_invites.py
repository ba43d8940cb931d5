"""What invited users are told, and invites by SSH key with real key files and a real `sshd -T`."""

import contextlib
import subprocess
from pathlib import Path

import pytest

import abilities
from peer import http1
from programs import BIN, address_of
from support.api import admin_of
from support.domain import DEADLINE, Laptop, Site, piko, succeeds

CONFINEMENT = (Path(__file__).parents[2] / "packaging/debian/sshd.conf").read_text()


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    one = Site(tmp_path_factory.mktemp("site"))
    yield one
    one.stop()


@pytest.fixture
def laptop(tmp_path, program):
    return Laptop(tmp_path / "home", program)


def refusal(program):
    line = program.wait_log("connect failed")
    return f"{line['err']}; {line.get('hint', '')}"


def refusal_of_forward(laptop, name):
    forward = laptop.start("forward", "127.0.0.1:0", name, "--profile", "default")
    with contextlib.suppress(ConnectionResetError), http1.Connection(address_of(forward.wait_log("listening")["addr"]), DEADLINE):
        forward.wait_log("connect failed")
    return refusal(forward)


def test_a_refusal_says_what_the_invite_covers_and_whom_to_ask(site, laptop):
    assert laptop.log_in(site, site.invite("ada", "--max-endpoints", 1)).returncode == 0
    for words, advice in [("http shop 1", "covers ada and ada-*"), ("http ada 1 --host shop.test", "piko users invite ada --host"),
                          ("tcp ada 1 --port any", "piko users invite ada --port")]:
        said = refusal(laptop.start(*words.split()))
        assert advice in said and "piko token" not in said and "piko.endpoints" not in said
    assert "covers ada and ada-*" in refusal_of_forward(laptop, "shop")
    laptop.share("http", "ada", 1)
    assert "piko users change --max-endpoints" in refusal(laptop.start("http", "ada-two", 1))


def test_a_revoked_user_is_told_so(site, laptop):
    token = site.invite("eve")
    assert laptop.log_in(site, token).returncode == 0
    running = laptop.share("http", "eve", 1)
    succeeds("users", "revoke", "eve", *site.control)
    for said in refusal(running), refusal(laptop.start("http", 1)), refusal_of_forward(laptop, "eve"), laptop.log_in(site, token).stderr:
        assert "is revoked" in said and "piko users invite" in said
    # Only the holder of the real token learns it.
    forged = laptop.log_in(site, token.split("~")[0][:-8] + "A" * 8).stderr
    assert "invalid token" in forged and "revoked" not in forged


def test_login_refuses_a_damaged_token(site, laptop):
    token = site.invite("cut")
    middle = token.index("~")
    damaged = [token[:end] for end in (100, middle - 1, middle + 1, middle + 50, token.rindex("."), -10, -3, -1)]
    damaged += [token + "A", token + ".", token[:-80] + token[-79:], token[:-20] + "\n" + token[-20:],
                token[:middle + 1] + site.invite("cut").split("~")[1]]
    assert [laptop.log_in(site, text).returncode for text in damaged] == [1] * len(damaged)
    assert not laptop.home.exists()
    assert "no part for piko connect" in laptop.log_in(site, token[:middle]).stdout
    assert "Warning" not in laptop.log_in(site, token).stdout


@pytest.fixture
def invite_by_key(site, tmp_path):
    """Runs the command with its own /etc/ssh, /var/lib, user piko-ssh, and a /run without /run/sshd."""
    abilities.NAMESPACES.require()
    abilities.PROGRAMS["sshd"].require()
    abilities.PROGRAMS["puttygen"].require()
    users = [line for line in Path("/etc/passwd").read_text().splitlines() if not line.startswith("piko-ssh:")]
    (tmp_path / "passwd").write_text("\n".join([*users, "piko-ssh:*:4100:4100::/var/lib/piko-ssh:/bin/sh\n"]))
    new_key(tmp_path / "ssh_host_ed25519_key", "ed25519")
    mounts = "mount -n --bind passwd /etc/passwd; mount -n --bind . /etc/ssh; mount -nt tmpfs none /var/lib; mount -nt tmpfs none /run"

    def invite(key, configuration=CONFINEMENT, then="true"):
        (tmp_path / "sshd_config").write_text(configuration)
        (tmp_path / "sent").write_bytes(key)
        return subprocess.run(["unshare", "--mount", "sh", "-ec", f'{mounts}; "$@"; {then}', "sh", BIN / "piko", "users", "invite", "bob",
                               "--ssh-key", "sent", *site.control],
                              cwd=tmp_path, capture_output=True, text=True, timeout=DEADLINE)
    return invite


def new_key(path, kind):
    subprocess.run(["ssh-keygen", "-q", "-N", "", "-C", "bob", "-f", path, "-t", *kind.split()], check=True)
    return path.with_suffix(".pub").read_bytes()


def test_keys_of_openssh_and_putty_are_installed(invite_by_key, tmp_path):
    for number, kind in enumerate(["rsa -b 1024", "ecdsa -b 256", "ecdsa -b 384", "ecdsa -b 521", "ed25519"]):
        key = new_key(path := tmp_path / f"key{number}", kind)
        for sent in key, key.decode().encode("utf-16"), subprocess.check_output(["puttygen", path, "-O", "public"]):
            done = invite_by_key(sent)
            assert done.returncode == 0 and key.decode() in done.stderr, done.stderr
        for sent, reason in (key[:70], "is damaged"), (path.read_bytes(), "is a private key"):
            done = invite_by_key(sent)
            assert done.returncode == 1 and reason in done.stderr


def test_revoking_removes_the_key_even_of_a_user_who_has_ended(invite_by_key, site, tmp_path):
    key = new_key(tmp_path / "key", "ed25519")
    revoke = f'"$1" users revoke bob --server.control-socket {site.control[1]}; test ! -s /var/lib/piko-ssh/authorized_keys'
    remote = admin_of(site)
    for before in "true", f'PIKO_ADMIN_KEY={remote.credential} "$1" users revoke bob --server.url {remote.url}':
        done = invite_by_key(key, then=f"{before}; {revoke}")
        assert done.returncode == 0 and "The SSH key is removed" in done.stderr, done.stderr
    assert "bob had an SSH key" in done.stderr
    # With the key gone, nothing is left to revoke.
    assert invite_by_key(key, then=f"{revoke}; {revoke}").returncode == 1


def test_only_a_node_installs_a_key(site, tmp_path):
    remote = admin_of(site)
    words = ["users", "invite", "far", "--ssh-key", tmp_path / "key.pub", "--server.url", remote.url]
    done = piko(*words, environment={"PIKO_ADMIN_KEY": remote.credential})
    assert done.returncode == 1 and "run it there as root" in done.stderr
    remote("POST", "users/far/ssh-invites", {}, status=403)
    assert "far" not in remote.names("users")


def test_the_command_names_a_port_where_sshd_confines_the_user(invite_by_key, tmp_path):
    key = new_key(tmp_path / "key", "ed25519")
    for start, status, expected in [
        ("", 0, "=no -R "), ("Port 2222", 0, " -p 2222 "), ("ListenAddress 0.0.0.0:2222", 0, " -p 2222 "),
        ("ListenAddress 127.0.0.1:22\nListenAddress [::]:2222", 0, " -p 2222 "), ("ListenAddress 127.0.0.1", 0, "only on loopback"),
        ("Port 22\nPort 2222\nMatch LocalPort 2222\nX11Forwarding no", 0, "=no -R "),
        ("Match LocalAddress 192.0.2.7\nX11Forwarding no\nMatch RDomain blue\nX11Forwarding no", 0, "=no -R "),
        ("Port 22\nPort 2222\nMatch LocalPort 22\nAuthorizedKeysFile none", 0, " -p 2222 "),
        ("Port 22\nPort 2222\nMatch LocalPort 2222\nAllowTcpForwarding yes", 1, "does not confine the user piko-ssh on port 2222"),
        ("Prot 22", 1, "Prot"),
    ]:
        done = invite_by_key(key, f"{start}\n{CONFINEMENT}")
        assert done.returncode == status and expected in done.stdout + done.stderr, (start, done.stderr)
        assert status or ":127.0.0.1:3000 " in done.stdout
