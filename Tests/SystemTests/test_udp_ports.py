"""UDP ports, claims, rules and limits, `forward udp`, and what keeps a flow's source port."""

# ruff: noqa: F811

import json
import os
import signal

import pytest

import abilities
from clusters import status
from peer.http1 import request, wait_until
from peer.secure import connect_flags
from programs import SLOW, address_of, metric
from support.claims import ALL, KEY, claims
from support.reload import changed, command, configure
from support.tcp_ports import CLIENT_KEY, entry, is_served, ports
from support.tokens import token
from support.udp import Client, Echo, drops, echo, udp_entry, udp_port, udp_socket  # noqa: F401


def test_answers_come_from_the_address_that_was_asked(new_node, real_agent, echo):
    both, four = udp_port(), udp_port()
    node = new_node(config=ports(udp_entry(both, "", endpoint_id="echo"), udp_entry(four, "0.0.0.0", endpoint_id="echo")))
    assert Client(both).is_dropped(node, "no_tunnel")
    real_agent(node.upstream, "udp", "echo", echo.port)
    for port in (both, four):
        Client(port, "127.0.0.7").wait()
    assert (f":{both}/udp", "open") in [(row["address"], row["state"]) for row in status(node, "ports")]
    assert request(node.proxy, host="echo.example.com").status == 502 and len(echo.sources) == 2
    abilities.IPV6.require()
    client = Client(both, "::1", "::1")
    client.wait().socket.send(bytes(65_508))
    wait_until(lambda: drops(node, "too_large") == 1, 5 * SLOW, "the drop of a datagram that IPv4 could not carry")
    # The same service, now only at localhost's other address.
    echo.stop()
    six = Echo("::1", echo.port, b"six")
    Client(both).wait(b"six")
    six.stop()


def test_flows_keep_their_agents_and_source_ports(new_node, real_agent, echo):
    port = udp_port()
    node = new_node(config=ports(udp_entry(port, endpoint_id="echo")))
    node.expected_errors.append("worker")
    real_agent(node.upstream, "udp", "echo", echo.port)
    clients = [Client(port).wait() for _ in range(12)]
    for worker in node.workers():
        os.kill(worker, signal.SIGKILL)
    for client in clients:
        client.wait()
    for _ in range(2):
        real_agent(node.upstream, "udp", "echo", echo.port)
    old = set(node.workers())
    changed(node, "new workers")
    wait_until(lambda: not old & set(node.workers()), 20 * SLOW, "the end of the old workers")
    assert metric(node, "piko_udp_flows") == len(clients)
    for client in clients:
        # The table has moved, so the service can speak first.
        (source,) = echo.sources[client.name]
        wait_until(lambda c=client, s=source: echo.socket.sendto(b"news", s) and c.receive(0.1) == b"news", 5 * SLOW, "the service's news")
        client.wait()
    assert not echo.moved()


def test_flows_outlive_an_agents_reload_and_a_services_restart(new_node, program, echo, tmp_path):
    port, file = udp_port(), tmp_path / "agent.yaml"
    node = new_node(config=ports(udp_entry(port, endpoint_id="echo")))
    listener = {"endpoint_id": "echo", "protocol": "udp", "addr": echo.port}
    file.write_text(json.dumps({"listeners": [listener]}))
    agent = program("agent", "start", "--config.path", file, *connect_flags(node.upstream))
    client = Client(port).wait()
    file.write_text(json.dumps({"listeners": [listener], "connect": {"transport": "mux"}}))
    agent.send_signal(signal.SIGHUP)
    agent.wait_log("listener ended")
    client.wait()
    echo.stop()
    wait_until(lambda: client.ask() is None and agent.logged("service unreachable"), 5 * SLOW, "the agent's warning")
    again = Echo(port=echo.port)
    client.wait()
    again.stop()
    assert again.sources == echo.sources


