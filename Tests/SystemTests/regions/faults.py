"""The faults. Each strikes the node of the second city, or a path to it. Its function returns after the repair."""

import contextlib
import signal
import time
from collections.abc import Callable
from typing import NamedTuple

from peer.http1 import wait_until
from regions.world import RESTART_SECONDS, WATCHDOG_SECONDS
from support.own_faults import frozen

# Longer than any aim, and than gossip remembers a lost node.
SECONDS = 80


@contextlib.contextmanager
def dropping(world, *matches):
    for match in matches:
        world.victim.firewall(f"-A FORWARD {match} -j DROP")
    yield
    world.victim.firewall("-F FORWARD")


def between(world, *numbers):
    """The packets from the victim to those cities' nodes, and the packets back."""
    others = ",".join(world.cities[number].node.address for number in numbers)
    return [f"-s {world.victim.node.address} -d {others}", f"-s {others} -d {world.victim.node.address}"]


def hang_node(world):
    server = world.victim.node.server
    with frozen([server.pid, *server.children()]):
        time.sleep(SECONDS)


def hang_supervisor(world):
    world.victim.node.server.send_signal(signal.SIGSTOP)
    wait_until(world.victim.watchdog.has_expired, 2 * WATCHDOG_SECONDS, "the watchdog")
    world.victim.node.server.kill()
    time.sleep(RESTART_SECONDS)
    world.victim.start()


def reuse_address(world):
    """No agent or node trusts the second city's own certificate."""
    city = world.victim
    city.node.server.kill()
    files = ["-cert", city.folder / "cert", "-key", city.folder / "key"]
    site = world.launch("other site", city.node.command("openssl", "s_server", "-quiet", "-www", "-accept", "0.0.0.0:443", *files))
    time.sleep(SECONDS)
    assert site.process.poll() is None, site.tail()
    site.kill()
    city.start()


def cut(world):
    with dropping(world, *between(world, 1)):
        time.sleep(SECONDS)


def cut_one_way(world):
    with dropping(world, between(world, 1)[0]):
        time.sleep(SECONDS)


def lose_private_network(world):
    addresses = ",".join(city.private_address for city in world.cities.values())
    with dropping(world, f"-s {addresses}", f"-d {addresses}"):
        time.sleep(SECONDS)


def flap(world):
    for _ in range(SECONDS // 10):
        time.sleep(4)
        with dropping(world, *between(world, 1, 3)):
            time.sleep(6)


def lose_region(world):
    """The data centre is gone. The agents in its city keep their network."""
    with dropping(world, f"-s {world.victim.node.address}", f"-d {world.victim.node.address}"):
        time.sleep(SECONDS)


class Fault(NamedTuple):
    run: Callable
    # Otherwise the node still serves its agents, so they stay there until the repair.
    moves_agents: bool = False
    needs_private_network: bool = False


FAULTS = {
    "hung-node": Fault(hang_node, moves_agents=True),
    "hung-supervisor": Fault(hang_supervisor),
    "other-site": Fault(reuse_address, moves_agents=True),
    "cut": Fault(cut),
    "one-way-cut": Fault(cut_one_way),
    "private-network": Fault(lose_private_network, needs_private_network=True),
    "flapping": Fault(flap),
    "lost-region": Fault(lose_region, moves_agents=True),
}
