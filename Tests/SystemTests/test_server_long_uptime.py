"""What days and weeks do to data credentials, login addresses, usage files and the claims in a backup."""

# ruff: noqa: F811

import json
from urllib.parse import urlsplit

import pytest

from clusters import status
from peer import direct, websocket
from peer import agent as agents
from peer.http1 import request, wait_until
from programs import SLOW, metric
from support.claims import SHOP
from support.domain import succeeds
from support.fast_clock import DAY, HOUR, clock  # noqa: F401
from support.joined import joined  # noqa: F401
from support.login_site import APP, provider  # noqa: F401
from support.logins import CLUSTER_KEY, STAFF, Browser, settings
from support.tokens import SECRET, bearer, token

DEADLINE = 30 * SLOW


@pytest.fixture
def backend():
    return "epoll"


@pytest.fixture
def transport():
    return "direct"


@pytest.mark.parametrize("end", ["session", "token"])
def test_an_old_credential_lasts_as_long_as_its_session_and_token(clock, new_node, peers, end):
    node = new_node(workers=3, arguments=["--upstream.auth.hmac-secret-key", SECRET] * (end == "token"))
    agent = peers.call(agents.Agent.connect(node.upstream, "web", agents.echo, transport="direct", headers=bearer(token(seconds=2 * DAY))))
    credential = agent.pool.credential
    agent.pool.count = 0

    async def open_several():
        """They stay open together, so they reach every worker."""
        opened = [await direct.open_data(node.upstream, "web", credential) for _ in range(9)]
        for _, writer, _ in opened:
            writer.close()

    clock.jump(DAY + HOUR)
    peers.call(open_several())
    if end == "token":
        clock.jump(DAY)
    else:
        peers.call(agent.abort())
    wait_until(lambda: metric(node, "piko_upstreams_connected_upstreams") == 0, DEADLINE)
    with pytest.raises(websocket.Refused) as refused:
        peers.call(open_several())
    assert json.loads(refused.value.body) == {"error": "expired credential"}
    peers.call(agent.abort())


def test_logins_follow_a_provider_that_moves_its_page(clock, new_node, provider):
    node = new_node(workers=1, config=settings(provider, {"match": "app", "login": STAFF}))
    document = provider.discovery()

    def move(page):
        provider.discovery = lambda: {**document, "authorization_endpoint": f"https://provider.test/{page}"}

    def offered_page():
        return urlsplit(Browser(provider, node).follow(APP, until="provider.test")).path.lstrip("/")

    move("first")
    for old, new in ("first", "second"), ("second", "third"):
        assert offered_page() == old
        move(new)
        assert offered_page() == old
        clock.jump(61)
        assert offered_page() == new


def test_tunnel_time_alone_is_saved_every_ten_minutes(clock, new_node, real_agent, service, tmp_path):
    state = tmp_path / "state"
    state.mkdir()
    tenants = [{"id": "acme", "auth": {"hmac_secret_key": SECRET}, "public": True, "domains": ["acme.test"]}]
    node = new_node(workers=1, arguments=[*CLUSTER_KEY, "--server.state-dir", state], config=json.dumps({"upstream": {"tenants": tenants}}))
    agent = real_agent(node.upstream, "http", "web", service().port, "--connect.tenant-id", "acme", "--connect.token", token(seconds=DAY))
    versions = {state / "usage.json": set(), state / "usage-sheets": set()}

    def saved(column):
        return json.loads((state / "usage.json").read_text())["tenants"].get("acme", {}).get(column, 0)

    clock.run(60, step=20)
    wait_until(lambda: all(file.exists() for file in versions), DEADLINE)
    for _ in range(15):
        clock.run(60, step=20)
        for file, seen in versions.items():
            seen.add(file.read_bytes())
    assert max(map(len, versions.values())) <= 4
    wait_until(lambda: saved("tunnel_milliseconds") >= 500_000, DEADLINE)

    assert request(node.proxy, host="web.acme.test").status == 200
    clock.run(10, step=5)
    wait_until(lambda: saved("requests_2xx") == 1, DEADLINE)
    before = saved("tunnel_milliseconds")
    clock.run(120, step=20)
    assert (agent.stop(), node.stop()) == (0, 0)
    assert saved("tunnel_milliseconds") >= before + 100_000


@pytest.mark.parametrize("peer", ["none", "lost", "alive"])
def test_an_old_backup_keeps_its_claims_unless_a_peer_answers(clock, joined, program, service, tmp_path, peer):
    cluster = joined(1 if peer == "none" else 2)
    first, backup = cluster.nodes[0], tmp_path / "piko.backup"
    flags = first.agent_flags(first.invite("ada", "--host", SHOP))
    agent = program("agent", "http", "ada", service().port, "--host", SHOP, "--io-backend", "epoll", *flags)
    agent.wait_log("^connected")
    succeeds("server", "backup", backup, *first.control)
    agent.stop()
    for node in [first] if peer == "alive" else cluster.nodes:
        node.server.kill()
    clock.jump(8 * DAY)

    restored = cluster.machine()
    restored.start("restore", backup, "--address", restored.host, *restored.flags)
    wait_until(lambda: not (restored.state / "restored-leases").exists(), DEADLINE)
    owners = [row["endpoint"] for row in status(restored, "routes") if row["name"] == SHOP]
    assert owners == ([] if peer == "alive" else ["ada"])
