"""What a fleet must show at its real size. PIKO_FLEET_DEVICES and PIKO_FLEET_SECONDS make the first test smaller."""

import os
import socket
import threading
import time
from pathlib import Path

import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import wait_until
from programs import SLOW
from support.fleets import Fleet, output, store_devices

DEVICES = int(os.environ.get("PIKO_FLEET_DEVICES", "200"))
SECONDS = int(os.environ.get("PIKO_FLEET_SECONDS", "600"))
CONTROL = ["--control.allow", "listeners", "--control.allow-addrs", "127.0.0.1:1024-65535"]

pytestmark = [pytest.mark.parametrize("backend", ["epoll"]), pytest.mark.timeout(SECONDS + 600)]


@pytest.fixture
def fleet(tmp_path, clusters, program):
    return Fleet(tmp_path, clusters, program)


class Clients(threading.Thread):
    """Asks each endpoint through each node in turn, and keeps the failures and the longest wait."""

    def __init__(self, fleet, endpoints, pause):
        super().__init__(daemon=True)
        self.fleet, self.endpoints, self.pause = fleet, endpoints, pause
        self.times, self.failures, self.is_over = [], [], threading.Event()
        self.start()

    def run(self):
        while not self.is_over.wait(self.pause):
            number, started = len(self.times), time.monotonic()
            try:
                answer = self.fleet.fetch(self.endpoints[number % len(self.endpoints)], number // 7 % len(self.fleet.nodes))
            except (OSError, EOFError) as error:
                answer = error
            self.times.append(time.monotonic() - started)
            if answer != b"hello":
                self.failures.append(answer)

    def stop(self):
        self.is_over.set()
        self.join()
        assert self.failures == []
        return sorted(self.times)


def test_load_rotation_rollout_and_revocation(fleet, service):
    life = SECONDS // 10
    nodes = fleet.start(3, workers=2, ttl=f"{life}s")
    web, echo = service().port, service(agents.echo).port
    devices = [fleet.device(f"d{number}", web, *CONTROL, "--connect.transport", ("direct", "auto", "mux")[number // 3 % 3], node=number % 3)
               for number in range(DEVICES)]
    fleet.wait_reported(DEVICES)
    tcp = {"endpoint_id": "{device}-echo", "addr": echo, "protocol": "tcp"}
    assert fleet.apply([tcp], "--all")[0] == 0
    connections = []
    for number, one in enumerate(devices[:18]):
        forward = fleet.program("forward", "tcp", "127.0.0.1:0", f"{one.device}-echo", "--connect.url", nodes[number // 9].proxy_url)
        port = int(forward.wait_log("listening")["addr"].rpartition(":")[2])
        connections.append(socket.create_connection(("127.0.0.1", port), timeout=60))
    clients, started = Clients(fleet, [one.device for one in devices], 0.05), time.monotonic()
    rotation = [(0.2, "old new"), (0.4, "new old"), (0.7, "new")]
    while (share := (time.monotonic() - started) / SECONDS) < 1:
        if rotation and share >= rotation[0][0]:
            fleet.reload(keys=rotation.pop(0)[1])
        for connection in connections:
            connection.sendall(b"x")
            assert connection.recv(1) == b"x"
        time.sleep(1)
    for connection in connections:
        connection.close()
    assert [one.device for one in devices if len(one.logged("^connected")) != 2] == []

    sick = {"endpoint_id": "{device}-app", "addr": service(agents.Recorder(lambda request: http1.response(status=500))).port}
    status, rows = fleet.apply([{**sick, "health": {"path": "/"}}], "--all", "--trial", "2s")
    assert status == 1 and sum(row["result"] == "failed" for row in rows.values()) == -(-DEVICES // 20)
    wait_until(lambda: all(len(row["endpoints"]) == 2 and row["endpoints"][1].endswith("-echo") for row in fleet.listed().values()), 60, every=1)
    print(f"\n{len(clients.stop())} requests, none lost; {fleet.count('piko_token_renewals_total'):.0f} renewals; no session replaced")

    started = time.monotonic()
    fleet.revoke(sub=devices[0].device)
    wait_until(lambda: all(fleet.fetch(devices[0].device, node) == 502 for node in range(3)), 10)
    print(f"a revoked device was gone from all nodes after {time.monotonic() - started:.2f} s")
    assert time.monotonic() - started < 2 * SLOW


def test_fifty_thousand_devices(fleet, service):
    """Each device is known to one of three nodes, from files in the stored format."""
    store_devices([fleet.folder / f"node{node}" for node in range(3)], 50_000)
    fleet.start(3)
    clients = Clients(fleet, [fleet.device("a", service().port).device], 0.005)
    fleet.wait_reported(1)
    # After their first start, the nodes copy the devices into the records. Requests must stay fast meanwhile.
    wait_until(lambda: fleet.count("piko_records") / 3 + fleet.count("piko_records_devices_skipped_total") >= 50_000, 60, every=0.5)
    took = {}
    for form in ("table", "csv", "json"):
        started = time.monotonic()
        done = fleet.command("list", "--output", form)
        took[form] = round(time.monotonic() - started, 2)
        assert done.stdout.count("offline") == 50_000, done.stderr
    times = clients.stop()
    print(f"\nlist: {took} s; requests meanwhile: median {times[len(times) // 2] * 1e3:.1f} ms, longest {times[-1] * 1e3:.1f} ms")
    assert max(took.values()) < 2 * SLOW and times[len(times) * 99 // 100] < 0.05 * SLOW


def figure(pid, file, name):
    return next(int(line.split()[1]) for line in Path(f"/proc/{pid}/{file}").read_text().splitlines() if line.startswith(f"{name}:"))


def test_a_device_stays_small_and_writes_nothing(fleet, service):
    node, = fleet.start(ttl="6s", more=f"upstream: {{auth: {{hmac_secret_key_file: {fleet.folder}/new.key}}}}")
    web = service().port
    text = output("token", "create", "--key-file", fleet.folder / "new.key").strip()
    plain = fleet.program("agent", "http", "plain", web, "--connect.url", node.upstream_url, "--connect.token", text)
    device = fleet.device("a", web, *CONTROL, "--label", "site=berlin")
    plain.wait_log("connected")
    written = figure(device.pid, "io", "write_bytes")
    wait_until(lambda: fleet.count("piko_token_renewals_total") >= 8, 60, every=0.5)
    sizes = [figure(one.pid, "smaps_rollup", "Anonymous") for one in (plain, device)]
    print(f"\nprivate memory: {sizes[0]} KiB with a token, {sizes[1]} KiB as a device")
    assert figure(device.pid, "io", "write_bytes") == written
    assert sizes[1] - sizes[0] <= 512
