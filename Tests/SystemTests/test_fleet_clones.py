"""Devices that start from a copy of one state folder are reported, and a device that restarts is not."""

import shutil
import signal
from typing import Any


from peer.http1 import wait_until
from programs import SLOW
from support.fleets import Fleet, fleet, web  # noqa: F401

WARNING = "two running devices have one identity"


def test_clones_are_reported_and_power_cuts_are_not(fleet: Fleet, web: int) -> None:  # noqa: F811
    nodes = fleet.start(2, workers=2)
    # With so few pings, a dead session would outlast this test by itself.
    devices = {state: fleet.device(state, web, "--connect.keep-alive", "10m") for state in ("cut", "moved", "near", "far")}
    fleet.wait_reported(4)

    def clone(state: str, node: int) -> Any:
        shutil.copytree(fleet.folder / state, fleet.folder / f"{state}-clone")
        return fleet.device(f"{state}-clone", web, node=node)

    def reported(node: Any) -> list[str]:
        texts = [row["text"] for row in fleet.get(node, "problems")["problems"] if row["problem"] == "duplicate_device"]
        return [state for state, agent in devices.items() if any(agent.device in text for text in texts)]

    for number, state in enumerate(("cut", "moved")):
        devices[state].send_signal(signal.SIGSTOP)
        clone(state, number)
    clones = [clone("near", 0), clone("far", 1)]
    wait_until(lambda: [reported(node) for node in nodes] == [["near", "far"], ["far"]], 45 * SLOW, "the problems", every=0.5)
    for state in ("cut", "moved"):
        devices[state].kill()
    for agent in clones:
        assert agent.stop() == 0
    wait_until(lambda: not any(map(reported, nodes)), 10 * SLOW, "the end of the problems", every=0.2)
    assert [len(node.logged(WARNING)) for node in nodes] == [2, 1]
    assert fleet.count("piko_fleet_duplicates_total") == 3
