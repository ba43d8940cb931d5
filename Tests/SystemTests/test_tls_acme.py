"""Automatic certificates, against the small CA of support/acme_ca.py."""
# ruff: noqa: F811

import concurrent.futures
import os
import re
import signal
import ssl
import subprocess
import time

import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec

from clusters import status, wait_all_active
from peer.http1 import request, wait_until
from programs import BIN, SLOW, command_of, metric
from support.acme import DOMAIN, failure, issued, listed, setup  # noqa: F401
from support.acme_ca import DAY, Authority, Refusal, ask_dns, encode, key_pem, pem, serves_zone
from support.ports import free_port
from support.reload import changed, command, configure

CHALLENGE = "/.well-known/acme-challenge/abc"


def test_agents_get_certificates_and_strangers_do_not(setup):
    node = setup.node(setup.config(), workers=2)
    issued(node, DOMAIN)
    setup.ca.validates.clear()
    setup.agent(node, "database", "kind=tcp")
    setup.agent(node, "app", "kind=http,host=shop.customer.test")
    # A handshake waits for ten seconds. The order has begun by then, so that a busy machine can finish it in time.
    wait_until(lambda: f"app.{DOMAIN}" in setup.ca.ordered(), 60 * SLOW, node.tail)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        visit = pool.submit(setup.serial, node, f"app.{DOMAIN}")
        wait_until(lambda: metric(node, "piko_acme_handshakes_total", result="waited") == 1, 30 * SLOW, node.tail)
        setup.ca.validates.set()
        assert visit.result() is not None, node.tail()
    for name in f"app.{DOMAIN}", "shop.customer.test":
        issued(node, name)
        assert setup.get(node, name).body == b"app"
    browser = ssl.create_default_context(cafile=setup.ca.file)
    browser.set_alpn_protocols(["h2", "http/1.1"])
    for name in DOMAIN, f"app.{DOMAIN}", "shop.customer.test":
        with setup.connect(node, name, browser) as client:
            assert client.socket.selected_alpn_protocol() == "h2", name
    assert [setup.serial(node, name) for name in (f"nobody.{DOMAIN}", f"database.{DOMAIN}", "other.test")] == [None] * 3
    assert setup.ca.ordered() == [f"app.{DOMAIN}", DOMAIN, "shop.customer.test"] and len(setup.ca.accounts) == 1
    assert {order["challenge"] for order in setup.ca.orders} == {"http-01"}

    # Only challenges for other names reach an agent.
    assert setup.get(node, f"app.{DOMAIN}", CHALLENGE).status == 404
    assert setup.get(node, DOMAIN, CHALLENGE, host="app.elsewhere.test").body == b"app"
    redirect = setup.ca.targets["http-01"][0]
    assert [request(redirect, target=CHALLENGE, host=host).status for host in (f"app.{DOMAIN}", "app.elsewhere.test")] == [404, 308]

    code, table = command(node, "certificates")
    assert code == 0 and table.split("\n")[1].split()[:3] == [f"app.{DOMAIN}", "valid", "89"], table
    assert metric(node, "piko_acme_orders_total", result="issued") == metric(node, "piko_acme_certificates", state="valid") == 3
    assert all(path.stat().st_mode & 0o077 == 0 for path in [setup.storage, *setup.storage.rglob("*")])


def test_certificates_survive_new_workers_an_upgrade_and_a_restart(setup):
    config = setup.config(redirect=False)
    node = setup.node(config)
    issued(node, DOMAIN)
    serial = setup.serial(node, DOMAIN)
    for change in "new workers", "upgrade":
        changed(node, change)
        assert setup.serial(node, DOMAIN) == serial
    configure(node, setup.config(redirect=False, names=["new.example.test"]))
    changed(node, "reload")
    issued(node, "new.example.test")
    assert setup.serial(node, "new.example.test") and node.stop() == 0
    assert setup.serial(setup.node(config), DOMAIN) == serial
    assert setup.ca.ordered() == ["new.example.test", DOMAIN]
    assert {order["challenge"] for order in setup.ca.orders} == {"tls-alpn-01"}


def test_a_closed_port_80_falls_back_to_tls(setup):
    setup.ca.binding = ("kid-1", b"\xfb\xff" * 16)
    config = setup.config(eab={"key_id": "kid-1", "hmac_key": encode(setup.ca.binding[1]) + "="})
    setup.ca.targets["http-01"] = []
    node = setup.node(config)
    failure(node, DOMAIN, "open port 80")
    issued(node, DOMAIN)
    assert [order["challenge"] for order in setup.ca.orders] == ["http-01", "tls-alpn-01"]
    assert listed(node)[DOMAIN]["last_error"] == ""


