"""`check`, a reload, a tenant's file and a claim give the same answer about a host, whoever owns it."""

import json
from pathlib import Path

import pytest

from peer.http1 import wait_until
from programs import SLOW
from support.claims import served, setup  # noqa: F401
from support.commands import run
from support.reload import command, configure
from support.tenants import KEYS, folder  # noqa: F401

FREE = "shop.free.test"
OWN = ["agents.own.test", "login.own.test", "nodes.own.test", "advertised.own.test"]
OTHERS = ["routed.operator.test", "usual.public.test", "routed.beta.test", "x.wild.test", "x.beta-domain.test", "x.beta-url.test"]

@pytest.fixture
def transport():
    return "direct"

def routes(*hosts):
    return [{"host": host, "endpoint_id": "web"} for host in hosts]

def tenant(name, **keys):
    return {"id": name, "auth": {"hmac_secret_key": KEYS[name]}, "public": True, **keys}

def config(tmp_path, *tenants, routed="routed.operator.test", **upstream):
    (tmp_path / "key").write_text("k" * 44)
    beta = tenant("beta", routes=routes("routed.beta.test", "*.wild.test"), domains=["beta-domain.test"], public_url="https://*.beta-url.test")
    provider = {"id": "p", "issuer": "https://127.0.0.1:1", "client_id": "piko"}
    return json.dumps({
        "proxy": {"public_url": "https://*.public.test", "routes": [{"host": routed, "endpoint_id": "beta/web"}], "reconnect_wait": "0s",
                  "advertise_addr": "advertised.own.test:8000", "tls": {"client": {"server_name": "Nodes.Own.Test"}}},
        "server": {"state_dir": str(tmp_path)},
        "upstream": {"host": "agents.own.test", "tenants": [beta, *tenants], **upstream},
        "login": {"host": "login.own.test", "key_files": [str(tmp_path / "key")], "providers": [provider]},
    })

def check(node):
    return run("server", "check", "--config.path", Path(node.folder.name) / "server.yaml")

def test_check_a_reload_and_a_claim_agree(new_node, setup, tmp_path):  # noqa: F811
    node = new_node(config=config(tmp_path, tenant("acme", claims={"hosts": ["*"]})))
    node.expected_errors.append("routes")
    for host in [*OWN, *OTHERS, FREE]:
        claim = setup.offer(node, "web", f"host={host}", key=KEYS["acme"], tenant="acme")
        assert claim.startswith("4") == (host != FREE), (host, claim)
        configure(node, config(tmp_path, tenant("acme", routes=routes(host))))
        checked, (status, said) = check(node), command(node, "reload")
        assert checked.returncode == status == (host != FREE), (host, checked.stderr, said)
        assert host == FREE or host in checked.stderr and host in said
    configure(node, config(tmp_path, routed="login.own.test"))
    assert "login.host" in check(node).stderr and "login.host" in command(node, "reload")[1]

@pytest.mark.parametrize("in_file", [False, True])
def test_a_start_drops_only_the_routes_for_own_names(new_node, setup, folder, tmp_path, in_file):  # noqa: F811
    acme = tenant("acme", routes=routes(*OWN, FREE))
    (folder.path / "acme.yaml").write_text(json.dumps(acme))
    node = new_node(config=config(tmp_path, tenants_dir=str(folder.path)) if in_file else config(tmp_path, acme))
    node.expected_errors.append("own name")
    setup.offer(node, "web", "kind=http", key=KEYS["acme"], tenant="acme")
    assert [host for host in [*OWN, FREE] if served(node.proxy, host) == "acme"] == [FREE]
    for host in OWN:
        assert any(line["level"] == "error" and host in line.get("err", "") for line in node.logged())
    assert "own name" in check(node).stderr

# The ways in which a tenant's file owns the host x.NAME.test.
OWNS = {"route": "routes: [x.{}.test=web]", "wildcard": 'routes: ["*.{}.test=web"]', "domain": "domains: [{}.test]", "url": "public_url: https://*.{}.test"}