@pytest.mark.parametrize(
    "entries, says",
    [
        ([udp_entry(5353, route="sni")], "a UDP port can't have"),
        ([udp_entry(5353, endpoint_id="a"), udp_entry(5353, endpoint_id="b")], "overlaps proxy.ports.0"),
        ([udp_entry(8003, endpoint_id="a")], "is taken by cluster.gossip.bind_addr"),
        ([udp_entry(8000, endpoint_id="a")], None),
    ],
)
def test_mistakes_in_udp_ports(program, tmp_path, entries, says):
    (tmp_path / "server.yaml").write_text(ports(*entries))
    check = program("server", "check", "--config.path", tmp_path / "server.yaml")
    assert check.wait() == bool(says) and (says or "") in check.log + check.output


def test_limits_and_address_rules_follow_reloads(new_node, real_agent, echo):
    port = udp_port()
    node = new_node(config=ports())

    def reload(rules=(), **keys):
        configure(node, ports(udp_entry(port, endpoint_id="echo", **keys), endpoints=rules))
        changed(node, "reload")

    real_agent(node.upstream, "udp", "echo", echo.port)
    reload(limits={"max_connections": 2, "max_connections_per_ip": 1, "max_reply_bytes": 1000})
    first = Client(port).wait()
    echo.socket.sendto(bytes(20_000), echo.last)
    wait_until(lambda: drops(node, "reply_limit") == 1, 5 * SLOW, "the drop of a large answer to a new client")
    first.wait().wait()
    echo.socket.sendto(bytes(20_000), echo.last)
    assert first.receive(5 * SLOW) == bytes(20_000)
    assert Client(port).is_dropped(node, "address_limit")
    second = Client(port, source="127.0.0.2").wait().wait().wait()
    assert Client(port, source="127.0.0.3").is_dropped(node, "flow_limit")
    reload(access={"deny": ["127.0.0.2"]})
    assert second.is_dropped(node, "denied") and first.wait()
    assert node.wait_log("^flow$", client_addr="127.0.0.2")["bytes_out"] >= 36
    reload([{"match": "echo", "access": {"allow": ["127.0.0.2"]}}])
    assert first.is_dropped(node, "denied") and second.wait()
    configure(node, ports())
    changed(node, "reload")

    def is_free():
        try:
            return udp_socket(port=port).close() is None
        except OSError:
            return False

    wait_until(is_free, 5 * SLOW, "the closed port")


def test_a_flow_must_pass_every_address_list(new_node, real_agent, echo):
    def deny(number):
        return {"deny": [f"127.0.0.{number}"]}

    port = udp_port()
    tenant = {"id": "acme", "auth": {"hmac_secret_key": KEY}, "public": True, "proxy_access": deny(2)}
    tenant["endpoints"] = [{"match": "echo", "access": deny(3)}]
    rules = [{"match": "acme/echo", "access": deny(4)}]
    # The settings of another UDP port don't count here.
    entries = udp_entry(udp_port(), endpoint_id="acme/other", access=deny(1)), udp_entry(port, endpoint_id="acme/echo")
    node = new_node(workers=1, config=ports(*entries, upstream={"tenants": [tenant]}, endpoints=rules))
    real_agent(node.upstream, "udp", "echo", echo.port, "--connect.token", token(KEY), "--connect.tenant-id", "acme")
    admitted = Client(port).wait()
    for number in 2, 3, 4:
        assert Client(port, source=f"127.0.0.{number}").is_dropped(node, "denied")
    admitted.wait()
    assert set(echo.sources) == {admitted.name}


