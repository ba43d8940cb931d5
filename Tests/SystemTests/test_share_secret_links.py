"""Secret links. Tests/Partners/Applications/test_secret_link.py opens one in Chromium."""

import json
import signal
import time

import pytest

from clusters import endpoints
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from support.api import admin_of
from support.domain import DEADLINE, Laptop, Site, certificate

UPGRADE = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", "A" * 22 + "==")]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    one = Site(tmp_path_factory.mktemp("site"))
    one.token = one.invite("ada")
    yield one
    one.stop()


@pytest.fixture
def laptop(site, tmp_path, program):
    one = Laptop(tmp_path / "home", program)
    assert one.log_in(site, site.token).returncode == 0
    return one


def stored(laptop):
    (path,) = (laptop.home / ".local/state/piko/links").glob("*.json")
    assert path.stat().st_mode & 0o077 == 0
    return json.loads(path.read_text())


def offer(key):
    return [("Cookie", f"__Host-secret-link-new={key}")]


def test_only_the_link_admits_and_nobody_else_sees_its_key(site, laptop, service):
    recorder = agents.Recorder()
    agent = laptop.share("http", "ada-one", service(recorder).port, "--secret-link", "1d", "--host-header", "rewrite")
    url = agent.wait_log("public address")["url"]
    key = stored(laptop)["key"]
    assert stored(laptop)["url"] == f"{url}/.piko-link#{key}"
    for headers in [], offer(""), offer(key[:-1]), offer(key + "0"), offer("0" * 32), [("Cookie", f"secret-link-new={key}")], UPGRADE:
        assert site.get("ada-one", headers=headers).status == 403
    for path in "/.piko-link", f"/.piko-link%23{key}", f"/a%20b/.piko-link%2523{key}?from=mail":
        assert b"<script>" in site.get("ada-one", "/.piko-link").body and not recorder.requests

    cookie = request(site.address, "POST", "/.piko-link", offer(key), host=url.removeprefix("https://")).get("set-cookie")
    assert cookie.startswith("__Host-") and cookie.endswith("; Secure; HttpOnly; SameSite=Lax")
    cookies = [("Cookie", f"a=1; {cookie.split(';')[0]}; b=2"), ("Cookie", "c=3")]
    answer = site.get("ada-one", headers=[*cookies, ("Origin", url)])
    assert (answer.status, answer.get("cache-control")) == (200, "private")
    (seen,) = recorder.requests
    assert seen.all("cookie") == ["a=1; b=2; c=3"] and seen.get("origin") != url
    assert key not in cookie
    for headers, status in (cookies, 403), (offer(key), 200):
        assert site.get("forward", headers=[*headers, ("x-piko-endpoint", "ada-one")]).status == status

    neighbour = ("Sec-Fetch-Site", "same-site")
    for headers, status in [
        ([*UPGRADE, ("Origin", url.replace("ada-one", "bob"))], 403),
        ([neighbour, ("Sec-Fetch-Dest", "script")], 403),
        ([neighbour, ("Sec-Fetch-Dest", "document")], 200),
    ]:
        assert site.get("ada-one", headers=cookies + headers).status == status
    assert agent.stop() == 0
    assert key not in agent.log + site.server.log


def test_a_restart_keeps_the_link_unless_it_is_changed_ended_or_damaged(site, laptop, service):
    port = service().port

    def run(lifetime):
        agent = laptop.share("http", "ada-two", port, "--secret-link", lifetime)
        link = stored(laptop)
        assert site.get("ada-two", headers=offer(link["key"])).status == 200 and agent.stop() == 0
        return link["key"], link["end"]

    first = run("1d")
    assert run("24h") == first
    keys = {first[0], run("2d")[0]}
    (path,) = laptop.home.glob(".local/state/piko/links/*")
    for text in json.dumps(stored(laptop) | {"end": 1}), json.dumps(stored(laptop) | {"key": ""}), "{":
        path.write_text(text)
        keys.add(run("2d")[0])
    assert len(keys) == 5