def start(new_node, setup, folder):  # noqa: F811
    node = new_node(workers=1, config=setup.config(upstream=f"tenants_dir: {folder.path}"))
    node.expected_errors.append("file rejected")
    return node

def test_the_first_owner_stays_for_the_server_a_restart_and_check(new_node, setup, folder):  # noqa: F811
    pairs = [(old, new) for old in OWNS for new in OWNS if {old, new} not in ({"url"}, {"url", "domain"})]
    for old, new in pairs:
        folder.write("beta", OWNS[old].format(old + new), name=f"old-{old}{new}")
    node = start(new_node, setup, folder)
    for old, new in pairs:
        folder.write("acme", OWNS[new].format(old + new), name=f"new-{old}{new}")

    def rejections():
        return [node.wait_log("file rejected", **{"tenant-id": f"new-{old}{new}"})["err"] for old, new in pairs]
    running, checked = rejections(), check(node).stderr
    assert all(text in checked for text in running)
    assert node.stop() == 0
    node = start(new_node, setup, folder)
    assert rejections() == running and len(node.logged("file rejected")) == len(pairs)

def test_an_endpoint_claims_its_own_routed_host_behind_the_operators_guard(new_node, setup):  # noqa: F811
    name = f"ingress.{FREE}"
    node = new_node(config=setup.config(proxy=f"routes: [{FREE}={name}, {FREE}/api=api]"),
                    arguments=["--endpoints", "match=ingress*&forward_auth.endpoint_id=gate&forward_auth.path=/"])
    assert all("cannot claim" in setup.offer(node, other, f"host={FREE}") for other in ("web", "api"))
    assert setup.offer(node, name, f"host={FREE}") == "accepted"
    assert served(node.proxy, FREE) != name
    setup.offer(node, "gate", "kind=http")
    wait_until(lambda: served(node.proxy, FREE) == name, 10 * SLOW)

def test_a_broken_file_keeps_its_hosts_until_it_is_removed(new_node, setup, folder):  # noqa: F811
    folder.write("acme", 'claims: {hosts: ["*"]}')
    for way, text in OWNS.items():
        folder.write("beta", text.format(way), name=way)
    assert start(new_node, setup, folder).stop() == 0
    for way in OWNS:
        folder.write("beta", "limts: {}", name=way)
    node = start(new_node, setup, folder)

    def granted():
        return {way for way in [*OWNS, "free"] if setup.offer(node, "web", f"host=x.{way}.test", key=KEYS["acme"], tenant="acme") == "accepted"}
    assert granted() == {"free"}
    (folder.path / "domain.yaml").unlink()
    wait_until(lambda: granted() == {"free", "domain"}, 15 * SLOW)

def test_a_route_in_a_file_waits_for_another_tenants_claim(new_node, setup, folder):  # noqa: F811
    hosts = ["x.exact.test", "x.wild.test", FREE]

    def owners():
        return [served(node.proxy, host) for host in hosts]
    folder.write("acme", 'claims: {hosts: ["*"]}')
    node = start(new_node, setup, folder)
    for host in hosts[:2]:
        setup.offer(node, "web", f"host={host}", key=KEYS["acme"], tenant="acme")
    folder.write("beta", f'routes: [x.exact.test=web, "*.wild.test=web", {FREE}=web]')
    node.wait_log("^tenants updated$")
    assert "piko server release" in node.wait_log("file rejected")["err"] and owners()[:2] == ["acme", "acme"]
    setup.disconnect()
    assert node.stop() == 0
    node = start(new_node, setup, folder)
    for name, key in KEYS.items():
        setup.offer(node, "web", "kind=http", key=key, tenant=name)
    assert owners() == ["acme", "acme", "beta"]
    assert command(node, "release", "--host", hosts[0])[0] == 0
    wait_until(lambda: owners() == ["beta", "acme", "beta"], 15 * SLOW)
    folder.write("acme")
    wait_until(lambda: owners() == ["beta"] * 3, 15 * SLOW)
