"""Every help page in a narrow terminal, and the first screen of a server."""

import itertools
import re

import pytest

from peer.http1 import request
from support.domain import succeeds
from support.ports import free_port
from support.terminal import Terminal


def commands(path=()):
    """Each command below the path, with its summary."""
    for line in succeeds("complete-words", *path, "").splitlines():
        name, _, summary = line.partition("\t")
        if summary:
            yield (*path, name), summary
            yield from commands((*path, name))


def without_examples(page):
    """An example follows its comment."""
    return re.sub(r"(?m)^(  # .*\n)  [^#].*\n", r"\1", page)


@pytest.mark.timeout(300)
def test_each_page_starts_with_its_summary_and_fits():
    pages = [((), "Expose services"), *commands()]
    assert len(pages) > 120
    for (path, summary), flag in itertools.product(pages, ["--help", "--help-all"]):
        page = Terminal(*path, flag, columns=80).screen()
        assert " ".join(page.split()).startswith(summary), path
        assert [line for line in without_examples(page).splitlines() if len(line) > 80] == [], path


def test_short_help_has_the_flags_that_people_need():
    assert "--host HOST" in succeeds("http", "--help")
    assert "--io-backend" not in succeeds("agent", "diagnose", "--help")
    assert "--io-backend" in succeeds("agent", "diagnose", "--help-all")


def test_version_is_a_command():
    assert succeeds("version") == succeeds("--version")


@pytest.mark.parametrize("flags, served, command", [
    (["--domain", "piko.localhost"], "https://NAME.piko.localhost", "piko users invite NAME"),
    (["--upstream.bind-addr", "127.0.0.1:0"], "http://127.0.0.1", "piko http 3000 --connect.url http://127.0.0.1:"),
])
def test_a_start_says_what_to_do_next(tmp_path, flags, served, command):
    port = free_port()
    addresses = ["--proxy.bind-addr", f"127.0.0.1:{port}", "--admin.bind-addr", "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0"]
    files = ["--server.state-dir", tmp_path, "--server.control-socket", tmp_path / "s"]
    server = Terminal("server", *flags, *addresses, *files, "--server.workers", 1)
    try:
        found = server.wait(rf"Serving +{served}:{port}\s+Web UI +http://127.0.0.1:(\d+)/ui/.*\nNext +{command}")
        assert request(("127.0.0.1", int(found[1])), target="/ui/", host="127.0.0.1").status == 200
    finally:
        server.end()
