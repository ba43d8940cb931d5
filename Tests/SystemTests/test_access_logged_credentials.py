"""The access logs of the server and the agent hold a fixed list of headers. With other lists, they hide what may be a credential."""

import contextlib
import re

import pytest

from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import ROOT
from support.joined import DEADLINE, DOMAIN, JoinedCluster

CERTAIN = ["Authorization", "Cookie"]
GUESSED = [
    "X-Api-Key", "Apikey", "X_api_key", "Private-Token", "X-Token-Refresh", "Cf-Access-Client-Secret", "X-Password", "X-Hub-Signature-256",
    "X-Shopify-Hmac-Sha256", "X-Auth", "X-Forwarded-Authorization", "Mcp-Session-Id", "Sec-Websocket-Protocol", "Dpop", "X-Registry-Config",
]
HARMLESS = ["User-Agent", "Idempotency-Key", "X-Auth-User", "X-Keyboard", "X-Remaining-Tokens", "Access-Control-Allow-Credentials", "K"]
# Each header's values as they are sent, and as they are logged with their secrets hidden.
URLS = {
    "Referer": (["https://ada:hush@a.test/b?code=hush"], ["https://a.test/b"]),
    "Location": (["next;jsessionid=hush#token=hush"], ["next"]),
    "X-Came-From": (["/a?hush", "https://hush@a.test/?hush", "why?"], ["/a", "https://a.test/", "why?"]),
}
HEADERS = {
    **{name: (["hush"], ["***"]) for name in CERTAIN + GUESSED},
    **{name: (["a?b#c;d"], ["a?b#c;d"]) for name in HARMLESS},
    "X-Second-Token": (["a", "b"], ["***", "***"]),
    **URLS,
}
DEFAULTS = ["User-Agent", "Referer", "Location"]


def lists(kind, *names):
    return [f"{side}-headers.{kind}-list={','.join(names)}" for side in ("request", "response")]


# The flags, the headers that are logged, and those whose secrets are hidden.
CASES = {
    "default": ([], DEFAULTS, HEADERS),
    "blocked": (lists("block", "referer", "k"), ["User-Agent", "Location"], HEADERS),
    "replaced": (lists("allow", "k", "cookie"), ["K", "Cookie"], HEADERS),
    "all": (lists("allow", "*"), HEADERS, HEADERS),
    "listed": (lists("allow", *HEADERS), HEADERS, [*CERTAIN, *URLS]),
    "shown": (["show-secrets"], HEADERS, []),
    "shown-but-blocked": (["show-secrets", *lists("block", "cookie")], HEADERS.keys() - {"Cookie"}, []),
}


@pytest.fixture
def logs(new_node, real_agent, service, endpoint, host):
    """Sends one request, whose response has the same headers. Returns the server and the agent."""
    def send(flags, fields, target="/"):
        node = new_node(workers=1, arguments=[f"--proxy.access-log.{flag}" for flag in flags])
        port = service(agents.Recorder(lambda _: response(headers=fields))).port
        agent = real_agent(node.upstream, "http", endpoint, port, *(f"--access-log.{flag}" for flag in flags))
        answer = request(node.proxy, target=target, host=host, headers=fields)
        assert all(value in answer.all(name.lower()) for name, value in fields)
        return node, agent
    return send


@pytest.mark.parametrize("transport", ["direct"])
@pytest.mark.parametrize("case", CASES)
def test_what_the_logs_hide(logs, case):
    flags, logged, hidden = CASES[case]
    fields = [(name, value) for name, (sent, _) in HEADERS.items() for value in sent]
    wanted = {name: HEADERS[name][name in hidden] for name in logged}
    for one in logs(flags, fields):
        line = one.wait_log("^request$")["request"]
        for side in "request_headers", "response_headers":
            assert {name: values for name, values in line[side].items() if name in HEADERS} == wanted


@pytest.mark.parametrize("transport", ["direct"])
def test_credentials_under_unknown_names_and_in_paths_stay_out(logs):
    fields = [(name, "hush") for name in ("X-FTL-SID", "Rune", "npm-otp", "Grpc-Metadata-macaroon")]
    for one in logs([], fields, "/cart;jsessionid=hush?key=hush"):
        line = one.wait_log("^request$")["request"]
        assert (line["path"], line["response_headers"]) == ("/cart", {"Content-Length": ["0"]})
        assert "hush" not in one.log


def test_a_browsers_request_takes_at_most_850_bytes(tmp_path_factory, program, service):
    """The request and the cluster of `perf/run deployed`."""
    table = re.search(r"\*headers\[HEADER_COUNT\]\[2\] = \{(.*?)\n\};", (ROOT / "perf/browsers.c").read_text(), re.DOTALL)
    browser = re.findall(r'\{"(.*?)", "(.*?)"\}', table[1])
    assert len(browser) >= 9
    port = service(agents.Recorder(lambda _: response(headers=[("Content-Type", "application/octet-stream")], body=b"x" * 4096))).port
    with contextlib.closing(JoinedCluster(tmp_path_factory.mktemp("lines"), workers=2)) as cluster:
        first, second = cluster.nodes[0], cluster.join()
        agent = program("agent", "http", "ada-0", port, *second.agent_flags(first.invite("ada")))
        first.wait_status("ada-0")
        assert first.get("ada-0", "/bytes/4096", headers=browser).status == 200
        for one in first.server, second.server, agent:
            (line,) = wait_until(lambda one=one: [text for text in one.log.splitlines() if "/bytes/4096" in text], DEADLINE)
            assert f"ada-0.{DOMAIN}" in line and "Firefox" in line
            print(f"{one.name}: {len(line) + 1} bytes")
            assert len(line) + 1 <= 850, line
