"""Where the hops of a deployment run: all on loopback, or each in a network namespace of its own."""

import itertools
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import NamedTuple

from . import machine
from .network import Side


class Loopback(NamedTuple):
    address: str

    def entered(self) -> AbstractContextManager[None]:
        return nullcontext()


Place = Loopback | Side


class Placement(NamedTuple):
    visitors: Place
    # The node at which the visitors enter, and the other one.
    server: Place
    node: Place
    # The service runs here too.
    agents: Place


ON_LOOPBACK = Placement(Loopback("127.0.0.1"), Loopback("127.0.0.1"), Loopback("127.0.0.2"), Loopback("127.0.0.1"))


def join(one: Side, other: Side, device: str) -> None:
    one.run("ip", "link", "add", device, "type", "veth", "peer", "name", device, "netns", other.name)
    for near, far in (one, other), (other, one):
        near.run("ip", "address", "add", near.address, "peer", far.address, "dev", device)
        near.run("ip", "link", "set", device, "up")


@contextmanager
def in_namespaces() -> Iterator[Placement]:
    """Each two have a veth pair. The CPU time of a bridge would count for the sender."""
    machine.install_missing({"ip": "iproute2", "sysctl": "procps"})
    with ExitStack() as stack:
        sides: list[Side] = []
        for number, name in enumerate(Placement._fields, start=1):
            side = Side(name, f"10.77.0.{number}")
            stack.callback(side.remove)
            side.set_up()
            sides.append(side)
        for number, (one, other) in enumerate(itertools.combinations(sides, 2)):
            join(one, other, f"veth{number}")
        yield Placement(*sides)
