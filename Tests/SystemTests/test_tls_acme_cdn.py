"""Hosts behind a CDN that redirects the CA to HTTPS, and takes any certificate from its origin."""

# ruff: noqa: F811
import ssl
import time

from programs import metric
from support.acme import DOMAIN, failure, issued, setup  # noqa: F401
from support.acme_ca import Refusal

SHOP = "shop.customer.test"


def test_the_challenge_passes_over_https(setup):
    node = setup.node(setup.config(), workers=2)
    issued(node, DOMAIN)
    cdn = ssl.create_default_context(cafile=setup.ca.file)
    cdn.check_hostname = False
    passes_directly = setup.ca.passes
    seen = []
    waits = []

    def passes(kind, target, order, answer):
        if order["name"] != SHOP:
            return passes_directly(kind, target, order, answer)
        start = time.monotonic()
        with setup.connect(node, SHOP, cdn) as client:
            waits.append(time.monotonic() - start)
            seen.append((client.socket.getpeercert()["subjectAltName"], setup.serial(node, "shop.customer")))
            return client.request(target=f"/.well-known/acme-challenge/{order['id']}", host=SHOP).body == answer

    setup.ca.passes = passes
    setup.agent(node, "app", f"kind=http,host={SHOP}")
    issued(node, SHOP)
    assert seen == [((("DNS", DOMAIN),), None)]
    assert 2.5 < waits[0] < 9.5
    assert metric(node, "piko_acme_handshakes_total", result="waited") == 1
    assert setup.get(node, SHOP).body == b"app"

    setup.ca.invalid["strict.customer.test"] = Refusal("unauthorized", "status 526")
    setup.agent(node, "strict", "kind=http,host=strict.customer.test")
    failure(node, "strict.customer.test", "a CDN must pass")
