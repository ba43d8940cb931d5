"""NTLM and Negotiate log in a connection. That connection stays with its client on every hop, and serves nobody else."""

import pytest
from peer import http1, http2
from peer.http1 import Connection, request, wait_until
from programs import SLOW
from support.tokens import SECRET, token


async def mail(stream):
    """Answers with the name of the user who has logged in on this connection."""
    greeted = user = None
    while True:
        scheme, _, said = (await http1.read_message(stream)).get("authorization", "NTLM").partition(" ")
        step, _, name = said.partition("/")
        if step == "ticket" or step == "proof" and name == greeted:
            user = name
        greeted = name if step == "hello" else None
        challenge = [("WWW-Authenticate", f"{scheme} nonce" if greeted else scheme)]
        await stream.write(http1.response(body=user.encode()) if user else http1.response(401, headers=challenge))


def assert_strangers_must_log_in(address, host):
    assert [request(address, host=host).status for _ in range(8)] == [401] * 8


@pytest.mark.also_tls
@pytest.mark.parametrize("kind", ["http", "tcp"])
def test_a_login_stays_with_its_client(clusters, real_agent, service, endpoint, host, kind):
    nodes = clusters.start(2, workers=2)
    for _ in range(2):
        real_agent(nodes[0].upstream, kind, endpoint, service(mail).port, "--grace-period", "1s")
    real_agent(nodes[0].upstream, "http", "other", service().port)
    wait_until(lambda: request(nodes[1].proxy, host="other.example.com").status == 200, 10 * SLOW, "the routes")
    for node in nodes:
        clients = {scheme: Connection(node.proxy) for scheme in ("NTLM", "ntlm", "Negotiate", "Kerberos")}
        for step, expected in (("hello", 401), ("proof", 200)):
            for name, client in clients.items():
                assert client.request(host=host, headers=[("Authorization", f"{name} {step}/{name}")]).status == expected
            assert_strangers_must_log_in(node.proxy, host)
        for name, client in clients.items():
            for body in (b"", b"x" * 100_000):
                assert client.request("POST", host=host, body=body).body == name.encode()
            assert client.request(host="other.example.com").body == b"hello"
            client.close()
        assert_strangers_must_log_in(node.proxy, host)


def test_the_connection_closes_with_its_client(node, real_agent, service, endpoint, host):
    origin = service(mail)
    real_agent(node.upstream, "http", endpoint, origin.port)
    assert request(node.proxy, host=host, headers=[("Authorization", "Negotiate ticket/ann")]).body == b"ann"
    wait_until(lambda: not origin.open, 10 * SLOW, "the end of the service's connection")


def test_an_agent_keeps_no_login_without_the_servers_promise(node, real_agent, real_forward, service, endpoint, host):
    """Older servers put many clients on one stream. A raw stream to the agent stands in for theirs."""
    real_agent(node.upstream, "http", endpoint, service(mail).port)
    with Connection(real_forward(node.proxy, endpoint).address) as shared:
        assert shared.request(headers=[("Authorization", "Negotiate ticket/ann")]).body == b"ann"
        assert shared.request().status == 401
    assert_strangers_must_log_in(node.proxy, host)


def test_http2_keeps_no_login(node, real_agent, service, endpoint, host):
    real_agent(node.upstream, "http", endpoint, service(mail).port)
    with http2.Peer(node.proxy) as client:
        assert client.request(http2.head(host, fields=[("authorization", "Negotiate ticket/ann")])).status == 200
        assert [client.request(http2.head(host)).status for _ in range(4)] == [401] * 4
        assert client.request(http2.head(host, fields=[("authorization", "NTLM hello/ann")])).reset == 13  # HTTP_1_1_REQUIRED


def test_a_login_on_a_websocket_handshake(node, real_agent, service, endpoint, host):
    real_agent(node.upstream, "http", endpoint, service(mail).port)
    upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket")]
    with Connection(node.proxy) as client:
        answers = [client.request(host=host, headers=[*upgrade, ("Authorization", f"NTLM {step}/ann")]) for step in ("hello", "proof")]
    assert [answer.status for answer in answers] == [401, 200]


@pytest.mark.also_tls
def test_another_client_of_a_trusted_proxy_must_log_in(new_node, real_agent, service, endpoint, host):
    node = new_node(arguments=["--trusted-proxies", "127.0.0.1"])
    real_agent(node.upstream, "http", endpoint, service(mail).port)
    with Connection(node.proxy) as balancer:
        def status(address, *fields):
            return balancer.request(host=host, headers=[("X-Forwarded-For", address), *fields]).status
        assert [status("192.0.2.1", ("Authorization", "NTLM ticket/ann")), status("192.0.2.1"), status("192.0.2.2")] == [200, 200, 401]


def test_idle_logins_do_not_use_up_an_agents_streams(new_node, real_agent, service, endpoint, host):
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET])
    real_agent(node.upstream, "http", endpoint, service(mail).port, "--connect.token", token(sub="a", piko={"limits": {"max_streams": 3}}),
               "--connect.transport", "auto")
    clients = [Connection(node.proxy) for _ in range(6)]
    assert [client.request(host=host, headers=[("Authorization", "NTLM ticket/ann")]).status for client in clients] == [200] * 6
    assert clients[-2].request(host=host).body == b"ann"  # the oldest logins gave way
    for client in clients:
        client.close()
