"""The agent's live screen, in tmux."""

import json
import os
import re
import signal
import subprocess

import pytest

from peer.http1 import Connection, request, wait_until
from programs import SLOW, Node, is_alive
from support.inspected import INSPECT, Window


@pytest.fixture(scope="module")
def public():
    node = Node(workers=1, arguments=["--proxy.public-url", "https://*.piko.example.com"])
    yield node
    assert node.stop() == 0


@pytest.fixture
def window(public, service, endpoint, tmp_path):
    def make(*arguments, name=endpoint, port=None, **options):
        return Window(tmp_path, "http", name, port or service().port, "--connect.url", public.upstream_url, *arguments, **options)
    return make


def test_screen_follows_the_window_and_ends_with_it(window, public, endpoint, host):
    with window(*INSPECT) as screen:
        screen.wait(rf"\AStatus +online at .*\nAddress +https://{endpoint}\.piko\.example\.com *\nAccess +public.*\nService .*\nInspector +http://127")
        for number in range(70):
            request(public.proxy, target=f"/{number}/{'x' * 250}", host=host)
        screen.wait("70 done, 0 failed, 0 running, p50 ")
        assert "\x1b[32m" in screen.text("-e")
        for columns, rows in ((200, 60), (45, 14), (80, 24)):
            screen.tmux("resize-window", "-x", columns, "-y", rows)
            screen.wait(rf"\AStatus(.*\n){{{rows - 1}}}.{{{columns - 4}}}\.\.\. *\n\Z")
            screen.wait(r"REQUEST *\n\S+ 200 .* GET /69/")
        request(public.proxy, target="/last?key=hidden", host=host)
        screen.wait("GET /last *$")
    wait_until(lambda: request(public.proxy, host=host).get("x-piko-cause") == "no_agent", 20 * SLOW, "the end of the tunnel")


@pytest.mark.parametrize("variable, arguments, status", [
    ("NO_COLOR=1", (), "Status  +online"), ("TERM=dumb", (), "Status: online"), ("TERM=xterm", ("--log.format", "plain"), "Status: online"),
    ("TERM=xterm", ("--log.format", "text"), "client: connected"), ("TERM=xterm", ("--log.format", "json"), '"msg":"connected"'),
])
def test_other_formats(window, public, host, variable, arguments, status):
    with window(*arguments, variables=[variable], size=(200, 60)) as screen:
        screen.wait(status)
        request(public.proxy, target="/seen", host=host)
        screen.wait("/seen", "-J")  # Long log lines wrap anywhere.
        assert "\x1b" not in screen.text("-e") and len(re.findall(status, screen.text())) == 1
        screen.tmux("send-keys", "C-c")
        wait_until(lambda: not is_alive(screen.pid), 20 * SLOW, "the end after Ctrl+C")


def test_problems_say_what_to_do(window):
    with window("--connect.url", "http://127.0.0.1:1", port=1, size=(200, 60)) as screen:
        screen.wait(r"Problem +Cannot connect to 127\.0\.0\.1:1: .*; \w+")
        screen.wait(r"Problem +Cannot reach http://localhost:1\. Start the service")


def test_command_without_a_public_address(window, node, endpoint):
    with window("--connect.url", node.upstream_url, "--qr") as screen:
        screen.wait(f"curl -H 'x-piko-endpoint: {endpoint}' http://127.0.0.1:8000")
        screen.wait("proxy.public_url")


def test_paused_terminal_does_not_stop_traffic(window, public, host):
    with window() as screen, Connection(public.proxy) as client:
        screen.wait("online")
        screen.tmux("send-keys", "C-s")
        assert {client.request(host=host).status for _ in range(500)} == {200}
        screen.tmux("send-keys", "C-q")
        screen.wait("500 done")


def test_failed_reload_is_shown(window, tmp_path):
    path = tmp_path / "agent.yaml"
    path.write_text("{}")
    with window("--config.path", path) as screen:
        screen.wait("online")
        path.write_text(json.dumps({"wrong": 1}))
        os.kill(screen.pid, signal.SIGHUP)
        screen.wait("Warning +reload failed")


@pytest.mark.parametrize("length", [7, 28, 40, 63])
def test_qr_code_can_be_scanned(window, tmp_path, length):
    with window("--qr", name="q" * length, size=(80, 24) if length < 63 else (200, 60)) as screen:
        lines = screen.wait(r"^█{20,}.*\n(█.*\n)+█{20,}").group().splitlines()
    width = lines[0].count("█")
    rows = [bytes(255 * (glyph in light) for glyph in line[:width] for _ in range(4)) * 4 for line in lines for light in ("█▀", "█▄")]
    (tmp_path / "code.pgm").write_bytes(b"P5 %d %d 255\n" % (4 * width, 4 * len(rows)) + b"".join(rows))
    scanned = subprocess.run(["zbarimg", "--nodbus", "--raw", "-q", tmp_path / "code.pgm"], capture_output=True, text=True)
    assert scanned.stdout.strip() == f"https://{'q' * length}.piko.example.com"
