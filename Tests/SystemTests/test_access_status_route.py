"""The route of `piko status` follows a tenant's address lists."""

import json

from peer.http1 import Connection
from support.domain import DEADLINE
from support.tenants import CLIENT_KEY, KEYS, credentials

AGENT, CLIENT, STRANGER = SOURCES = "127.0.0.2", "127.0.0.3", "127.0.0.4"


def test_agents_and_clients_each_have_their_own_address_list(new_node):
    acme, beta = (
        {"id": name, "auth": {"hmac_secret_key": KEYS[name]}, "proxy_auth": {"hmac_secret_key": f"{CLIENT_KEY} {name}"}}
        for name in ("acme", "beta")
    )
    acme |= {"access": {"allow": [AGENT]}, "proxy_access": {"allow": [CLIENT]}}
    node = new_node(workers=1, config=json.dumps({"upstream": {"tenants": [acme, beta]}}))

    def statuses(address, headers):
        found = {}
        for source in SOURCES:
            with Connection(address, DEADLINE, source=source) as client:
                found[source] = client.request("GET", "/_piko/v1/status", headers).status
        return found

    assert statuses(node.upstream, credentials("acme")) == {AGENT: 200, CLIENT: 403, STRANGER: 403}
    assert statuses(node.proxy, credentials("acme", f"{CLIENT_KEY} acme")) == {AGENT: 403, CLIENT: 200, STRANGER: 403}
    assert statuses(node.upstream, credentials("beta")) == dict.fromkeys(SOURCES, 200)
    assert statuses(node.proxy, credentials("beta", f"{CLIENT_KEY} beta")) == dict.fromkeys(SOURCES, 200)
