"""Clients send their tokens to the server's own names, so a tenant's wildcard route must not cover them."""

import json

import pytest

from peer.http1 import request
from support.claims import served, setup  # noqa: F401
from support.reload import command, configure
from support.tenants import KEYS


def config(public_host):
    def tenant(name, **keys):
        return {"id": name, "auth": {"hmac_secret_key": KEYS[name]}, "public": True, **keys}
    return json.dumps({
        "proxy": {"public_url": f"http://{public_host}", "advertise_addr": "node.wild.test:8000", "reconnect_wait": "0s",
                  "tls": {"client": {"server_name": "routed.wild.test"}},
                  "routes": [{"host": host, "endpoint_id": "beta/web"} for host in ("routed.wild.test", "*.operator.test")]},
        "upstream": {"tenants": [tenant("acme", routes=[{"host": "*.wild.test", "endpoint_id": "web"}]), tenant("beta")]},
    })


@pytest.mark.parametrize("transport", ["direct"])
def test_a_tenants_wildcard_skips_the_servers_names(new_node, setup):  # noqa: F811
    node = new_node(config=config("gateway.wild.test"))
    for name in "acme", "beta":
        setup.offer(node, "web", "kind=http", key=KEYS[name], tenant=name)

    def asking_for_beta(*labels):
        headers = [("x-piko-tenant-id", "beta"), ("x-piko-endpoint", "web")]
        return [request(node.proxy, host=f"{label}.wild.test", headers=headers).body.decode() for label in labels]
    assert asking_for_beta("Gateway", "node", "shop") == ["beta", "beta", "acme"]
    configure(node, config("shop.wild.test"))
    assert command(node, "reload")[0] == 0
    assert asking_for_beta("gateway", "node", "shop") == ["acme", "beta", "beta"]

    # The operator may route these names.
    configure(node, config("gateway.operator.test"))
    assert command(node, "reload")[0] == 0
    assert served(node.proxy, "routed.wild.test") == served(node.proxy, "gateway.operator.test") == "beta"
