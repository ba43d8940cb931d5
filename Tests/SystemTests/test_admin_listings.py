"""Listings fit a terminal, and scripts get what they got from the previous release."""
# ruff: noqa: F811

import contextlib
import json
import re
import subprocess
import unicodedata

import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import wait_until
from programs import BIN
from support.domain import new_site, piko, succeeds  # noqa: F401
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.listings import LISTINGS, WIDE_NOTE, Showcase
from support.ports import free_port
from support.releases import PREVIOUS, built
from support.terminal import Terminal

HIDDEN = "Add -o table"


@pytest.fixture
def showcase(tmp_path_factory):
    with contextlib.ExitStack() as cleanup:
        yield Showcase(tmp_path_factory.mktemp("listings"), cleanup)


def width(text):
    return sum(2 if unicodedata.east_asian_width(character) in "WF" else 1 for character in text)


def assert_fits(screen, columns):
    """Only a single value or a command may be wider."""
    for line in screen.splitlines():
        assert width(line) <= columns or " " not in line or line.startswith(("piko ", "sysctl ")), screen


def titles(screen):
    return {title for line in screen.splitlines() if re.fullmatch(r"[A-Z /()]+", line) for title in re.split("  +", line)}


@pytest.mark.timeout(300)
def test_every_listing_fits_and_answers_its_question(showcase):
    for line, answer in LISTINGS.items():
        showcase.fail_requests()
        narrow, wide = showcase.screen(line, 80), showcase.screen(line, 160)
        assert_fits(narrow, 80)
        assert_fits(wide, 160)
        assert re.search(answer, narrow) and re.search(answer, wide), f"{line}\n{narrow}\n{wide}"
        if titles(wide) - titles(narrow) - {"DETAIL", "LAST ERROR", "SUMMARY", "VALUE"}:
            assert narrow.count(HIDDEN) == 1, f"{line}\n{narrow}\n{wide}"

    narrow, wide = showcase.screen("users list", 80), showcase.screen("users list", 160)
    assert re.search(r"ada-\w+ \+\d", narrow) and "NOTE" not in narrow
    assert "ada-wiki" in wide and WIDE_NOTE in wide and HIDDEN not in wide
    for flag in "--output table", "-o csv", "--json":
        assert showcase.screen(f"rules list {flag}", 40).replace("\r", "") == showcase.run(f"rules list {flag}")
    assert re.search(r"bob-api +failing", succeeds("server", "status", "endpoints", "-o", "table", *showcase.cluster.nodes[1].control))


def test_a_strangers_names_stay_text(service):
    names = ["東京" * 8, "a\x1b[2J\nb\u202e", "x" * 70, "y" * 200, "plain"]
    rows = [{"id": name, "status": "active", "\x1b]0;": 1} for name in names]
    answer = http1.response(200, body=json.dumps(rows).encode())
    url = f"http://127.0.0.1:{service(agents.Recorder(lambda _: answer)).port}"
    screen = Terminal("server", "status", "cluster", "nodes", "--server.url", url, columns=80).screen()
    assert_fits(screen, 80)
    assert all(line.isprintable() for line in screen.split("\n"))
    assert all(name in screen for name in names if name.isprintable()) and r"a\u{1B}[2J\nb\u{202E}" in screen
    starts = [width(line.partition("active")[0]) for line in screen.splitlines() if "active" in line]
    assert starts == [screen.index("STATUS")] * len(names)


def test_an_empty_listing_names_the_next_command(new_site):
    site = new_site()
    for words, command in {
        "users list": "users invite", "tenants list": "tenants put", "rules list": "rules add", "fleet list": "fleet key",
        "server usage": "tenants put", "server admin-key": "server admin-key", "server status endpoints": "http",
        "server status routes": "http", "server status upstream endpoints": "http", "server status upstream tunnels": "http",
        "server status upstream traffic": "http",
    }.items():
        screen = Terminal(*words.split(), *site.control, columns=80).screen()
        assert re.search(rf"(?m)^No .*\spiko {command} ?", screen), screen
        assert_fits(screen, 80)


def test_watch_shows_its_rates(new_site):
    watch = Terminal("server", "status", "cluster", "summary", "--watch", "200ms", *new_site().control, columns=80)
    try:
        assert_fits(watch.wait(r"ID +STATUS.*REQUESTS/S.*\n.*\n").group(), 80)
    finally:
        watch.process.kill()
        watch.process.wait()


def test_commands_share_their_flags(new_site):
    control = new_site().control
    assert json.loads(succeeds("server", "info", "--json", *control))["state"] == "serving"
    assert succeeds("server", "status", "workers", "-o", "csv", *control).startswith("pid,id,")
    assert json.loads(succeeds("server", "status", "-ojson", *control))["nodes"] == {"active": 1}
    assert "can't be combined" in piko("server", "status", "--server.url", f"http://127.0.0.1:{free_port()}", *control).stderr
    assert "/ui/#key=" in succeeds("server", "ui", *control)


def test_apply_names_what_it_removes(joined):
    (node,) = joined(1).nodes
    ports = [{"bind_addr": f":{free_port()}", "endpoint_id": name} for name in ("db", "ssh")]
    routes = [f"www.{DOMAIN}=web", f"www.{DOMAIN}/api=api"]
    done = node.apply({"proxy": {"ports": ports, "routes": routes}})
    assert done.returncode == 0 and "Removes" not in done.stdout, done
    file = node.cluster.folder / "fewer.yaml"
    file.write_text(json.dumps({"proxy": {"ports": ports[:1], "routes": routes[:1]}}))
    for flags in ["--dry-run"], []:
        removed = re.findall(r"Removes the (.*)\.", node.run("apply", file, *flags).stdout)
        assert removed == [f"port {ports[1]['bind_addr']} (to ssh)", f"route www.{DOMAIN}/api (to api)"]


# These count the very requests that ask for them, or measure time.
RESTLESS = ("server info", "server status node", "server status workers", "server status cluster summary", "server diagnose")


def formats(line):
    """The formats that scripts read."""
    if line == "server info":
        return []
    if line in ("server certificates", "server diagnose", "agent diagnose", "status"):
        return ["table", "json"]
    # The table of explain consists of sentences.
    return ["json", "yaml", "csv", "original"] + ([] if line.startswith("explain") else ["table"])


def comparable(line, text):
    if line == "agent diagnose":
        return re.findall(r'(?m)"check":"[^"]*","result":"\w+"|^[a-z]+ +', text)
    return re.sub(r" +", " ", re.sub(r"\d[\d.]*(e-\d+)?", "0", text)) if line in RESTLESS else text


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_scripts_get_the_same_output_as_from_the_previous_release(showcase):
    programs = [built(PREVIOUS) / "piko", BIN / "piko"]

    def compare(line, flags):
        seen = []

        def is_same():
            seen.clear()
            for program in programs:
                command = [program, *showcase.words(line), *flags]
                done = subprocess.run(command, capture_output=True, env=showcase.environment, timeout=DEADLINE)
                assert done.stdout, done
                seen.append((done.returncode, comparable(line, done.stdout.decode())))
            return seen[0] == seen[1]
        # A clock may tick between the two runs.
        wait_until(is_same, DEADLINE, lambda: f"{line} {flags}: {seen}")

    for line in LISTINGS:
        showcase.fail_requests()
        compare(line, [])
        for name in formats(line):
            compare(line, ["--output", name])