def test_each_server_tenant_and_endpoint_has_its_own_link(site, service, program, tmp_path):
    laptop, port, api = Laptop(tmp_path / "home", program), service().port, admin_of(site)
    for tenant in "acme", "beta":
        api("PUT", f"tenants/{tenant}", {"domains": [f"{tenant}.localhost"], "public": True})

    def share(server, tenant, endpoint, until="^connected"):
        """Returns the key that this agent has added."""
        files = "**/links/*.json"
        before = set(laptop.home.glob(files))
        flags = ["--connect.url", server, "--connect.tls.root-cas", certificate() / "cert", "--connect.tenant-id", tenant]
        laptop.start("agent", "http", endpoint, port, "--secret-link", "1d", *flags, "--connect.token", api.token(tenant)).wait_log(until)
        added = set(laptop.home.glob(files)) - before
        assert len(added) == 1, "the agent has taken another's link"
        return json.loads(added.pop().read_text())["key"]

    places = [("acme", "web"), ("beta", "web"), ("acme", "wiki")]
    keys = {place: share(site.url, *place) for place in places}
    for tenant, endpoint in places:
        statuses = {place: site.get(f"{endpoint}.{tenant}", headers=offer(key)).status for place, key in keys.items()}
        assert statuses == dict.fromkeys(places, 403) | {(tenant, endpoint): 200}
    assert share(f"https://127.0.0.1:{site.port}", "acme", "web", until="^started") not in keys.values()


def test_the_end_closes_websockets_at_another_node(clusters, service, program, tmp_path, transport):
    entry, holder = clusters.start(2, tls=True)
    laptop, file = Laptop(tmp_path / "home", program), tmp_path / "agent.yaml"
    listener = f"listeners: [{{endpoint_id: e1, addr: '{service(agents.demo).port}', secret_link: %s}}]"
    file.write_text(listener % "1d")
    server = ["--connect.url", f"https://127.0.0.1:{holder.upstream[1]}", "--connect.tls.root-cas", certificate() / "cert"]
    agent = laptop.share("agent", "start", "--config.path", file, "--connect.transport", transport, *server)
    wait_until(lambda: endpoints(entry, holder.id), DEADLINE, "gossip")
    first = stored(laptop)
    with Connection(entry.proxy, DEADLINE) as socket:
        assert socket.request("GET", "/ws", UPGRADE + offer(first["key"])).status == 101
        file.write_text(listener % "5s")
        agent.send_signal(signal.SIGHUP)
        assert socket.ends(DEADLINE)
    agent.wait_log("listener ended")
    second = stored(laptop)
    with Connection(entry.proxy, DEADLINE) as socket:
        assert socket.request("GET", "/ws", UPGRADE + offer(second["key"])).status == 101
        assert request(entry.proxy, headers=offer(first["key"])).status == 403
        assert socket.ends(DEADLINE) and time.time() >= second["end"]
    assert request(entry.proxy, headers=offer(second["key"])).status == 403


def test_a_mistake_never_leaves_the_service_open(site, laptop, tmp_path):
    for value in "", "0", "-1h", "400d", "soon":
        done = laptop.run("http", "ada-bad", 1, "--secret-link", value)
        assert done.returncode == 1 and "--secret-link" in done.stderr
    file = tmp_path / "agent.yaml"
    for value in "", "${UNSET}", "'${UNSET}'", "1d\n  protocol: tcp":
        file.write_text(f"listeners:\n- endpoint_id: ada-bad\n  addr: '1'\n  secret_link: {value}\n")
        done = laptop.run("agent", "start", "--config.path", file, "--config.expand-env", "--profile", "default")
        assert done.returncode == 1 and "secret_link" in done.stderr
    laptop.environment["XDG_STATE_HOME"] = str(file)
    laptop.share("http", "ada-bad", 1, "--secret-link", "1d").wait_log("cannot save the secret link")
    assert site.get("ada-bad").status == 403


@pytest.mark.parametrize(
    "flags, access",
    [([], "public"), (["--basic-auth", "a:b"], "protected by a password"), (["--secret-link", "1d"], "protected by a secret")],
)
def test_the_screen_shows_the_protection_and_local_time(site, laptop, service, flags, access):
    laptop.environment["TZ"] = "IST-5:30"
    agent = laptop.start("http", "ada-screen", service().port, "--log.format", "plain", *flags)
    wait_until(lambda: "Address: " in agent.log and f"Access: {access}" in agent.log, DEADLINE, agent.tail)
    start = int(time.time())
    site.get("ada-screen")
    wait_until(lambda: "GET /" in agent.log, DEADLINE, agent.tail)
    assert any(time.strftime("%H:%M:%S", time.gmtime(second + 19_800)) in agent.log for second in range(start, int(time.time()) + 1))
    assert "--secret-link" not in flags or f"Link: {stored(laptop)['url']}" in agent.log
