"""Port numbers from the kernel."""

import contextlib
import socket

from programs import descriptors

held_ports = []


def free_port(family=socket.AF_INET):
    """A port that is free on every address. A socket keeps it from other tests, and lets a server listen on it.

    With AF_INET6, that holds for both families.
    """
    holder = socket.socket(family)
    if family == socket.AF_INET6:
        holder.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    holder.bind(("", 0))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held_ports.append(holder)
    # Gossip needs the number for UDP too.
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind(holder.getsockname())
        except OSError:
            return free_port(family)
    return holder.getsockname()[1]


@contextlib.contextmanager
def releasing_ports():
    """Frees the ports of the block. A test that holds many would push later tests' descriptors beyond what `select` takes."""
    count = len(held_ports)
    try:
        yield
    finally:
        while len(held_ports) > count:
            held_ports.pop().close()


def listening_port(pid):
    sockets = set(descriptors(pid).values())
    with open("/proc/net/tcp") as table:
        rows = [line.split() for line in table]
    return next((int(row[1].split(":")[1], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets), None)


def closed_port():
    """A port that nobody listens on; the socket keeps it."""
    holder = socket.socket()
    holder.bind(("127.0.0.1", 0))
    return holder, holder.getsockname()[1]
