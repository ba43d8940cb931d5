"""Orders at a CA that fails, or has the habits of a public one."""
# ruff: noqa: F811

import subprocess
import sys

import pytest

import abilities
from peer.http1 import wait_until
from programs import BIN, ROOT, SLOW
from support.acme import DOMAIN, failure, issued, listed, setup  # noqa: F401
from support.acme_ca import LOST_REQUEST, LOST_RESPONSE, STEPS, Refusal, encode
from support.reload import changed, command, configure

TRANSIENT = {
    "500": Refusal("serverInternal", "broken", 500),
    "429": Refusal("rateLimited", "slow down", 429),
    "409": Refusal("conflict", "busy", 409),
    LOST_REQUEST: LOST_REQUEST,
    LOST_RESPONSE: LOST_RESPONSE,
    "503 with Retry-After": Refusal("rateLimited", "overloaded", 503, {"Retry-After": 1}),
}


def validate_after_polls(setup, count):
    """Starts a node, and lets the CA validate only after it has answered so many polls."""
    setup.ca.validates.clear()
    node = setup.new_node(config=setup.config(), workers=1)
    wait_until(lambda: setup.ca.requests.count("validation") >= count, 60 * SLOW, node.tail, 0.05)
    setup.ca.validates.set()
    return node


@pytest.mark.parametrize(("fault", "manner"), [*((fault, None) for fault in TRANSIENT), (LOST_RESPONSE, "letsencrypt")])
def test_a_transient_error_at_every_step_repeats_only_that_step(setup, fault, manner):
    ca = setup.ca
    ca.manner, ca.faults = manner, dict.fromkeys(STEPS, TRANSIENT[fault])
    node = validate_after_polls(setup, 3)
    issued(node, DOMAIN)
    is_done_twice = fault == LOST_RESPONSE
    wait_until(lambda: ca.requests.count("renewal") == 1 + is_done_twice, 30 * SLOW, node.tail, 0.05)
    assert ca.faults == {} and not node.logged("cannot get a certificate") and setup.serial(node, DOMAIN)
    assert [order["status"] for order in ca.orders] == ["pending"] * is_done_twice + ["valid"] and len(ca.accounts) == 1


@pytest.mark.parametrize("fault", [Refusal("malformed", "no"), b"<html>maintenance</html>"], ids=["400", "html"])
def test_a_retry_recovers_from_a_refusal_at_every_step(setup, fault):
    setup.ca.faults = dict.fromkeys(STEPS, fault)
    node = setup.node(setup.config())
    wait_until(lambda: command(node, "certificates", "--retry")[0] == 0 and not setup.ca.faults, 60 * SLOW, node.tail, 0.2)
    assert setup.serial(node, DOMAIN) and node.logged("cannot get a certificate")


def test_zerossl_is_polled_despite_its_retry_after(setup):
    setup.ca.manner = "zerossl"
    node = validate_after_polls(setup, 1)
    issued(node, DOMAIN)
    assert len(setup.ca.orders) == 1 and not node.logged("cannot get a certificate")


def test_googles_binding_key_is_not_wasted(setup):
    ca = setup.ca
    ca.manner, ca.binding = "google", ("kid", b"k" * 32)
    eab = {"key_id": "kid", "hmac_key": encode(ca.binding[1])}
    node = setup.node(setup.config(redirect=False, eab=eab))
    failure(node, DOMAIN, "set acme.email")
    assert not ca.is_binding_used and "Warning: acme.email" in command(node, "check")[1]
    ca.is_binding_used = True
    configure(node, setup.config(redirect=False, eab=eab, email="ops@example.test"))
    changed(node, "reload")
    command(node, "certificates", "--retry")
    failure(node, DOMAIN, "get a new key for acme.eab")
    ca.is_binding_used = False
    command(node, "certificates", "--retry")
    issued(node, DOMAIN)
    assert "account.json" not in node.log


def test_a_paused_name_shows_its_link_and_a_retry_ends_the_wait(setup):
    setup.ca.paused = {DOMAIN}
    node = setup.node(setup.config())
    node.wait_log("cannot get a certificate", 60)
    for words in ["certificates"], ["diagnose"]:
        assert setup.ca.unpause_link in command(node, *words)[1].split()
    setup.ca.paused = set()
    command(node, "certificates", "--retry")
    issued(node, DOMAIN)


def test_endpoints_get_certificates_while_the_wildcard_is_limited(setup):
    setup.ca.refusals[f"*.{DOMAIN}"] = Refusal("rateLimited", "too many for this name", 429, {"Retry-After": 34 * 3600})
    node = setup.node(setup.config(dns={"hook": "/bin/true"}))
    setup.agent(node, "app")
    node.wait_log("certificate issued", 30, name=f"app.{DOMAIN}")
    assert listed(node)[f"*.{DOMAIN}"]["state"] == "failed"


def test_a_retry_finds_the_open_port_and_new_names_use_it(setup):
    config = setup.config()
    setup.ca.targets["http-01"], setup.ca.invalid[DOMAIN] = [], Refusal("dns", "NXDOMAIN")
    node = setup.node(config)
    failure(node, DOMAIN, "tls-alpn-01 failed")
    setup.ca.invalid.clear()
    command(node, "certificates", "--retry")
    issued(node, DOMAIN)
    setup.agent(node, "app")
    issued(node, f"app.{DOMAIN}")
    assert [order["challenge"] for order in setup.ca.orders if order["name"] != DOMAIN] == ["tls-alpn-01"]


ASK_EACH_ADDRESS = """
import subprocess, sys
from peer.http1 import wait_until
from support.acme_ca import serves_zone, ask_dns
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
with subprocess.Popen(sys.argv[1:]) as server:
    try:
        # The first query arrives as soon as the port is bound, while the name server is still starting.
        wait_until(lambda: serves_zone(("127.0.0.1", 5353), "_acme-challenge.a.test"), 60, every=0.001)
        for host in "127.0.0.1", "127.0.0.2":  # a connected socket drops answers from any other address
            assert ask_dns((host, 5353), "_acme-challenge.a.test") == (0, [])
    finally:
        server.kill()
"""


@pytest.mark.parametrize("address", [":5353", "0.0.0.0:5353"])
def test_dns_answers_come_from_the_address_that_was_asked(tmp_path, address):
    abilities.NAMESPACES.require()
    abilities.PROGRAMS["ip"].require()
    flags = ["--acme.accept-terms", "--acme.directory=http://127.0.0.1:1/", "--acme.names=*.a.test", f"--acme.dns.bind-addr={address}"]
    flags += [f"--server.state-dir={tmp_path}", f"--server.control-socket={tmp_path}/s", "--server.workers=1"]
    flags += [f"--{port}.bind-addr=127.0.0.1:0" for port in ("proxy", "upstream", "admin", "cluster.gossip")]
    words = ["unshare", "--net", sys.executable, "-c", ASK_EACH_ADDRESS, str(BIN / "piko"), "server", *flags]
    subprocess.run(words, cwd=ROOT / "Tests/SystemTests", check=True, timeout=90 * SLOW)
