"""The connections of a port that a reload removes close, unless the port has only moved."""

import contextlib

import pytest

from peer import agent as agents
from peer.http1 import wait_until
from programs import SLOW
from support import certificates as certificate_support
from support.ports import free_port
from support.reload import changed, configure
from support.tcp_ports import connect, echoes, entry, ports

certificates = certificate_support.certificates


def is_open(client):
    with contextlib.suppress(ConnectionError, EOFError):
        return echoes(client)
    return False


@pytest.mark.parametrize("transport", ["direct"])
def test_only_the_clients_that_a_remaining_port_admits_stay(new_node, real_agent, service, certificates, transport):
    tls = {"cert": f"{certificates}/server.pem", "key": f"{certificates}/server.key", "client_cas": f"{certificates}/authority.pem"}
    before = {name: free_port() for name in ("kept", "moved", "removed", "listed", "certified", "elsewhere")}
    after = {
        "kept": entry(before["kept"]),
        "moved": entry(free_port()),
        "listed": entry(free_port(), access={"allow": ["192.0.2.0/24"]}),
        "certified": entry(free_port(), tls=tls),
        "elsewhere": {"bind_addr": f"127.0.0.2:{free_port()}"},
    }
    node = new_node(config=ports(*(entry(number, endpoint_id=name) for name, number in before.items())))
    echo = service(agents.echo).port

    def keep(*names):
        configure(node, ports(*({**after[name], "endpoint_id": name} for name in names)))
        changed(node, "reload")

    def still_open():
        return {name for name, client in clients.items() if is_open(client)}

    for name in before:
        real_agent(node.upstream, "tcp", name, echo)
    with contextlib.ExitStack() as stack:
        clients = {name: stack.enter_context(connect(number)) for name, number in before.items()}
        assert still_open() == set(before)
        keep(*after)
        wait_until(lambda: still_open() == {"kept", "moved"}, 20 * SLOW, still_open)
        keep("kept")
        wait_until(lambda: still_open() == {"kept"}, 20 * SLOW, still_open)