def test_a_wildcard_from_our_own_name_server(setup):
    # Another loopback address keeps the port free for UDP too.
    address = (f"127.53.{os.getpid() >> 8 & 255}.{os.getpid() & 255}", free_port())
    setup.ca.targets["dns-01"] = [address]
    node = setup.node(setup.config(dns={"bind_addr": f"{address[0]}:{address[1]}"}))
    issued(node, f"*.{DOMAIN}")
    issued(node, DOMAIN)
    setup.agent(node, "app")
    assert setup.get(node, f"app.{DOMAIN}").body == b"app"
    assert setup.ca.ordered() == [f"*.{DOMAIN}", DOMAIN]
    for tcp in False, True:
        assert ask_dns(address, f"_acme-challenge.{DOMAIN}", 1, tcp) == (0, [])
        assert ask_dns(address, DOMAIN, 1, tcp) == (5, [])

    [helper] = [pid for pid in node.children() if "acme-dns" in command_of(pid)]
    with open(f"/proc/{helper}/status") as facts:
        assert "CapEff:\t0000000000000000" in facts.read()
    os.kill(helper, signal.SIGKILL)
    node.wait_log("the name server has ended")
    wait_until(lambda: helper not in node.children(), 30 * SLOW)
    wait_until(lambda: serves_zone(address, f"_acme-challenge.{DOMAIN}"), 30 * SLOW, node.tail, 0.001)
    assert ask_dns(address, f"_acme-challenge.{DOMAIN}", 2, True)[1]


def test_a_wildcard_from_a_hook(setup, tmp_path):
    hook, calls = tmp_path / "hook", tmp_path / "calls"
    hook.write_text(f'#!/bin/sh\ntest -e {calls} && echo "$@" >>{calls}\n')
    hook.chmod(0o700)
    setup.ca.targets["dns-01"] = [lambda host: calls.read_text().split(f"add _acme-challenge.{host} ", 1)[1]]
    node = setup.node(setup.config({"public_url": f"https://*.{DOMAIN}"}, dns={"hook": str(hook)}))
    failure(node, f"*.{DOMAIN}", "hook add ended with exit code 1")
    # Until the hook works, endpoints get their own certificates.
    setup.agent(node, "app")
    issued(node, f"app.{DOMAIN}")
    calls.touch()
    assert command(node, "certificates", "--retry")[0] == 0
    issued(node, f"*.{DOMAIN}")
    assert setup.serial(node, f"any.{DOMAIN}")
    added = calls.read_text().split("add ")[1].splitlines()[0]
    wait_until(lambda: f"remove {added}" in calls.read_text(), 30 * SLOW, calls.read_text)


def test_failures_say_what_to_fix_and_keep_the_old_certificate(setup):
    ca = setup.ca
    expected = {
        "caa.test": "add a record that allows it",
        "dns.test": "add an A or AAAA record for dns.test",
        "garbage.test": "it has no certificate",
        "key.test": "the key does not fit the certificate",
        "name.test": "the certificate has other names",
    }
    old = {name: ca.store(setup.storage, name, time.time() - 80 * DAY).serial_number for name in expected}
    other = ec.generate_private_key(ec.SECP256R1()).public_key()
    ca.forged = {"garbage.test": b"\xff\0", "key.test": pem(ca.sign("key.test", other)), "name.test": pem(ca.sign("x.test", other))}
    ca.refusals["caa.test"] = Refusal("caa", "CAA record\x1b[2J forbids it", 403)
    ca.invalid["dns.test"] = Refusal("dns", "NXDOMAIN")
    node = setup.node(setup.config({}, names=list(expected)))
    node.expected_errors.append("account.json")  # the stored certificates have no account
    for name, text in expected.items():
        failure(node, name, text)
        assert setup.serial(node, name) == old[name]
    rows = listed(node)
    assert all(rows[name]["state"] == "renewing" and text in rows[name]["last_error"] for name, text in expected.items()), rows
    assert "\x1b" not in rows["caa.test"]["last_error"]
    assert sum("can't renew" in problem["text"] for problem in status(node, "problems")["problems"]) == len(expected)

    def diagnosis():
        return command(node, "diagnose", "--config.path", f"{node.folder.name}/server.yaml")[1]

    # diagnose waits only two seconds for the server.
    wait_until(lambda: re.search(r"dns.test: renewing, 9 days left.*add an A or", diagnosis(), re.S), 60 * SLOW, diagnosis, 0.5)


