"""What a user who has logged in is told: a name that works, a forgotten --profile, and the addresses of an installed share."""
# ruff: noqa: F811

import json
import os
import re
import socket

import pytest

import abilities
from peer.http1 import wait_until
from programs import BIN
from support.domain import DEADLINE, Laptop, new_site  # noqa: F401
from support.ports import free_port
from support.terminal import Terminal

# It starts nothing, and shows the report of an agent that the test runs.
SYSTEMCTL = '#!/bin/sh\nmkdir -p /run/piko-share-home && cp report.json /run/piko-share-home\n'
MACHINE = 'mount --bind etc /etc/systemd && mount -t tmpfs none /run && mkdir -p /run/systemd/system && systemctl && exec "$@"'


@pytest.fixture
def laptop(new_site, program, tmp_path):
    """Logged in as ada. The operator has given ada-game a public port."""
    config = tmp_path / "server.yaml"
    config.write_text("{}")
    site, one = new_site("--config.path", config), Laptop(tmp_path / "home", program)
    assert one.log_in(site, site.invite("ada")).returncode == 0
    one.public_port = free_port()
    config.write_text(f"proxy.ports: [{{bind_addr: ':{one.public_port}', endpoint_id: ada-game}}]")
    assert one.run("server", "reload", *site.control).returncode == 0
    return one


def test_a_refused_name_gets_one_that_works(laptop):
    assert laptop.start("http", "myapp", free_port()).wait_log("connect failed")["hint"] == "use a name such as ada-myapp"
    laptop.share("http", "ada-myapp", free_port())


def test_a_file_without_a_server_names_the_profile(laptop, tmp_path):
    (tmp_path / "agent.yaml").write_text(f"listeners: [{{endpoint_id: ada-web, addr: {free_port()}}}]")
    start = ["agent", "start", "--config.path", tmp_path / "agent.yaml"]
    # A silent proxy keeps the agent away from whatever listens on this machine's port 8001.
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        agent = laptop.start(*start, "--connect.proxy-url", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        assert "--profile default" in agent.wait_log("the agent does not use your login")["hint"]
        assert agent.stop() == 0
    assert not laptop.share(*start, "--profile", "default").logged("the agent does not use your login")


@abilities.USER_NAMESPACES.needed
def test_an_installed_share_shows_each_endpoint_and_its_public_port(laptop, program, service, tmp_path):
    port, report = service().port, tmp_path / "report.json"
    listeners = [{"endpoint_id": f"ada-{number}", "addr": port} for number in range(5)]
    listeners.append({"endpoint_id": "ada-game", "addr": port, "protocol": "tcp"})
    (tmp_path / "home.yaml").write_text(json.dumps({"listeners": listeners}))
    start = ["agent", "start", "--config.path", tmp_path / "home.yaml", "--profile", "default"]
    program(*start, environment={**laptop.environment, "PIKO_REPORT_FILE": str(report)})
    wait_until(lambda: report.exists() and json.loads(report.read_text())["state"] == "online", DEADLINE)
    wait_until(lambda: "public port" in laptop.run("status").stdout, DEADLINE, "the server's list", 0.2)
    (tmp_path / "etc/system").mkdir(parents=True)
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "XDG_CONFIG_HOME": str(laptop.home / ".config")}

    def screen(*words):
        command = ["unshare", "-rm", "sh", "-c", MACHINE, "sh", BIN / "piko"]
        return Terminal("service", *words, columns=80, command=command, cwd=tmp_path, env=environment).screen()

    installed, listed = screen("install", "--name", "home", *start), screen("list")
    for text in installed, listed:
        assert re.search(r"ONLINE +ADDRESS\n(?s:.*)ada-4 +https://ada-4\.localhost", text), text
        assert max(map(len, text.splitlines())) <= 80, text
    assert f"the public port tcp://ada-game.localhost:{laptop.public_port}" in installed
    (share,) = json.loads(screen("list", "--json"))
    assert (share["name"], share["state"], len(share["endpoints"])) == ("home", "online", 6)
