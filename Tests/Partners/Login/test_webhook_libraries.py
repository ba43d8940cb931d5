"""Each webhook scheme agrees with its sender's library, for received and for replayed requests."""

import base64
import time

import gidgethub.sansio
import pytest
import shopify_app
import slack_sdk.signature
import standardwebhooks
import stripe
from selenium.webdriver.support import expected_conditions
from selenium.webdriver.support.wait import WebDriverWait

from peer.http1 import request, wait_until
from programs import SLOW
from browser import chromium  # noqa: F401
from support.webhooks import BODY, SCHEMES, SECRET, hooks, signed  # noqa: F401

LIBRARIES = {
    "github": lambda body, fields: gidgethub.sansio.validate_event(body, signature=fields["x-hub-signature-256"], secret=SECRET),
    "stripe": lambda body, fields: stripe.WebhookSignature.verify_header(body.decode(), fields["stripe-signature"], SECRET, 300),
    "slack": lambda body, fields: slack_sdk.signature.SignatureVerifier(SECRET).is_valid_request(body, fields),
    "shopify": lambda body, fields: shopify_app.ShopifyApp("id", SECRET).verify_webhook_req(
        {"method": "POST", "url": "http://localhost/", "body": body.decode(), "headers": fields}).ok,
    "standard": lambda body, fields: standardwebhooks.Webhook(SECRET).verify(body, fields),
}
REFUSALS = (gidgethub.ValidationFailure, stripe.SignatureVerificationError, standardwebhooks.WebhookVerificationError)


def accepts(scheme, body, headers):
    try:
        return LIBRARIES[scheme](body, {name.lower(): value for name, value in headers}) is not False
    except REFUSALS:
        return False


@pytest.mark.parametrize("scheme", SCHEMES)
def test_the_agent_and_the_library_agree(node, hooks, host, scheme):  # noqa: F811
    inspector, seen = hooks(scheme)
    for body, offset in ((BODY, 0), (BODY + b" ", 0), (BODY, -600), (BODY, 600), (BODY, -200)):
        headers = signed(scheme, BODY, time.time() + offset)
        # Stripe's library accepts any time in the future. The agent does not.
        expected = accepts(scheme, body, headers) and (scheme, offset) != ("stripe", 600)
        assert (request(node.proxy, "POST", "/", headers, body, host=host).status == 200) == expected, (body, offset)
    for number, edits in ((1, {}), (1, {"body": base64.b64encode('{"b": "ü"}'.encode()).decode()}), (2, {"sign": True}), (3, {"sign": True})):
        seen.clear()
        inspector.replay(number, **edits)
        assert accepts(scheme, seen[0].body, seen[0].headers)


def test_the_page_asks_before_it_signs_a_failed_request(node, hooks, host, chromium):  # noqa: F811
    inspector, seen = hooks("stripe")
    assert request(node.proxy, "POST", body=BODY, host=host).status == 401
    chromium.get(inspector.url)
    chromium.find_element("id", "row-1").click()
    WebDriverWait(chromium, 30 * SLOW).until(expected_conditions.element_to_be_clickable(("id", "replay"))).click()
    question = WebDriverWait(chromium, 30 * SLOW).until(expected_conditions.alert_is_present())
    assert "no valid signature" in question.text and seen == []
    question.accept()
    wait_until(lambda: seen, 30 * SLOW)
    assert accepts("stripe", seen[0].body, seen[0].headers)
