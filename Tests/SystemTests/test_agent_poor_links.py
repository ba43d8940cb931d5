"""A device on a poor link. script/soak has the long gaps and the exact time bounds; PIKO_SEED chooses another day."""

# ruff: noqa: F811

import random
import time

import pytest

from peer.http1 import Connection, wait_until
from programs import SEED, SLOW, scaled
from support.clocks import UnsetClock
from support.diagnose import Diagnosis
from support.poor_link import Download, device  # noqa: F401

RECOVERY_MAX = scaled(10, 60) * SLOW


def open_streams(device):
    """After a start, the first ones use the session and the later ones data connections."""
    streams = []
    for _ in range(3):
        streams += [device.talk(), Download(device.entrance.proxy)]
        assert all(stream.lives(20 * SLOW) for stream in streams[-2:])
        device.recovery()
    return streams


def gap(device, seconds):
    plain, streams = device.plain(), open_streams(device)
    with device.router.dropping():
        # The last ones stay quiet, so that only keep-alive probes notice the gap.
        for stream in plain, *streams[:-2]:
            stream.say()
        time.sleep(seconds)
    took = device.recovery()
    # TCP's pause between retransmissions has grown to about the length of the gap.
    patience = seconds + 20 * SLOW
    assert plain.lives(patience)
    assert [stream.lives(patience) for stream in streams] == [True] * len(streams)
    return took


def new_mapping(device):
    streams = open_streams(device)
    # The downloads become steady traffic. An idle agent notices a new mapping only with its next ping.
    time.sleep(5)
    device.router.forget_mappings()
    took = device.recovery()
    # Plain TCP does not survive this either, but no byte may be wrong.
    for stream in streams:
        stream.lives(0.1)
    return took


def kill(device):
    device.agent.kill()
    device.boot()
    return device.recovery()


def small_mtu(device):
    kill(device)
    with device.router.small_mtu():
        device.recovery()
    return device.recovery()


def unset_clock(device):
    clock = UnsetClock(device.file.parent)
    device.agent.kill()
    device.boot(environment=clock.environment)
    assert "not yet valid" in device.agent.wait_log("connect failed")["err"]
    time.sleep(scaled(30, 0))
    clock.set()
    return device.recovery()


@pytest.mark.timeout(900)
def test_a_bad_day(device):
    chance = random.Random(SEED)
    events = [(new_mapping,), (kill,), (small_mtu,), (unset_clock,)]
    events += scaled([(gap, chance.randint(2, 14)), (gap, chance.randint(15, 59)), (new_mapping,)], [])
    chance.shuffle(events)
    for event, *arguments in [(gap, scaled(60, 18)), *events]:
        took = event(device, *arguments)
        print(f"seed {SEED}: {event.__name__} {arguments}: new requests worked after {took:.1f} s")
        assert took < RECOVERY_MAX


def test_every_kind_of_traffic_notices_a_dead_path(device):
    device.recovery()
    talk, _download = device.talk(), Download(device.entrance.proxy)
    # So long that the requests themselves cause no more pings.
    end = time.monotonic() + 14
    while time.monotonic() < end:
        device.serves_udp()
        assert talk.lives(20 * SLOW)
        time.sleep(0.2)
    mark = device.agent.mark()
    # Only new connections pass, and nothing resets the old ones.
    device.router.host.run("sh", "-c", "echo 0 >/proc/sys/net/netfilter/nf_conntrack_tcp_loose")
    with device.router.dropping("-m", "conntrack", "--ctstate", "INVALID"):
        with device.router.dropping():
            device.router.forget_mappings()
            began = time.monotonic()
            for name in "web", "tcp", "udp":
                device.agent.wait_log("^no answer from the server", scaled(6, 14), mark, **{"endpoint-id": name})
        wait_until(device.serves_udp, scaled(5, 40) * SLOW, "datagrams again")
        print(f"datagrams were back after {time.monotonic() - began:.1f} s")


def test_a_data_connection_that_is_stuck_causes_smaller_packets(device):
    """The session's pings are small, so they notice nothing."""
    for _ in range(10):
        device.recovery()
    with device.router.small_mtu(), Connection(device.entrance.proxy) as visitor:
        visitor.send("GET / HTTP/1.1\r\nHost: web.example.com\r\n\r\n")
        device.agent.wait_log("using smaller packets", 40)
        wait_until(device.serves_page, 40 * SLOW, "a large page")


def test_diagnose_tries_large_packets(device):
    with device.router.small_mtu(), device.host.inside():
        found = Diagnosis("agent", "diagnose", "--config.path", device.file, "--connect.timeout", f"{3 * SLOW}s")
    assert any("MTU" in row.get("hint", "") for row in found.rows.values()), found.rows