def test_a_wrong_clock_a_wrong_directory_and_unsafe_storage_cause_no_order(setup):
    setup.ca.skew = 3 * DAY
    node = setup.node(setup.config(redirect=False))
    failure(node, DOMAIN, "set the clock")
    configure(node, setup.config(redirect=False, directory=f"{setup.ca.url}/website"))
    changed(node, "reload")
    failure(node, DOMAIN, "check acme.directory")
    setup.storage.chmod(0o777)
    configure(node, setup.config(redirect=False))
    changed(node, "reload")
    failure(node, DOMAIN, "only the server can write to it")
    assert listed(node)[DOMAIN]["state"] == "failed" and setup.serial(node, DOMAIN) is None and setup.ca.orders == []


def test_retry_after_outlasts_a_restart(setup):
    setup.ca.refusals[DOMAIN] = Refusal("rateLimited", "too many certificates", 429, {"Retry-After": 7200})
    node = setup.node(setup.config())
    failure(node, DOMAIN, "too many certificates")
    row = listed(node)[DOMAIN]
    assert node.stop() == 0
    setup.ca.refusals.clear()
    node = setup.node(setup.config(names=["other.test"]))
    issued(node, "other.test")
    assert listed(node)[DOMAIN] == row and setup.ca.ordered() == ["other.test"]


def test_one_token_cannot_use_up_the_limit(setup):
    folder = setup.ca.folder(setup.storage)
    (folder / "orders").write_text("".join(f"{n} {int(time.time())} e{n}.{DOMAIN} - new issued\n" for n in range(47)))
    node = setup.node(setup.config(weekly_limit=50))
    issued(node, DOMAIN)
    setup.ca.refusals[f"refused.{DOMAIN}"] = Refusal("rateLimited", "no", 429, {"Retry-After": 7200})
    setup.agent(node, "refused", sub="mallory")
    failure(node, f"refused.{DOMAIN}", "rate limit")
    assert re.search(rf"refused.{DOMAIN} token:\w+ new abandoned", (folder / "orders").read_text())
    setup.agent(node, "first")
    issued(node, f"first.{DOMAIN}")
    setup.agent(node, "second")
    assert "has used its share" in node.wait_log("must wait for a rate limit", name=f"second.{DOMAIN}")["err"]
    setup.agent(node, "third", sub="bob")
    issued(node, f"third.{DOMAIN}")
    setup.agent(node, "fourth", sub="eve")
    assert "reached the limit of 50" in node.wait_log("must wait for a rate limit", name=f"fourth.{DOMAIN}")["err"]
    assert len(setup.ca.orders) == 3
    assert any("wildcard" in problem["text"] for problem in status(node, "problems")["problems"])


