"""Why a request failed: the client's answer, the server's log, the agent's log, the metrics and the status routes (which the page reads) name the
same cause. And no request or error of a cluster counts twice."""

import json
import time

import pytest

from clusters import get, status, status_command, wait_all_active
from peer import agent as agents
from peer.http1 import Connection, request, response, wait_until
from programs import SLOW, metric
from support.failure_causes import assert_named, failure, row
from support.tokens import SECRET, bearer, token


def count(node, cause):
    return metric(node, "piko_failures_total", cause=cause, port="proxy")


def test_no_agent(node, endpoint, host):
    before = count(node, "no_agent")
    answer = request(node.proxy, target="/cart?secret=1", host=host)
    assert answer.status == 502 and answer.get("x-piko-cause") == "no_agent" and b"no available upstreams" in answer.body
    line, found = assert_named(node, endpoint, "no_agent", before)
    assert line["level"] == "warn"
    # The query may hold secrets.
    assert (found["method"], found["path"], found["status"]) == ("GET", "/cart", 502) and "secret" not in json.dumps(found)


def test_service_down(node, real_agent, endpoint, host):
    agent = real_agent(node.upstream, "http", endpoint, 1)
    before = count(node, "service_unreachable")
    answer = request(node.proxy, host=host)
    assert answer.status == 502 and answer.get("x-piko-cause") == "service_unreachable"
    assert_named(node, endpoint, "service_unreachable", before)
    agent.wait_log("service unreachable")
    agent.wait_log("^request$", cause="service_unreachable")
    state = next(one for one in status(node, "endpoints") if one["endpoint"] == endpoint)
    assert state["agents"] == 1 and state["errors"] == 1 and state["last_failure"]["cause"] == "service_unreachable"


def test_slow_service(node, peers, real_agent, service, endpoint, host):
    async def silent(stream):
        while await stream.read():
            pass
    agent = real_agent(node.upstream, "http", endpoint, service(silent).port, "--timeout", "300ms")
    before = count(node, "service_timeout")
    answer = request(node.proxy, "POST", host=host, body=b"x", timeout=20 * SLOW)
    assert answer.status == 504 and answer.get("x-piko-cause") == "service_timeout"
    assert_named(node, endpoint, "service_timeout", before)
    agent.wait_log("^request$", cause="service_timeout")


def test_http_to_a_tcp_endpoint(node, real_agent, service, endpoint, host):
    async def greeting(stream):
        await stream.write(b"-ERR unknown command\r\n")
        while await stream.read():
            pass
    real_agent(node.upstream, "tcp", endpoint, service(greeting).port)
    before = count(node, "not_http")
    answer = request(node.proxy, host=host)
    assert answer.status == 502 and answer.get("x-piko-cause") == "not_http" and b"piko connect" in answer.body
    assert json.loads(answer.body)["error"] == "upstream unreachable"
    assert_named(node, endpoint, "not_http", before)


def test_service_errors(node, tunnel, endpoint, host):
    """Its own words go to the client as they are. It can blame nobody else."""
    tunnel(node, agents.Recorder(lambda seen: response(500, "Oops", [("x-piko-cause", "no_agent")])))
    before = count(node, "service_error")
    assert request(node.proxy, host=host).status == 500
    assert_named(node, endpoint, "service_error", before)


@pytest.mark.parametrize("headers, cause, text", [
    ([], "token_missing", "missing authorization"), (bearer("x"), "token_malformed", "invalid token"),
    (bearer(token("another secret that nobody here knows about", seconds=None)), "token_signature", "invalid token"),
    (bearer(token(seconds=-60, aud="here")), "token_expired", "expired token"), (bearer(token(seconds=None, aud="other")), "token_audience", "invalid token"),
    (bearer(token(seconds=None, aud="here", endpoints=["other"])), "token_endpoint", "endpoint not permitted"),
], ids=lambda value: value if isinstance(value, str) and "_" in value else "")
def test_tokens(new_node, endpoint, host, headers, cause, text):
    """The server's sources name the rule; the client gets no more than before. An agent's rejection is a warning with endpoint and address."""
    auth = f"auth: {{hmac_secret_key: '{SECRET}', audience: here}}"
    # Each worker has a list of its own.
    node = new_node(workers=1, config=f"proxy: {{{auth}}}\nupstream: {{{auth}}}\n")
    answer = request(node.proxy, host=host, headers=headers)
    assert answer.status == 401 and json.loads(answer.body) == {"error": text} and not answer.has("x-piko-cause")
    line, found = assert_named(node, endpoint, cause, 0)
    assert found["status"] == 401
    for _ in range(5):
        answer = request(node.upstream, target=f"/piko/v1/upstream/{endpoint}", host="x", headers=headers)
        assert answer.status == 401 and not answer.has("x-piko-cause")
    warning = node.wait_log("^agent rejected$", **{"endpoint-id": endpoint, "cause": cause})
    assert warning["level"] == "warn" and warning["agent_addr"].startswith("127.0.0.1:") and warning["reason"]
    assert len(node.logged("^agent rejected$")) == 1
    assert metric(node, "piko_failures_total", cause=cause, port="upstream") == 5
    # Answers are kept for a second.
    found = wait_until(lambda: failure(node, endpoint, "upstream"), 10 * SLOW, "the agent's rejections in the list")
    assert found["cause"] == cause and found["count"] == 5 and found["agent_addr"].startswith("127.0.0.1:")


