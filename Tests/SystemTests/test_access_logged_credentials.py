"""The access logs of the server and the agent keep every header, and hide the values that may be credentials."""

import pytest

from peer import agent as agents
from peer.http1 import request, response

CERTAIN = ["Authorization", "Cookie"]
GUESSED = [
    "X-Api-Key", "Apikey", "X_api_key", "Private-Token", "X-Token-Refresh", "Cf-Access-Client-Secret", "X-Password", "X-Hub-Signature-256",
    "X-Shopify-Hmac-Sha256", "X-Auth", "X-Forwarded-Authorization", "Mcp-Session-Id", "Sec-Websocket-Protocol", "Dpop", "X-Registry-Config",
]
HARMLESS = ["User-Agent", "Idempotency-Key", "X-Auth-User", "X-Keyboard", "X-Remaining-Tokens", "Access-Control-Allow-Credentials", "K"]
# Each header's values as they are sent, and as they are logged by default.
HEADERS = {
    **{name: (["hush"], ["***"]) for name in CERTAIN + GUESSED},
    **{name: (["a?b#c"], ["a?b#c"]) for name in HARMLESS},
    "X-Second-Token": (["a", "b"], ["***", "***"]),
    "Referer": (["https://a.test/b?code=hush"], ["https://a.test/b"]),
    "Location": (["next#token=hush"], ["next"]),
    "X-Came-From": (["/a?hush", "https://a.test/?hush", "why?"], ["/a", "https://a.test/", "why?"]),
}
LISTS = [f"{side}-headers.allow-list={','.join(HEADERS)}" for side in ("request", "response")]


@pytest.mark.parametrize("flags, hidden", [([], HEADERS), (LISTS, CERTAIN), (["show-secrets"], [])], ids=["default", "listed", "shown"])
def test_what_the_logs_hide(new_node, real_agent, service, endpoint, host, flags, hidden):
    fields = [(name, value) for name, (sent, _) in HEADERS.items() for value in sent]
    node = new_node(arguments=[f"--proxy.access-log.{flag}" for flag in flags])
    port = service(agents.Recorder(lambda _: response(headers=fields))).port
    agent = real_agent(node.upstream, "http", endpoint, port, *(f"--access-log.{flag}" for flag in flags))
    assert request(node.proxy, host=host, headers=fields).get("x-api-key") == "hush"
    wanted = {name: logged if name in hidden else sent for name, (sent, logged) in HEADERS.items()}
    for one in node, agent:
        line = one.wait_log("^request$")["request"]
        for side in "request_headers", "response_headers":
            assert {name: line[side].get(name) for name in HEADERS} == wanted