def test_the_ca_can_ask_for_an_early_renewal(setup):
    class First(set):
        def __contains__(self, serial):
            return serial == setup.ca.orders[0]["certificate"].serial_number

    setup.ca.due = First()
    node = setup.node(setup.config())
    wait_until(lambda: len(node.logged("certificate issued")) == 2, 60 * SLOW, node.tail)
    first, second = setup.ca.orders
    serial = first["certificate"].serial_number
    assert second["replaces"].endswith("." + encode(serial.to_bytes(serial.bit_length() // 8 + 1, "big")))
    assert setup.serial(node, DOMAIN) == second["certificate"].serial_number


@pytest.mark.soak
def test_a_damaged_certificate_and_a_lost_account_are_replaced(setup):
    node = setup.node(setup.config())
    issued(node, DOMAIN)
    assert node.stop() == 0
    file = setup.ca.folder(setup.storage) / "certificates" / f"{DOMAIN}.pem"
    file.write_bytes(file.read_bytes()[:500])
    setup.ca.accounts.clear()
    node = setup.node(setup.config())
    node.expected_errors.append("damaged")
    issued(node, DOMAIN)
    assert setup.serial(node, DOMAIN)


def test_files_come_first_and_client_certificates_are_still_required(setup, tmp_path):
    key = ec.generate_private_key(ec.SECP256R1())
    own = setup.ca.sign("*.own.test", key.public_key())
    file = tmp_path / "own.pem"
    file.write_bytes(key_pem(key) + pem(own))
    tls = {"certs": [f"{file}:{file}"], "client_cas": str(setup.ca.file)}
    node = setup.node(setup.config({"tls": tls}, redirect=False, names=["a.own.test", "app.example.test"]))
    issued(node, "app.example.test")
    setup.agent(node, "app")
    with pytest.raises((OSError, EOFError)):
        setup.get(node, "app.example.test")
    setup.context.load_cert_chain(file)
    assert setup.get(node, "app.example.test").body == b"app"
    assert setup.serial(node, "a.own.test") == own.serial_number and setup.ca.ordered() == ["app.example.test"]


def test_a_try_of_another_ca_loses_no_certificate(setup, tmp_path):
    first = setup.ca.store(setup.storage, DOMAIN).serial_number
    node = setup.node(setup.config(redirect=False))
    (tmp_path / "other").mkdir()
    other = Authority(tmp_path / "other")
    try:
        other.targets["tls-alpn-01"] = [node.proxy]
        other.validates.clear()
        configure(node, setup.config(redirect=False, directory=f"{other.url}/directory"))
        changed(node, "reload")
        assert setup.serial(node, DOMAIN) == first
        other.validates.set()
        issued(node, DOMAIN)
        configure(node, setup.config(redirect=False))
        changed(node, "reload")
        assert setup.serial(node, DOMAIN) == first and setup.ca.orders == []
    finally:
        other.close()


def test_another_node_answers_the_challenge_and_finishes_the_order(setup, clusters):
    # The second configuration is the last, so the CA validates only at the second node.
    proxy = {"tls": {"client": {"server_name": "node.cluster.test", "root_cas": str(setup.ca.file)}}}
    plain = [setup.config(proxy), setup.config(proxy, state="second")]
    public = [text.replace("\nproxy:\n", "\nproxy:\n  public_url: https://*.cluster.test\n") for text in plain]
    first = clusters.node(config=plain[0])
    second = clusters.node(join=[first], config=plain[1])
    wait_all_active([first, second])
    setup.agent(first, "a")
    configure(first, public[0])
    changed(first, "reload")
    names = ["a.cluster.test", "cluster.test", "node.cluster.test"]
    wait_until(lambda: all(setup.serial(node, name) for node in (first, second) for name in names), 60 * SLOW, second.tail, 0.2)
    wait_until(lambda: setup.get(second, "a.cluster.test").body == b"a", 30 * SLOW, second.tail, 0.1)

    setup.ca.validates.clear()
    setup.agent(first, "b")
    wait_until(lambda: setup.ca.orders[-1]["name"] == "b.cluster.test" and "challenge" in setup.ca.orders[-1], 30 * SLOW, first.tail)
    first.kill()
    configure(second, public[1])
    changed(second, "reload")
    setup.agent(second, "b")
    setup.ca.validates.set()
    issued(second, "b.cluster.test")
    assert setup.get(second, "b.cluster.test").body == b"b"
    assert setup.ca.ordered() == sorted([*names, "b.cluster.test"])


def test_bad_settings_say_what_to_fix(tmp_path):
    base = {"accept_terms": True, "directory": "http://127.0.0.1:1/directory"}
    cases = {
        "needs acme.dns.bind_addr or acme.dns.hook": {"names": ["*.example.test"]},
        "write shop.example.com": {"names": ["https://example.test"]},
        "must use https": {"directory": "http://ca.example.test/directory"},
        "is not one email address": {"email": "ada"},
        "needs both key_id and hmac_key": {"eab": {"key_id": "a"}},
        "is not an IP address with a port": {"dns": {"bind_addr": "example.test:53"}},
        "it must be a PEM file": {"root_cas": str(tmp_path / "server.yaml")},
        "has no effect without acme.accept_terms": {"accept_terms": False, "names": ["example.test"]},
    }
    cases |= {"name a folder that all nodes share": {}, "nodes need a name to verify each other": {"storage": "/shared"}}
    for text, acme in cases.items():
        cluster = {"cluster": {"join": ["127.0.0.1:1"]}} if "nodes" in text else {}
        (tmp_path / "server.yaml").write_text(yaml.safe_dump({"acme": base | acme} | cluster))
        done = subprocess.run([BIN / "piko", "server", "check", "--config.path", tmp_path / "server.yaml"], capture_output=True, text=True)
        assert done.returncode == 1 and text in done.stderr, done.stderr
