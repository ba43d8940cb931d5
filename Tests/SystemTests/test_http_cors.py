"""What browsers need of a gateway: services that know of https, and answers to CORS preflights, which never bring a token."""

import pytest

import abilities
from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import SLOW
from support.certificates import SecureConnection, certificates, client_context, port_tls, secure_request  # noqa: F401
from support.tokens import SECRET, bearer, token

# All of it lies above the loop.
pytestmark = [pytest.mark.parametrize("backend", abilities.backends()[:1], indirect=True, scope="session"), pytest.mark.parametrize("transport", ["direct"])]
PREFLIGHT = [("Origin", "https://app.example"), ("Access-Control-Request-Method", "PUT"), ("Access-Control-Request-Headers", "authorization")]
ALLOWED = f"""
proxy:
  auth:
    hmac_secret_key: "{SECRET}"
    allow_preflight: true
"""


def recording(tunnel, node, **options):
    recorder = agents.Recorder(lambda seen: response(204, "No Content", headers=[("Access-Control-Allow-Origin", "*")]))
    tunnel(node, recorder, **options)
    return recorder


def said(seen):
    return [seen.all(name) for name in ("x-forwarded-proto", "x-forwarded-host")]


def test_services_know_of_https(new_node, certificates, tunnel, host):  # noqa: F811
    """With no word about trusted proxies, whatever worker the client is at. What an ingress has said stays."""
    node = new_node(workers=3, arguments=port_tls(certificates, "proxy"))
    recorder = recording(tunnel, node)
    context = client_context(certificates)
    for headers, expected in (([], [["https"], [host]]), ([("X-Forwarded-Proto", "http")], [["http"], []]),
                              ([("X-Forwarded-Host", "shown")], [["https"], ["shown"]])):
        for _ in range(6):
            with SecureConnection(node.proxy, context) as client:
                assert client.request(host=host, headers=headers).status == 204
            assert said(recorder.requests[-1]) == expected


def test_services_of_other_nodes_know_of_https(clusters, certificates, tunnel, host):  # noqa: F811
    """The node that the client came to says it, and the connection between the nodes, which has TLS of its own, says nothing."""
    roots = ["--proxy.tls.client.root-cas", certificates / "authority.pem"]
    first, second = clusters.start(2, arguments=[*port_tls(certificates, "proxy"), *roots])
    recorder = recording(tunnel, second)
    context = client_context(certificates)
    wait_until(lambda: secure_request(first.proxy, context, host=host).status == 204, 10 * SLOW, "a request through the other node")
    assert said(recorder.requests[-1]) == [["https"], [host]]


def test_plain_clients_are_none_of_https(node, tunnel, host):
    recorder = recording(tunnel, node)
    assert request(node.proxy, host=host).status == 204
    assert said(recorder.requests[-1]) == [[], []]


def test_preflights_need_no_token(new_node, tunnel, host):
    node = new_node(workers=3, config=ALLOWED)
    recorder = recording(tunnel, node)
    for _ in range(9):
        answer = request(node.proxy, "OPTIONS", host=host, headers=PREFLIGHT)
        assert (answer.status, answer.get("access-control-allow-origin")) == (204, "*")
    for method, headers in (("GET", PREFLIGHT), ("OPTIONS", PREFLIGHT[:1]), ("OPTIONS", PREFLIGHT[1:]), ("OPTIONS", PREFLIGHT + bearer("wrong"))):
        assert request(node.proxy, method, host=host, headers=headers).status == 401, (method, headers)
    assert request(node.proxy, "PUT", host=host, headers=PREFLIGHT[:1] + bearer(token())).status == 204
    assert [seen.method for seen in recorder.requests] == ["OPTIONS"] * 9 + ["PUT"]


def test_preflights_need_a_token_by_default(new_node, tunnel, host):
    node = new_node(config=ALLOWED.replace("true", "false"))
    recording(tunnel, node)
    assert request(node.proxy, "OPTIONS", host=host, headers=PREFLIGHT).status == 401


def test_preflights_reach_other_nodes(clusters, tunnel, host):
    first, second = clusters.start(2, config=ALLOWED)
    recording(tunnel, second)
    wait_until(lambda: request(first.proxy, "OPTIONS", host=host, headers=PREFLIGHT).status == 204, 10 * SLOW, "an answer of the other node")
    assert request(first.proxy, host=host).status == 401


def test_preflights_to_a_tenant(new_node, peers, endpoint, host, transport):
    """With a key of its own, and within its limits."""
    node = new_node(workers=2, config=f"""
upstream:
  tenants:
    - id: acme
      auth: {{hmac_secret_key: "{SECRET}"}}
      proxy_auth: {{hmac_secret_key: "{SECRET}", allow_preflight: true}}
      domains: [example.com]
      limits: {{max_request_rate: 5}}
""")
    headers = [("x-piko-tenant-id", "acme"), *bearer(token())]
    agent = peers.call(agents.Agent.connect(node.upstream, endpoint, agents.Recorder(), headers=headers, transport=transport))
    statuses = [request(node.proxy, "OPTIONS", host=host, headers=PREFLIGHT).status for _ in range(40)]
    assert statuses[0] == 200 and set(statuses) == {200, 429}
    assert request(node.proxy, host=host).status == 401
    peers.call(agent.close())
