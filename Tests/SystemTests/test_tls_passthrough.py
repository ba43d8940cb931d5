"""The proxy port passes TLS through to users and public tenants, and never to a private tenant."""
# ruff: noqa: F811

import json

from peer.hello import client_hello
from peer.http1 import Connection, wait_until
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.services import demo  # noqa: F401
from support.tcp_ports import echoes
from support.tenants import CLIENT_KEY, KEYS, import_tenants
from support.tokens import token

GUARDS = {"acme": {"proxy_auth": {"hmac_secret_key": CLIENT_KEY}}, "beta": {"public": True}}
TENANTS = {name: {"auth": {"hmac_secret_key": KEYS[name]}, "domains": [f"{name}.{DOMAIN}"], **GUARDS[name]} for name in GUARDS}


def reaches_the_service(client, name):
    hello = client_hello(f"{name}.{DOMAIN}")
    client.send(hello)
    return client.read_exactly(6) == hello[:6] and client.read_exactly(len(hello) - 6) == hello[6:]


def passed_through(node):
    found = []
    for name in ("ada", "db.acme", "db.beta"):
        with Connection(node.address, DEADLINE) as client:
            if reaches_the_service(client, name):
                found.append(name)
    return found


def works(result):
    assert result.returncode == 0, result.stderr


def test_the_first_tenants(joined, program, demo):
    (node,) = joined(1).nodes
    program("agent", "tls", "ada", demo[1], *node.agent_flags(node.invite("ada"))).wait_log("^connected")
    with Connection(node.address, DEADLINE) as visitor:
        assert reaches_the_service(visitor, "ada")
        import_tenants(node, TENANTS)
        for name in GUARDS:
            program("agent", "tls", "db", demo[1], *node.agent_flags(token(KEYS[name])), "--connect.tenant-id", name).wait_log("^connected")
        assert passed_through(node) == ["ada", "db.beta"]

        works(node.apply({"proxy": {"tls": {"passthrough": True}}}))
        assert passed_through(node) == ["ada", "db.beta"]
        ways = json.loads(succeeds("explain", "acme/db", "--json", *node.control))["ways"]
        assert "passes no TLS through" in str(ways)
        explained = json.loads(succeeds("explain", f"https://db.beta.{DOMAIN}", "--json", *node.control))
        assert (explained["endpoint"], explained["way"]) == ("beta/db", "name")
        assert "TLS is passed through to the service." in explained["notes"]
        with Connection(node.address, DEADLINE) as stranger:
            assert reaches_the_service(stranger, "db.beta")
            succeeds("tenants", "put", "beta", "--public=false", *node.control)
            assert stranger.ends(DEADLINE)

        works(node.run("upgrade"))
        assert passed_through(node) == ["ada"]
        assert echoes(visitor)
        succeeds("tenants", "put", "beta", "--public", *node.control)
        wait_until(lambda: passed_through(node) == ["ada", "db.beta"], DEADLINE, every=0.2)
        with Connection(node.address, DEADLINE) as stranger:
            assert reaches_the_service(stranger, "db.beta")
            works(node.apply({"proxy": {"tls": {"passthrough": False}}}))
            assert visitor.ends(DEADLINE) and stranger.ends(DEADLINE)
        assert passed_through(node) == []