@pytest.mark.parametrize("transport", ["mux"])
def test_an_agent_that_keeps_failing_hides_no_other(new_node, transport):
    """A worker warns once a second at most. The other client calls itself `piko login`, which excuses no bad token."""
    node = new_node(workers=1, config=f"upstream: {{auth: {{hmac_secret_key: '{SECRET}'}}}}\n")
    began = time.monotonic()

    def warnings_after_attempt(name, user_agent):
        headers = [*bearer("x"), ("User-Agent", user_agent)]
        assert request(node.upstream, target=f"/piko/v1/upstream/{name}", host="x", headers=headers).status == 401
        return node.logged("^agent rejected$", **{"endpoint-id": name})

    wait_until(lambda: warnings_after_attempt("noisy", "piko") and time.monotonic() - began > 1.5, 10 * SLOW, "its warning", every=0.05)
    wait_until(lambda: warnings_after_attempt("other", "piko-login"), 30 * SLOW, "the other warning", every=0.05)
    assert len(node.logged("^agent rejected$", **{"endpoint-id": "noisy"})) <= 1 + (time.monotonic() - began) // 10


def test_limits(new_node, tunnel, endpoint, host):
    node = new_node(workers=1, config="proxy: {limits: {max_request_rate_per_ip: 2}}\n")
    tunnel(node)
    statuses = [request(node.proxy, host=host).status for _ in range(12)]
    assert 429 in statuses
    line, found = assert_named(node, endpoint, "request_limit", 0, statuses.count(429))
    assert found["status"] == 429


def test_a_cut_response_is_an_error_of_its_endpoint(node, tunnel, endpoint, host):
    """Its status says 200."""
    async def breaks_off(stream):
        await stream.read()
        await stream.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\nabc")
        await stream.reset() if hasattr(stream, "reset") else stream.close()
    tunnel(node, breaks_off, judged=False)
    before = count(node, "service_disconnected")
    with pytest.raises(Exception):
        request(node.proxy, host=host)
    assert_named(node, endpoint, "service_disconnected", before)
    state = next(one for one in status(node, "endpoints") if one["endpoint"] == endpoint)
    assert state["errors"] == 1 and state["last_failure"]["cause"] == "service_disconnected"


def test_an_endpoint_without_agents_stays_listed(node, real_agent, service, endpoint, host):
    """With the time, and with its errors: also if no client had used it before."""
    agent = real_agent(node.upstream, "http", endpoint, service().port)
    agent.stop()

    def state():
        return next((one for one in status(node, "endpoints") if one["endpoint"] == endpoint), None)
    wait_until(lambda: state() and state()["agents"] == 0, 10 * SLOW, state)
    since = state()["offline_since"]
    assert since.endswith("Z") and abs(time.time() - time.mktime(time.strptime(since[:19], "%Y-%m-%dT%H:%M:%S")) + time.timezone) < 60
    assert request(node.proxy, host=host, timeout=20 * SLOW).status == 502
    wait_until(lambda: state()["errors"] == 1 and state()["last_failure"]["cause"] == "no_agent", 10 * SLOW, state)


