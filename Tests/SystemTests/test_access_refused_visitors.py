"""Visitors whom a rule refuses use none of the owner's quota."""
# ruff: noqa: F811

import time

import jwt
import pytest

from peer import agent as agents
from peer.http1 import connection_ends, response
from support.domain import DEADLINE, succeeds
from support.joined import DOMAIN, joined  # noqa: F401
from support.ports import free_port
from support.tokens import SECRET

RULES = [
    {"match": "ada-office*", "access": {"allow": ["192.0.2.0/24"]}},
    {"match": "ada-staff", "login": {"provider": "work", "email_domains": ["example.com"]}},
    {"match": "ada-asked", "forward_auth": {"endpoint_id": "gate", "path": "/"}},
]


@pytest.fixture
def start(joined, program, service):
    """A factory: a node at which ada may have one request a second."""
    def make(**proxy):
        provider = {"id": "work", "issuer": f"http://127.0.0.1:{free_port()}", "client_id": "piko"}
        login = {"host": f"login.{DOMAIN}", "keys": [SECRET * 2], "providers": [provider]}
        (node,) = joined(1, workers=2).nodes
        token = node.invite("ada")
        applied = node.apply({"endpoints": RULES, "login": login, **({"proxy": proxy} if proxy else {})})
        assert applied.returncode == 0, applied.stderr
        succeeds("users", "change", "ada", "--max-request-rate", 1, *node.control)
        program("agent", "http", "ada-shop", service().port, *node.agent_flags(token)).wait_log("^connected")
        return node
    return make


def statuses(node, name):
    return {node.get(name).status for _ in range(10)}


def test_refused_visitors_leave_the_rate_to_others(start):
    port = free_port()
    node = start(ports=[{"bind_addr": f"127.0.0.1:{port}", "endpoint_id": "ada-office-db"}])
    assert statuses(node, "ada-office") == {403}
    assert statuses(node, "ada-staff") == {401}
    for _ in range(10):
        assert connection_ends(("127.0.0.1", port), DEADLINE)
    assert node.get("ada-shop").status == 200
    assert 429 in statuses(node, "ada-shop")


def test_the_limit_for_each_address_comes_first(start):
    node = start(limits={"max_request_rate_per_ip": 1})
    assert statuses(node, "ada-office") == {403, 429}


def test_the_owners_rate_bounds_forward_auth(start, program, service):
    node = start()
    gate = agents.Recorder(lambda _: response(401, "Unauthorized"))
    token = jwt.encode({"exp": int(time.time()) + 600}, (node.state / "agents.key").read_text().strip())
    program("agent", "http", "gate", service(gate).port, *node.agent_flags(token)).wait_log("^connected")
    begun = time.monotonic()
    assert statuses(node, "ada-asked") == {401, 429}
    assert len(gate.requests) <= 2 + time.monotonic() - begun
