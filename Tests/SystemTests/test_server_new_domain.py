"""A new domain would lock out every agent. The operator is warned, and `upstream.host` keeps them online."""

import json

from cryptography.hazmat.primitives.serialization import load_pem_private_key

from peer.http1 import wait_until
from support.acme_ca import pem
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.python_client import PythonLaptop

NEW = "new.localhost"


def add_certificates(cluster):
    """Returns the value of proxy.tls.certs for both domains."""
    folder = cluster.folder
    key = load_pem_private_key((folder / "key").read_bytes(), None)
    for file, name in ("new-apex", NEW), ("new-wildcard", f"*.{NEW}"):
        (folder / file).write_bytes(pem(cluster.ca.sign(name, key.public_key())))
    return [f"{folder}/{file}:{folder}/key" for file in ("apex", "new-apex", "new-wildcard")]


def restart(cluster, *flags):
    first = cluster.nodes[0]
    first.server.stop()
    certificates = ",".join(add_certificates(cluster)[1:])
    first.start(*cluster.first_words, "--domain", NEW, "--proxy.tls.certs", certificates, *flags)


def test_apply_warns_and_the_old_host_keeps_agents_online(joined, program, service, tmp_path):  # noqa: F811
    cluster = joined(2)
    first, second = cluster.nodes
    invite = first.invite("ada")
    settings = {"server.domain": NEW, "proxy.tls.certs": add_certificates(cluster)}
    (file := tmp_path / "new.yaml").write_text(json.dumps(settings))
    for node in cluster.nodes:
        assert f"set upstream.host: {DOMAIN}" in node.run("apply", "--dry-run", file).stderr

    restart(cluster, "--upstream.host", DOMAIN)
    cluster.settle()
    done = first.apply({**settings, "upstream.host": DOMAIN})
    assert done.returncode == 0 and "offline" not in done.stderr, done.stdout + done.stderr
    program("agent", "http", "ada", service().port, *second.agent_flags(invite)).wait_log("^connected")
    for node in cluster.nodes:
        node.wait_status(f"ada.{NEW}")


def test_a_locked_out_agent_learns_why(joined, program, tmp_path):  # noqa: F811
    cluster = joined(1)
    invite = cluster.nodes[0].invite("ada")
    restart(cluster, "--cluster.gossip.bind-addr", "127.0.0.1:0")
    url = f"https://{DOMAIN}:{cluster.port}"
    agent = program("agent", "http", "ada", 1, *cluster.nodes[0].agent_flags(invite, url))
    agent.expected_errors.append("connect failed")
    hint = agent.wait_log("connect failed")["hint"]
    assert "upstream.host" in hint and "8001" not in hint
    assert f"no longer {DOMAIN}" in PythonLaptop(tmp_path).run("login", url, "--ca", cluster.ca.file, "--token", invite).stderr


def test_the_manuals_steps_keep_the_old_names_at_every_node(joined, program, service):  # noqa: F811
    cluster = joined(1, acme=True)
    first = cluster.nodes[0]
    # With the Debian package, a joined node has the domain in its own file.
    second = cluster.join("--domain", DOMAIN)
    succeeds("tenants", "put", "acme", *first.control)
    agent, client = (succeeds("tenants", "token", "acme", *role, *first.control).strip() for role in ([], ["--client"]))

    flags = ["--domain", NEW, "--upstream.host", DOMAIN, "--acme.names", f"forward.{DOMAIN}"]
    for node, words in (first, cluster.first_words), (second, second.flags):
        node.server.stop()
        node.start(*words, *flags)
    cluster.settle()
    done = first.apply({"server.domain": NEW, "upstream.host": DOMAIN, "acme.names": [f"forward.{DOMAIN}"]})
    assert done.returncode == 0, done.stdout + done.stderr

    def certificates(node):
        return {row["name"]: row["state"] for row in node.status("certificates")["certificates"]}

    names = [DOMAIN, f"forward.{DOMAIN}", f"forward.{NEW}"]
    for node in cluster.nodes:
        wait_until(lambda node=node: all(certificates(node).get(name) == "valid" for name in names), DEADLINE, lambda: certificates(first))
    program("agent", "http", "web", service().port, *second.agent_flags(agent), "--connect.tenant-id", "acme").wait_log("^connected")
    headers = [("x-piko-authorization", f"Bearer {client}"), ("x-piko-tenant-id", "acme"), ("x-piko-endpoint", "web")]
    wait_until(lambda: first.get(f"forward.{NEW}", headers=headers).status == 200, DEADLINE)
    assert first.get(f"forward.{DOMAIN}", headers=headers).status == 404
