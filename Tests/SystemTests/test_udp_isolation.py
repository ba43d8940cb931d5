"""What keeps UDP clients, users and protocols apart."""

# ruff: noqa: F811

import json
import signal

import pytest

from clusters import wait_all_active
from peer.http1 import wait_until
from peer.secure import connect_flags
from programs import SLOW, address_of, descriptors
from support.domain import Laptop, new_site, succeeds  # noqa: F401
from support.reload import changed, configure
from support.tcp_ports import ports
from support.udp import Client, Crowd, Echo, echo, own_network, udp_entry, udp_port  # noqa: F401


def test_new_clients_do_not_inherit_the_source_ports_of_ended_flows(new_node, real_agent, echo):
    port = udp_port()
    node = new_node(workers=1, config=ports(udp_entry(port, endpoint_id="echo")))
    agent = real_agent(node.upstream, "udp", "echo", echo.port)

    def sources(crowd, rounds):
        for _ in range(rounds * len(crowd.clients) // 50):
            crowd.exchange([8] * 50)
        return {source for client in crowd.clients for source in echo.sources[client.name]}

    Client(port).wait()
    ended = sources(Crowd(port, 400), rounds=3)
    configure(node, ports(udp_entry(port, endpoint_id="echo", access={"deny": ["127.0.1.0/24"]})))
    changed(node, "reload")
    wait_until(lambda: len(descriptors(agent.pid)) < 200, 10 * SLOW, "the end of the flows at the agent")
    configure(node, ports(udp_entry(port, endpoint_id="echo")))
    changed(node, "reload")
    # The kernel's random choice alone would repeat about eight ports.
    new = sources(Crowd(port, 600), rounds=1)
    assert len(new) > 300 and not new & ended


@pytest.mark.parametrize("first, second", [("udp", "tcp"), ("tcp", "udp")])
def test_an_endpoint_does_not_mix_udp_and_tcp_agents(clusters, real_agent, echo, first, second):
    port = udp_port()
    node = clusters.node(config=ports(udp_entry(port, endpoint_id="dns")))
    other = clusters.node(join=[node]) if first == "udp" else node
    wait_all_active(list({node, other}))
    holder = real_agent(other.upstream, first, "dns", echo.port)
    if first == "udp":
        Client(port).wait()
    late = real_agent(node.upstream, second, "dns", echo.port, wait=False)
    wait_until(lambda: "its own name" in late.log, 10 * SLOW, late.tail)
    if first == "tcp":
        holder.stop()
    Client(port).wait()


def test_a_reload_changes_a_listeners_protocol(new_node, program, echo, tmp_path):
    port, file = udp_port(), tmp_path / "agent.yaml"
    node = new_node(config=ports(udp_entry(port, endpoint_id="dns")))
    text = json.dumps({"listeners": [{"endpoint_id": "dns", "protocol": "tcp", "addr": echo.port}], "connect": {"timeout": "2s"}})
    file.write_text(text)
    agent = program("agent", "start", "--config.path", file, *connect_flags(node.upstream))
    agent.wait_log("^connected")
    file.write_text(text.replace("tcp", "udp"))
    agent.send_signal(signal.SIGHUP)
    Client(port).wait()


def test_flows_end_with_their_users_rights(new_site, program, echo, tmp_path):
    port, file = udp_port(), tmp_path / "server.yaml"
    file.write_text(ports(udp_entry(port, route="agents")))
    site = new_site("--config.path", file)

    def users(*words):
        return succeeds("users", *words, *site.control)

    def user(name, *flags):
        laptop = Laptop(tmp_path / name, program)
        laptop.home.mkdir()
        assert laptop.log_in(site, users("invite", name, "--port", "any", *flags).split()[-1]).returncode == 0
        return laptop

    def wait_silent(client):
        wait_until(lambda: all(client.ask() is None for _ in range(3)), 10 * SLOW, "the end of the flow")

    ada, bob = user("ada"), user("bob", "--reach", "ada-game")
    ada.share("udp", "ada-game", echo.port, "--port", "any")
    assert site.get("ada-game").status == 403
    forward = bob.start("connect", "--udp", "ada-game", "127.0.0.1:0")
    public, private = Client(port).wait(), Client(address_of(forward.wait_log("listening")["addr"])[1]).wait()
    assert not echo.moved() and echo.sources[public.name] != echo.sources[private.name]
    users("change", "bob", "--reach", "")
    wait_silent(private)
    public.wait()
    users("suspend", "ada")
    wait_silent(public)
    users("revoke", "ada")
    second = Echo(prefix=b"bob")
    bob.share("udp", "bob-game", second.port, "--port", "any")
    public.wait(b"bob")
    echo.socket.sendto(b"from ada", *echo.sources[public.name])
    assert b"from ada" not in iter(lambda: public.receive(0.2), None)
    second.stop()