def test_tenants_claim_udp_ports_apart_from_tcp_ports(new_node, real_agent, echo, tmp_path):
    port = udp_port()

    def config(**more):
        tenant = {"id": "acme", "auth": {"hmac_secret_key": KEY}, "claims": {"ports": [str(port)], "max": 2}, "public": True, **more}
        entries = udp_entry(port, route="agents"), entry(port, route="agents")
        return ports(*entries, server={"state_dir": str(tmp_path)}, upstream={"tenants": [tenant]})

    node = new_node(config=config(proxy_access={"deny": ["127.0.0.2"]}, limits={"max_byte_rate": 20_000}))
    flags = ["--port", "any", "--connect.token", token(KEY, piko=ALL), "--connect.tenant-id", "acme"]
    agent = real_agent(node.upstream, "udp", "echo", echo.port, *flags)
    assert agent.wait_log("public address")["url"] == f"udp://127.0.0.1:{port}"
    client = Client(port).wait()
    assert claims(node) == {f"{port}/udp": ("echo", "active")} and not is_served(port)
    assert Client(port, source="127.0.0.2").is_dropped(node, "denied")
    wait_until(lambda: client.socket.send(bytes(10_000)) and drops(node, "congested"), 10 * SLOW, "drops beyond the byte rate")
    client.wait()
    agent.stop()
    wait_until(lambda: metric(node, "piko_tenant_received_bytes_total", tenant="acme") > 10_000, 10 * SLOW, "the tenant's usage")
    assert command(node, "release", "--port", f"{port}/udp")[0] == 0
    other = Echo(prefix=b"other")
    real_agent(node.upstream, "udp", "other", other.port, *flags)
    client.wait(b"other")
    configure(node, config(suspended=True))
    changed(node, "reload")
    assert client.ask() is None and metric(node, "piko_udp_flows") == 0
    other.stop()


@pytest.mark.also_tls
def test_private_endpoints_need_a_token_and_a_udp_agent(new_node, real_agent, program, service, echo, transport):
    node = new_node(config=ports(proxy={"auth": {"hmac_secret_key": CLIENT_KEY}}))
    received = []

    async def banner(stream):
        await stream.write(b"SSH-2.0-not a UDP agent\r\n")
        received.append(await stream.read(100))

    def start(*words, key=CLIENT_KEY):
        forward = program(*words, *connect_flags(node.proxy), "--connect.transport", transport, "--connect.token", token(key))
        client = Client(address_of(forward.wait_log("listening")["addr"])[1])
        client.ask(0)
        return forward, client

    real_agent(node.upstream, "udp", "echo", echo.port)
    real_agent(node.upstream, "tcp", "ssh", service(banner).port)
    assert "401" in start("forward", "udp", "127.0.0.1:0", "echo", key=KEY)[0].wait_log("connect failed")["err"]
    start("forward", "udp", "127.0.0.1:0", "ssh")[0].wait_log("connect failed", err="no UDP agent answered")
    assert not any(received) and not echo.sources
    client = start("connect", "--udp", "echo", "127.0.0.1:0")[1].wait()
    old = set(node.workers())
    changed(node, "new workers")
    wait_until(lambda: not old & set(node.workers()), 20 * SLOW, "the end of the old workers")
    assert client.wait() and not echo.moved()


@pytest.mark.soak
def test_a_thousand_ports_move_in_an_upgrade(new_node, real_agent, echo, tmp_path):
    host, upstream = f"127.9.{os.getpid() % 250}.1", {"auth": {"hmac_secret_key": KEY}}
    config = ports(udp_entry("12000-12999", host, route="agents"), server={"state_dir": str(tmp_path)}, upstream=upstream)
    node = new_node(workers=4, config=config)
    real_agent(node.upstream, "udp", "echo", echo.port, "--port", 12999, "--connect.token", token(KEY, piko=ALL))
    client, before, old = Client(12999, host).wait(), node.descriptor_counts(), set(node.workers())
    changed(node, "upgrade")
    wait_until(lambda: not old & set(node.workers()), 20 * SLOW, "the end of the old workers")
    assert client.wait() and not echo.moved() and metric(node, "piko_udp_flows_opened_total") == 1
    assert all(Client(port, host).is_dropped(node, "no_tunnel") for port in range(12000, 12999, 37))
    node.assert_descriptors_return_to(before, more=40)