def test_nothing_counts_twice_in_a_cluster(clusters, tunnel, endpoint, host):
    """One node sends the request to another: both see it, one counts it. The service can't choose the cause."""
    first = clusters.node()
    second = clusters.node(join=[first])
    wait_all_active([first, second])
    tunnel(second, agents.Recorder(lambda seen: response(500, "Oops", [("x-piko-cause", "token_expired")])))
    wait_until(lambda: request(first.proxy, host=host).status == 500, 10 * SLOW, "the agent through the other node")
    for _ in range(4):
        assert request(first.proxy, host=host).status == 500
    summary, _ = status_command(first, "cluster", "summary")
    errors = metric(first, "piko_failures_total", cause="service_error") + metric(first, "piko_failures_total", cause="no_agent")
    assert summary["errors"] == summary["requests"] == errors >= 5, summary
    assert row(second, endpoint)["errors"] == row(second, endpoint)["requests"] == 5
    assert failure(first, endpoint)["cause"] == "service_error" and failure(second, endpoint) is None


def test_the_front_page_leads_to_the_page(node):
    answer = get(node, "/")
    assert answer.status == 308 and answer.get("location") == "ui/"


def test_a_rejected_agent(new_node, real_agent, endpoint):
    """Its own log says why, and so does the list of endpoints."""
    node = new_node(workers=1, config=f"upstream: {{auth: {{hmac_secret_key: '{SECRET}'}}}}\n")
    agent = real_agent(node.upstream, "http", endpoint, 1, "--connect.token", token(seconds=-60), wait=False)
    wait_until(lambda: any("expired token" in line.get("err", "") and line.get("hint") for line in agent.logged()), 20 * SLOW, agent.tail)
    agent.kill()
    found = row(node, endpoint)
    assert (found["state"], found["cause"], found["text"]) == ("unknown", "token_expired", "agent rejected: the token has expired")


def test_a_huge_tenant_name_is_not_kept(new_node, endpoint):
    node = new_node(workers=1, config=f"upstream: {{auth: {{hmac_secret_key: '{SECRET}'}}}}\n")
    answer = request(node.upstream, target=f"/piko/v1/upstream/{endpoint}", host="x", headers=[("x-piko-tenant-id", '"' * 7_000)])
    assert answer.status == 401
    assert failure(node, endpoint, "upstream")["tenant"] == "(invalid)"


def test_service_down_at_one_of_two_agents(node, real_agent, service, endpoint, host):
    """No request fails, but the list shows it."""
    real_agent(node.upstream, "http", endpoint, service().port)
    broken = real_agent(node.upstream, "http", endpoint, 1)

    def was_tried():
        assert request(node.proxy, host=host).status == 200
        return broken.logged("service unreachable")
    wait_until(was_tried, 20 * SLOW)
    wait_until(lambda: row(node, endpoint)["state"] == "impaired", 10 * SLOW, lambda: row(node, endpoint))
    assert row(node, endpoint)["text"].startswith("1 of 2 agents (127.0.0.1:")


def test_a_missing_node_is_named(clusters):
    first, second = clusters.start(2)
    second.kill()
    for command in ("endpoints", "failures"):
        assert status_command(first, command)[1].startswith(f"warning: node {second.id}: ")


def test_idle_and_unknown_endpoints_use_no_counters(node, tunnel, endpoint, host):
    """There is room for 1,024 endpoints, and those with traffic need it."""
    tunnel(node)
    assert request(node.proxy, host=f"x{host}").status == 502
    assert endpoint.encode() not in get(node, "/metrics").body


def test_a_client_that_leaves_does_not_lower_the_sum(clusters, tunnel, endpoint, host):
    first, second = clusters.start(2)
    arrived = []

    async def silent(stream):
        while piece := await stream.read():
            arrived.append(piece)
    tunnel(second, silent, judged=False)
    wait_until(lambda: endpoint in status(first, f"cluster/nodes/{second.id}")["endpoints"], 10 * SLOW, "the route")
    client = Connection(first.proxy)
    client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
    wait_until(lambda: arrived, 10 * SLOW, "the request")
    client.close()
    wait_until(lambda: status_command(first, "cluster", "summary")[0]["in_flight"] == 0, 20 * SLOW, "the end of the request")
    assert status_command(first, "cluster", "summary")[0]["requests"] == 0
    assert (count(first, "client_left"), count(second, "client_left")) == (1, 0)


@pytest.mark.soak
@pytest.mark.timeout(300)
def test_an_offline_endpoint_names_its_forgotten_node(clusters, real_agent, service, endpoint):
    near, far = clusters.start(2)
    real_agent(far.upstream, "http", endpoint, service().port)
    wait_until(lambda: endpoint in status(near, "cluster/nodes/n2")["endpoints"], 15 * SLOW)
    far.kill()
    wait_until(lambda: status(near, "cluster/nodes/n2") is None, 120, "the node is forgotten", every=1)
    assert "node n2, which became unreachable" in row(near, endpoint)["text"]
