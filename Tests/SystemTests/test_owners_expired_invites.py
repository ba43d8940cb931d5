"""A user's expired invites make room for new ones, and nothing that they have opened escapes the operator."""
# ruff: noqa: F811

import time

import jwt

from peer.http1 import wait_until
from support.domain import DEADLINE
from support.users import team  # noqa: F401

INVITES_MAX = 512


def test_a_tunnel_that_outlasts_its_invite_ends_when_the_invite_is_forgotten(team, program):
    """Otherwise it would belong to no user, and no suspension or revocation would end it."""
    node = team.add("--upstream.auth.disable-disconnect-on-expiry")

    def invite(**fields):
        answer = node.ask(command="api", method="POST", target="/api/v1/users/ada/invites", body=fields)
        assert answer["status"] < 300, answer
        return answer["body"]["token"]

    # On a busy machine, a short invite may expire before its agent connects.
    for count, seconds in enumerate([2, 10, 60], 1):  # noqa: B007
        short = invite(expires_in=seconds)
        if node.agent(program, short, "http", "ada", 1, wait="^connected|connect failed").logged("^connected"):
            break
    for _ in range(INVITES_MAX - count):
        invite()
    expiry = jwt.decode(short.split("~")[0], options={"verify_signature": False})["exp"]
    wait_until(lambda: time.time() > expiry + 1, DEADLINE + seconds, "the invite's expiry")
    assert "ada" in node.status("upstream/endpoints")

    invite()
    assert node.change("ada", suspended=True) == 200
    wait_until(lambda: "ada" not in node.status("upstream/endpoints"), DEADLINE, "the tunnel's end")
