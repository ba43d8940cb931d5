"""The agent of an `ssh -R` user takes no flags from that user, and suggests none."""

import pytest

from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import SLOW
from support.domain import piko
from support.ports import free_port

INVITEE = {"USER": "piko-ssh", "SSH_ORIGINAL_COMMAND": ""}
once = pytest.mark.parametrize("transport", ["direct"])


@pytest.mark.parametrize("words", ["--basic-auth guest:hush", "http 3000 password=hush"])
def test_words_after_the_host_are_refused(words):
    url = f"http://127.0.0.1:{free_port()}"
    result = piko("agent", "http", "eve", free_port(), "--connect.url", url, environment={**INVITEE, "SSH_ORIGINAL_COMMAND": words})
    assert result.returncode == 2 and "takes no flags" in result.stderr
    assert "hush" not in result.stderr


@once
def test_somebodys_own_forced_command_still_works(node, real_agent, service, endpoint):
    real_agent(node.upstream, "http", endpoint, service().port, environment={"USER": "ada", "SSH_ORIGINAL_COMMAND": "piko http 3000"})


@once
def test_the_screen_suggests_no_flag(node, real_agent, service, endpoint, host):
    port = service(agents.Recorder(lambda _: response(403))).port
    served, lost = (
        real_agent(server, "http", endpoint, port, "--log.format", "plain", wait=False, environment=INVITEE)
        for server in (node.upstream, f"http://127.0.0.1:{free_port()}")
    )
    wait_until(lambda: "online" in served.log, 20 * SLOW, served.tail)
    assert request(node.proxy, host=host).status == 403
    wait_until(lambda: "allowed hosts" in served.log, 20 * SLOW, served.tail)
    wait_until(lambda: "Cannot connect" in lost.log, 20 * SLOW, lost.tail)
    assert " --" not in served.log + lost.log
