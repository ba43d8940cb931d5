"""Signs webhooks, and starts an agent that verifies them."""

import base64
import hmac
import time

import pytest

from peer import agent as agents
from support.inspected import INSPECT, Inspector

SCHEMES = ["github", "stripe", "slack", "shopify", "standard"]
RAW_SECRET = b"k" * 32
SECRET = "whsec_" + base64.b64encode(RAW_SECRET).decode()
BODY = '{"a": "é"}'.encode()
REFUSED = (401, "webhook_signature")


def signed(scheme, body, moment=None):
    moment = int(moment or time.time())
    prefix = {"stripe": f"{moment}.", "slack": f"v0:{moment}:", "standard": f"id.{moment}."}.get(scheme, "")
    code = hmac.digest(RAW_SECRET if scheme == "standard" else SECRET.encode(), prefix.encode() + body, "sha256")
    text = base64.b64encode(code).decode()
    return {
        "github": [("X-Hub-Signature-256", f"sha256={code.hex()}")],
        "stripe": [("Stripe-Signature", f"t={moment},v1=00,v1={code.hex()}")],
        "slack": [("X-Slack-Signature", f"v0={code.hex()}"), ("X-Slack-Request-Timestamp", str(moment))],
        "shopify": [("X-Shopify-Hmac-SHA256", text), ("X-Shopify-Shop-Domain", "a.myshopify.com")],
        "standard": [("webhook-id", "id"), ("webhook-timestamp", str(moment)), ("webhook-signature", f"v1,AAAA v1,{text}")],
    }[scheme]


@pytest.fixture
def hooks(node, real_agent, service, endpoint, tmp_path):
    """A factory: an agent that verifies webhooks. Returns its inspector, and what its service has seen."""
    def make(scheme, *arguments):
        (tmp_path / "secret").write_text(SECRET + "\n")
        recorder = agents.Recorder()
        agent = real_agent(node.upstream, "http", endpoint, service(recorder).port, "--verify-webhook", scheme,
                           "--webhook-secret-file", tmp_path / "secret", *INSPECT, *arguments)
        return Inspector(agent), recorder.requests
    return make
