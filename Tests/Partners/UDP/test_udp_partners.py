"""Real UDP programs, through a node that does not hold the agent. Everything runs in network namespaces of the test."""

import os
import re
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import namespaces
from clusters import wait_all_active
from peer.http1 import wait_until
from programs import SLOW, Program, certificate_folder
from support.reload import changed
from support.tcp_ports import ports
from support.udp import Client, Echo, udp_entry

PUBLIC, SERVICE = 20000, 20001


def run(*words, **options):
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=60 * SLOW, check=False, **options)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return done.stdout


@pytest.fixture
def hosts():
    """The test, the nodes and the service are on the first host."""
    with namespaces.hosts() as pair, pair[0].inside():
        yield pair


@pytest.fixture(autouse=True)
def entrance(hosts, clusters, real_agent, transport):
    node = clusters.node(workers=2, tls=True, config=ports(udp_entry(PUBLIC, "", endpoint_id="partner")))
    holder = clusters.node(workers=2, tls=True, join=[node])
    wait_all_active([node, holder])
    real_agent(holder.upstream, "udp", "partner", f"127.0.0.1:{SERVICE}", "--connect.transport", transport)
    echo = Echo(port=SERVICE)
    Client(PUBLIC).wait()
    echo.stop()
    return node


@pytest.fixture
def start():
    started = []

    def make(*words, is_ready=lambda: f":{SERVICE:04X} " in " ".join(local_addresses()) + " "):
        started.append(Program(words))
        wait_until(is_ready, 10 * SLOW, started[-1].tail)

    yield make
    for one in started:
        one.stop()


def local_addresses():
    return [line.split()[1] for line in Path("/proc/thread-self/net/udp").read_text().splitlines()]


def test_dnsperf(start, tmp_path):
    start("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", f"--port={SERVICE}", "--address=/test/192.0.2.1")
    (tmp_path / "names").write_text("".join(f"host{number}.test A\n" for number in range(4000)))
    report = run("dnsperf", "-s", "127.0.0.1", "-p", PUBLIC, "-d", tmp_path / "names", "-c", 100, "-Q", 2000)
    assert re.search(r"NOERROR 4000 \(100", report), report


def test_http3_download(start, tmp_path):
    content, keys = os.urandom(20_000_000), certificate_folder().name
    (tmp_path / "file").write_bytes(content)
    (tmp_path / "got").mkdir()
    start("gtlsserver", "-q", "-d", tmp_path, "127.0.0.1", SERVICE, f"{keys}/key", f"{keys}/cert")
    run("gtlsclient", "-q", "--exit-on-all-streams-close", "--download", tmp_path / "got", "127.0.0.1", PUBLIC, "https://localhost/file")
    assert (tmp_path / "got/file").read_bytes() == content


def test_sip_calls(start):
    start("sipp", "-sn", "uas", "-i", "127.0.0.1", "-p", SERVICE, "-nostdin")
    report = run("sipp", "-sn", "uac", "-i", "127.0.0.1", "-m", 200, "-r", 200, "-nostdin", f"127.0.0.1:{PUBLIC}")
    assert re.search(r"Successful call +\| +\d+ +\| +200\b", report), report


def test_wireguard_through_an_upgrade(start, hosts, entrance):
    keys = [run("wg", "genkey") for _ in hosts]
    devices = [f"wg{os.getpid()}-{index}" for index in range(2)]
    for index, (host, device) in enumerate(zip(hosts, devices, strict=True)):
        program = shutil.which("wireguard-go") or "wireguard"
        start(*host.command(program, "-f", device), is_ready=Path(f"/run/wireguard/{device}.sock").exists)
        peer = ["peer", run("wg", "pubkey", input=keys[1 - index]).strip(), "allowed-ips", "10.88.0.0/24"]
        peer += ["endpoint", f"{hosts[0].address}:{PUBLIC}"] * index
        run(*host.command("wg", "set", device, "listen-port", SERVICE, "private-key", "/dev/stdin", *peer), input=keys[index])
        host.run("ip", "addr", "add", f"10.88.0.{index + 1}/24", "dev", device)
        host.run("ip", "link", "set", device, "up")
    content, sources = os.urandom(5_000_000), set()
    with socket.create_server(("10.88.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        with hosts[1].inside():
            client = socket.create_connection(listener.getsockname(), 20 * SLOW)
        with client, listener.accept()[0] as served, client.makefile("rb") as reader:
            for is_upgraded in (False, True):
                pool.submit(served.sendall, content)
                if is_upgraded:
                    changed(entrance, "upgrade")
                assert reader.read(len(content)) == content
                sources.add(run("wg", "show", devices[0], "endpoints"))
    assert len(sources) == 1
