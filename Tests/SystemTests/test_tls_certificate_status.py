"""An address without a certificate is never shown as working. Its user and the operator both read the cause."""
# ruff: noqa: F811

import json
import re
import subprocess

import pytest

from clusters import wait_all_active
from peer.http1 import wait_until
from programs import SLOW
from support.acme import DOMAIN, KEY, issued, listed, setup  # noqa: F401
from support.acme_ca import Refusal
from support.domain import piko
from support.reload import changed, command, configure
from support.tokens import token

PRIVATE = "secret.other-customer.test"


@pytest.fixture
def share(program):
    def start(node, name, *flags):
        own = token(KEY, piko={"hosts": ["*"]}, sub=name)
        return program("agent", "http", name, 1, "--connect.url", node.upstream_url, "--connect.token", own, "--log.format=plain", *flags)

    return start


def shows(agent, text):
    wait_until(lambda: re.search(text, agent.log), 15 * SLOW, agent.tail, 0.05)


def test_the_user_and_the_operator_read_each_cause(setup, share):
    ca = setup.ca
    ca.invalid = {f"dns.{DOMAIN}": Refusal("dns", PRIVATE), f"port.{DOMAIN}": Refusal("connection", PRIVATE)}
    ca.refusals[f"limit.{DOMAIN}"] = Refusal("rateLimited", PRIVATE, 429, {"Retry-After": 7200})
    ca.refusals[f"bank.{DOMAIN}"] = Refusal("rejectedIdentifier", PRIVATE)
    # What the user reads, and what the operator reads.
    causes = {
        "dns": ("DNS record is missing", "add an A or AAAA record"),
        "port": ("must open the port", "open port"),
        "limit": ("rate limit.*next attempt at", "the CA's rate limit"),
        "bank": ("does not certify this name", "does not issue for this name"),
        "my_app": ("no CA certifies this name", "no CA certifies this name"),
    }
    node = setup.node(setup.config(), workers=2)
    issued(node, DOMAIN)
    agents = {name: share(node, name) for name in causes}

    def all_know():
        return all(re.search(f"Problem: No certificate for {name}.{DOMAIN}: .*{causes[name][0]}", agents[name].log) for name in causes)

    wait_until(all_know, 15 * SLOW, lambda: "\n".join(agent.tail() for agent in agents.values()), 0.05)
    code, text = command(node, "diagnose", "--output=json")
    hints = {check["found"].split(".")[0]: check["hint"] for check in json.loads(text)["checks"] if check["result"] == "fail"}
    assert code == 1 and hints.keys() == causes.keys(), text
    for name, agent in agents.items():
        assert causes[name][1] in hints[name]
        assert set(re.findall(r"[\w.-]+\.test", agent.log)) == {f"{name}.{DOMAIN}"}
        assert "online" not in agent.log and "https://" not in agent.log

    changed(node, "new workers")
    ca.invalid.clear()
    command(node, "certificates", "--retry")
    shows(agents["dns"], f"Status: online.*\nAddress: https://dns.{DOMAIN}")
    assert setup.serial(node, f"dns.{DOMAIN}") and "online" not in agents["limit"].log


def test_an_agent_follows_the_order_of_another_node(setup, share, clusters):
    proxy = {"public_url": f"https://*.{DOMAIN}", "tls": {"client": {"insecure_skip_verify": True}}}
    setup.ca.validates.clear()
    keys = f"cluster: {{gossip: {{secret_keys: [{'k' * 43}=]}}}}\n"
    first = clusters.node(config=setup.config(proxy) + keys)
    second = clusters.node(join=[first], config=setup.config(proxy, state="second") + keys)
    wait_all_active([first, second])
    setup.ca.invalid["shop.customer.test"] = Refusal("caa", "forbidden")
    agents = [share(node, "shop", "--host", "shop.customer.test") for node in (first, second)]
    unattended = share(second, "shop", "--host", "shop.customer.test", "--log.format=json")
    for agent in agents:
        shows(agent, "Status: waiting for a certificate")
    setup.ca.validates.set()
    assert "a CAA record" in unattended.wait_log("^no certificate$", addr="shop.customer.test")["err"]
    for agent in agents:
        shows(agent, "No certificate for shop.customer.test: a CAA record")
    setup.ca.invalid.clear()
    command(first, "certificates", "--retry")
    for agent in agents:
        shows(agent, "Address: https://shop.customer.test")


def test_check_and_diagnose_use_the_running_servers_settings(setup):
    routes = [{"host": host, "endpoint_id": "shop"} for host in ("*.eu.example.test", "my_shop.example.test")]
    node = setup.node(setup.config({"routes": routes}))
    assert {name: row["state"] for name, row in listed(node).items()} == {route["host"]: "failed" for route in routes}
    code, text = command(node, "check")
    assert code == 0 and "*.eu.example.test gets no certificate: a wildcard needs acme.dns" in text
    assert re.search(r"^fail +certificate +\*.eu.example.test", command(node, "diagnose")[1], re.M)
    assert "running server" in command(node, "check", "--config.path", f"{node.folder.name}/server.yaml")[1]
    other = setup.storage.parent / "other.yaml"
    other.write_text("server: {workers: 3}")
    for flags in ["--server.workers=3"], ["--config.path", other]:
        assert not re.search("running server|eu.example.test", command(node, "check", *flags)[1])
    configure(node, "proxy: {misspelt: 1}")
    code, text = command(node, "check")
    assert code == 1 and "misspelt" in text


@pytest.mark.parametrize(("usage", "verdict"), [("serverAuth,clientAuth", "ok"), ("serverAuth", "fail")])
def test_a_nodes_certificate_must_suit_a_client(tmp_path, usage, verdict):
    key, cert = tmp_path / "key", tmp_path / "cert"
    request = f"openssl req -x509 -newkey ed25519 -nodes -days 90 -subj /CN=node -addext extendedKeyUsage={usage}"
    subprocess.run([*request.split(), "-keyout", key, "-out", cert], check=True, capture_output=True)
    files = {"cert": cert, "key": key, "client-cas": cert, "client.root-cas": cert, "client.cert": cert, "client.key": key}
    flags = [f"--proxy.tls.{name}={file}" for name, file in files.items()] + [f"--server.control-socket={tmp_path}/s"]
    flags += [f"--{port}.bind-addr=127.0.0.1:0" for port in ("proxy", "upstream", "admin", "cluster.gossip")]
    assert re.search(rf"^{verdict} +proxy.tls.client ", piko("server", "diagnose", *flags).stdout, re.M)
    assert ("private CA" in piko("server", "check", *flags).stdout) == (verdict == "fail")


@pytest.mark.parametrize(("seed", "count"), [(None, 1), (bytes(range(1, 33)), 3)], ids=["new seed", "seed of 0.3.0"])
def test_spellings_of_a_port_share_a_name_unless_users_have_them_already(node, program, tmp_path, seed, count):
    if seed:
        (tmp_path / "piko").mkdir()
        (tmp_path / "piko/name-seed").write_bytes(seed)
    agents = [
        program("agent", "http", service, "--connect.url", node.upstream_url, environment={"XDG_STATE_HOME": str(tmp_path)})
        for service in ("1", "localhost:1", "127.0.0.1:1")
    ]
    assert len({agent.wait_log("^connected")["endpoint-id"] for agent in agents}) == count
