"""The way to the server through a SOCKS5 proxy."""

# ruff: noqa: F811

import json
import random
import socket
import subprocess
from pathlib import Path

import pytest

import abilities
from peer import agent as agents
from peer.http1 import Connection, request, response, wait_until
from peer.socks_proxy import SocksProxy
from programs import SLOW, Program
from support.connect_proxy import CREDENTIALS, NAME, NO_ENVIRONMENT, PASSWORD, connect_proxy  # noqa: F401
from support.library import start  # noqa: F401
from support.ports import free_port

DEADLINE = 30 * SLOW
URL_CREDENTIALS = "us%20er:p%2540ss%3Aw%2Frd"


@pytest.fixture
def transport():
    return "direct"


def url(address, host=NAME):
    return f"http://{host}:{address[1]}"


def hides_password(program):
    return PASSWORD not in program.log + program.output and "p%2540ss" not in program.log + program.output


def echoes(address):
    data = random.randbytes(50_000)
    with Connection(address, timeout=DEADLINE) as client:
        client.send(data)
        client.finish()
        return client.read_to_end() == data


@pytest.mark.parametrize("scheme", ["socks5", "socks5h"])
def test_the_proxy_resolves_the_name(node, connect_proxy, real_agent, service, endpoint, host, scheme):
    proxy = connect_proxy(kind=SocksProxy, credentials=CREDENTIALS)
    flags = ["--connect.proxy-url", proxy.url(URL_CREDENTIALS).replace("socks5", scheme), "--log.level", "debug"]
    web = service(agents.Recorder(lambda seen: response(body=seen.body)))
    agent = real_agent(url(node.upstream), "http", endpoint, web.port, *flags)
    data = random.randbytes(300_000)
    assert request(node.proxy, "POST", host=host, body=data, timeout=DEADLINE).body == data
    wait_until(lambda: len(proxy.tunnels) > 1, DEADLINE, "a connection beside the session")
    assert set(proxy.targets) == {f"{NAME}:{node.upstream[1]}"} and hides_password(agent)


def test_commands_and_the_library(node, connect_proxy, tunnel, real_forward, program, start, service, endpoint, tmp_path):
    proxy = connect_proxy(kind=SocksProxy)
    flags = ["--connect.proxy-url", proxy.url()]
    diagnose = program("agent", "diagnose", "http", f"{endpoint}-web", service().port, "--connect.url", url(node.upstream), *flags)
    assert diagnose.wait() == 0, diagnose.output
    variables = {**NO_ENVIRONMENT, "HTTP_PROXY": proxy.url(), "XDG_CONFIG_HOME": str(tmp_path)}
    login = program("login", url(node.upstream), "--token", "any", environment=variables)
    assert login.wait() == 0, login.tail()
    tunnel(node, agents.echo)
    assert echoes(real_forward((NAME, node.proxy[1]), endpoint, *flags).address)
    start("load", url(node.proxy), proxy=proxy.url(), count=2, bytes=100_000).expect("ok")


def test_all_proxy_is_ignored(node, connect_proxy, real_agent, endpoint):
    proxy = connect_proxy(kind=SocksProxy)
    # Unlike 127.0.0.1, this address of the machine is not exempt from the proxy variables.
    real_agent(url(node.upstream, "0.0.0.0"), "http", endpoint, 1, environment={**NO_ENVIRONMENT, "ALL_PROXY": proxy.url()})
    assert proxy.targets == []


def test_many_listeners_try_a_wrong_password_once(node, connect_proxy, program, endpoint, tmp_path):
    proxy = connect_proxy(kind=SocksProxy, credentials="us er:another")
    url_file, config = tmp_path / "proxy", tmp_path / "agent.yaml"
    url_file.write_text(proxy.url())
    listeners = [{"endpoint_id": f"{endpoint}-{number}", "addr": 1} for number in range(4)]
    config.write_text(json.dumps({"connect": {"url": url(node.upstream), "proxy_url_file": str(url_file)}, "listeners": listeners}))
    agent = program("agent", "start", "--config.path", config)
    assert "asks for credentials; add them to connect.proxy_url_file" in agent.wait_log("connect failed")["err"]
    url_file.write_text(proxy.url(URL_CREDENTIALS))
    wait_until(lambda: agent.log.count("account is not locked") > 4, DEADLINE, agent.tail)
    assert proxy.logins == [CREDENTIALS] and hides_password(agent)
    assert f"proxy 127.0.0.1:{proxy.port} (connect.proxy_url_file) rejected the credentials" in agent.log
    url_file.write_text(proxy.url("us%20er:another"))
    wait_until(lambda: len(agent.logged("^connected$")) == 4, DEADLINE, agent.tail)


def test_each_bad_reply_names_the_proxy(node, connect_proxy, real_agent, endpoint):
    replies = {
        b"\x05\x02\x00\x01" + bytes(6): "SOCKS status 2 (not allowed); it must allow CONNECT",
        b"\x05\x04": "SOCKS status 4 (host unreachable)",
        b"\x05\x00\x00\x01": "closed the connection before it answered",
        b"HTTP/1.1 400 Bad Request\r\n\r\n": "the answer is not SOCKS5",
    }
    proxy = connect_proxy(kind=SocksProxy, credentials=CREDENTIALS, answers=replies)
    agent = real_agent(url(node.upstream), "http", endpoint, 1, "--connect.proxy-url", proxy.url(URL_CREDENTIALS))
    for line, words in zip(agent.logged("connect failed"), replies.values(), strict=True):
        assert line["err"].startswith(f"proxy 127.0.0.1:{proxy.port} (connect.proxy_url)") and words in line["err"]
    assert hides_password(agent)


@pytest.fixture
def ssh_proxy(tmp_path):
    """The URL of a real `ssh -D`. Its sshd runs on a pipe, with a /run and a list of users of its own."""
    for ability in abilities.NAMESPACES, abilities.OTHER_USERS, abilities.PROGRAMS["sshd"]:
        ability.require()
    key, config, script, users = (tmp_path / name for name in ("key", "sshd_config", "sshd.sh", "passwd"))
    subprocess.run(["ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", key], check=True)
    users.write_text(f"{Path('/etc/passwd').read_text()}tester:*:0:0::/:/bin/sh\n")
    config.write_text(f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\n")
    mounts = f"mount -n --bind {users} /etc/passwd; mount -nt tmpfs none /run; mkdir /run/sshd"
    script.write_text(f"{mounts}; exec /usr/sbin/sshd -i -f {config}")
    port = free_port()
    options = [f"ProxyCommand=unshare --mount sh -e {script}", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "BatchMode=yes"]
    ssh = Program(["ssh", "-F", "none", "-N", "-D", f"127.0.0.1:{port}", "-i", key, *(f"-o{one}" for one in options), "tester@localhost"])

    def listens():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    try:
        wait_until(listens, DEADLINE, ssh.tail)
        yield f"socks5://127.0.0.1:{port}"
    finally:
        ssh.kill()


def test_openssh(node, ssh_proxy, real_agent, real_forward, service, endpoint):
    flags = ["--connect.proxy-url", ssh_proxy]
    real_agent(url(node.upstream, "localhost"), "tcp", endpoint, service(agents.echo).port, *flags)
    forward = real_forward(node.proxy, endpoint, *flags)
    assert all(echoes(forward.address) for _ in range(3))
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        stranded = real_agent(url(closed.getsockname(), "127.0.0.1"), "http", endpoint, 1, *flags, wait=False)
        assert stranded.wait_log("connect failed")["err"].startswith(f"proxy {ssh_proxy.removeprefix('socks5://')} ")
