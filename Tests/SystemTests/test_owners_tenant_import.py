"""With a domain, a tenant is a record. `piko tenants import` moves those that a server still has in files."""
# ruff: noqa: F811

import json
import time

import pytest

from peer.http1 import wait_until
from programs import BIN, Program
from support.api import Api, new_key
from support.claims import ALL
from support.domain import piko, succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.releases import PREVIOUS, built
from support.services import demo  # noqa: F401
from support.tenants import import_tenants
from support.tokens import SECRET, bearer, token

pytestmark = pytest.mark.timeout(300)
CURE = "piko tenants import"


def key(name):
    return f"{SECRET} of {name}"


def tenant(name, **more):
    return {"auth": {"hmac_secret_key": key(name)}, "public": True, **more}


@pytest.fixture
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("tenants")


def write(folder, **tenants):
    for name, settings in tenants.items():
        (folder / f"{name}.yaml").write_text(json.dumps(settings))
    return {"upstream": {"tenants_dir": str(folder)}}


def run(node, *words, **options):
    return piko(*words, *node.control, **options)


def refused(done, text):
    assert done.returncode == 1 and text in done.stderr, done


def states(node):
    return {row["name"]: row["state"] for row in json.loads(succeeds("tenants", "list", *node.control))}


def knock(node, secret, name=""):
    """Whether an agent could connect. The server checks the token before it misses the WebSocket headers."""
    headers = bearer(token(secret)) + [("x-piko-tenant-id", name)] * bool(name)
    with node.connect(DOMAIN) as client:
        return client.request(target="/piko/v1/upstream/probe", host=DOMAIN, headers=headers).status in (400, 426)


def visit(node, name, credential=None):
    headers = [("x-piko-tenant-id", name), ("x-piko-endpoint", "web"), *(bearer(credential, "x-piko-authorization") if credential else [])]
    return node.get("forward", headers=headers).status


def remove_key(cluster):
    cluster.config.write_text('{"cluster.gossip.bind_addr": "127.0.0.1:0"}' if len(cluster.nodes) == 1 else "{}")
    succeeds("server", "reload", *cluster.nodes[0].control)


def launch(node, *words):
    """Like `start`, but the node may stay unready."""
    node.server = Program([BIN / "piko", "server", *words], name=f"node {node.host}")
    node.server.wait_log("server ready")
    node.id = node.server.wait_log("this node in its cluster")["node-id"]


def start_with_files(joined, config, *flags):
    cluster = joined(1, *flags, config=config)
    cluster.nodes[0].server.expected_errors += [CURE]
    return cluster, cluster.nodes[0]


@pytest.mark.parametrize("place", ["folder", "list"])
def test_tenants_in_files_are_suspended_until_a_confirmed_import(joined, folder, tmp_path, place):
    (tmp_path / "beta.key").write_text(key("beta"))
    tenants = {
        "beta": {"auth": {"hmac_secret_key_file": str(tmp_path / "beta.key")}, "proxy_auth": {"hmac_secret_key": key("clients")}},
        "late": tenant("late", suspended=True),
    }
    listed = {"upstream": {"tenants": [{"id": name, **settings} for name, settings in tenants.items()]}}
    cluster, node = start_with_files(joined, write(folder, **tenants) if place == "folder" else listed)
    operators_key = (node.state / "agents.key").read_text().strip()
    assert states(node) == {"beta": "suspended", "late": "suspended"}
    assert [row["severity"] for row in node.status("problems")["problems"] if CURE in row["text"]] == ["critical"]
    refused(piko("server", "check", *cluster.first_words), CURE)
    for words in ["reload"], ["backup", tmp_path / "backup"], ["upgrade"]:
        refused(run(node, "server", *words), CURE)
    for words in ["put", "beta"], ["resume", "beta"]:
        refused(run(node, "tenants", *words), CURE)

    refused(run(node, "tenants", "import"), "--yes")
    planned = run(node, "tenants", "import", "--dry-run")
    assert planned.returncode == 0 and "agent tokens" in planned.stderr and "key file" in planned.stderr
    assert not knock(node, key("beta"), "beta") and not knock(node, operators_key)

    done = json.loads(succeeds("tenants", "import", "--yes", *node.control))
    assert done["imported"] == ["beta", "late"] and str(cluster.config) in done["next"][0]
    assert states(node) == {"beta": "offline", "late": "suspended"}
    assert json.loads(succeeds("tenants", "import", *node.control))["same"] == ["beta", "late"]
    # A file and its record are one tenant, and not two that share a key.
    assert "same key" not in piko("server", "check", *cluster.first_words).stderr
    remove_key(cluster)
    elsewhere = run(node, "tenants", "import")
    assert elsewhere.returncode == 0 and "at a node that has" in elsewhere.stderr and "at a node" not in planned.stderr
    assert knock(node, key("beta"), "beta") and knock(node, operators_key) and not knock(node, key("late"), "late")
    assert [visit(node, "beta"), visit(node, "beta", token(key("clients")))] == [401, 502]
    assert CURE not in str(node.status("problems"))
    succeeds("server", "backup", tmp_path / "backup", *node.control)


def test_an_import_names_each_tenant_whose_key_file_stops_counting(joined, folder, tmp_path):
    def in_file(name):
        (tmp_path / name).write_text(key(name))
        return {"hmac_secret_key_file": str(tmp_path / name)}

    tenants = {
        "acme": tenant("acme"),
        "beta": {"auth": in_file("beta"), "public": True},
        "gamma": {"auth": {"hmac_secret_key": key("gamma")}, "proxy_auth": in_file("clients")},
    }
    _, node = start_with_files(joined, write(folder, **tenants))
    (warning,) = [line for line in run(node, "tenants", "import", "--dry-run").stderr.splitlines() if "key file" in line]
    assert [name for name in tenants if name in warning] == ["beta", "gamma"]


@pytest.mark.parametrize("auth", [{"hmac_secret_key": "${PIKO_TEST_UNSET}"}, {"hmac_secret_key_file": "/nowhere/key"}])
def test_an_import_makes_no_key_for_one_that_is_missing(joined, folder, auth):
    _, node = start_with_files(joined, write(folder, acme=tenant("acme"), beta={"auth": auth, "public": True}), "--config.expand-env")
    node.server.expected_errors.append("file rejected")
    refused(run(node, "tenants", "import", "--yes"), "beta.yaml")
    refused(run(node, "tenants", "put", "beta"), CURE)
    assert states(node) == {"acme": "suspended"}


def test_a_returning_node_with_old_files_is_unready_and_brings_nothing_back(joined, folder):
    tenants = {name: tenant(name) for name in ("left", "rotated", "stays")}
    cluster = joined(2)
    first, second = cluster.nodes
    assert first.server.stop() == 0
    cluster.settle()
    import_tenants(second, tenants)
    succeeds("tenants", "remove", "left", *second.control)
    succeeds("tenants", "new-keys", "rotated", "--yes", *second.control)

    cluster.config.write_text(json.dumps(write(folder, **tenants, new=tenant("new"))))
    launch(first, *cluster.first_words)
    first.server.expected_errors.append(CURE)
    wait_until(lambda: run(first, "tenants", "list").returncode == 0, DEADLINE)
    cluster.settle()
    wait_until(lambda: knock(first, key("stays"), "stays"), DEADLINE)
    assert first.ask_admin("/ready").status == 503
    done = run(first, "tenants", "import", "--yes")
    assert done.returncode == 1
    assert {name: json.loads(done.stdout)[name] for name in ("imported", "same", "differs", "removed")} == {
        "imported": ["new"], "same": ["stays"], "differs": ["rotated"], "removed": ["left"]}
    for node in cluster.nodes:
        wait_until(lambda node=node: knock(node, key("new"), "new"), DEADLINE)
        assert not knock(node, key("left"), "left") and not knock(node, key("rotated"), "rotated")
    assert "left" not in states(first)
    remove_key(cluster)
    wait_until(lambda: first.ask_admin("/ready").status == 200, DEADLINE)


def test_a_record_takes_what_a_file_had_and_an_admin_key_only_keeps_it(joined, tmp_path):
    (node,) = joined(1).nodes
    api = Api(node.admin, new_key(node.control[1]))
    (tmp_path / "keys.json").write_text(json.dumps({"keys": [{"kty": "oct", "k": "a2V5" * 16}]}))
    key_set = {"auth": {"jwks": {"endpoint": f"file://{tmp_path}/keys.json"}}, "public": True}
    short = {"auth": {"hmac_secret_key": "short"}, "public": True}
    large = tenant("large", domains=[f"{'a' * 60}.{number}.test" for number in range(800)])
    tenants = {"plain": {"auth": {"hmac_secret_key": key("plain")}}, "short": short, "set": key_set, "-x": tenant("x"), "large": large}
    import_tenants(node, tenants)
    for name in tenants:
        api("PATCH", f"tenants/{name}", {"limits": {"max_tunnels": 20}})
    assert set(states(node).values()) == {"offline"} and knock(node, "short", "short")

    # The clients of a private tenant without keys keep the operator's tokens.
    api("PUT", "tenants/plain", {"limits": {"max_tunnels": 30}})
    operators = token((node.state / "clients.key").read_text().strip(), endpoints=["plain/*"])
    assert [visit(node, "plain"), visit(node, "plain", operators)] == [401, 502]

    for name, settings in ("other", short), ("other", key_set), ("short", key_set), ("short", {**short, "auth": {"hmac_secret_key": "s"}}):
        assert api.send("PUT", f"tenants/{name}", settings).status == 400
    succeeds("tenants", "put", "set", "-", *node.control, stdin=json.dumps(key_set).replace("file://", "file:"))


def test_a_name_from_a_file_needs_an_import_or_a_removal(joined):
    cluster = joined(1)
    (node,) = cluster.nodes
    assert node.server.stop() == 0
    (node.state / "file-tenants.json").write_text(json.dumps({"acme": {"keys": "0"}, "beta": {"keys": "1"}}))
    cluster.config.write_text('{"cluster.gossip.bind_addr": "127.0.0.1:0"}')
    node.start(*cluster.first_words)
    refused(run(node, "tenants", "put", "acme"), "piko tenants remove acme")
    succeeds("tenants", "remove", "acme", *node.control)
    succeeds("tenants", "put", "acme", *node.control)
    wait_until(lambda: "acme" not in (node.state / "file-tenants.json").read_text(), DEADLINE)
    refused(run(node, "tenants", "put", "beta"), CURE)


def test_a_server_without_a_domain_needs_no_import(new_node, folder, tmp_path):
    settings = write(folder, acme=tenant("acme"))
    settings["upstream"]["auth"] = {"hmac_secret_key": SECRET}
    node = new_node(workers=1, config=json.dumps(settings), arguments=["--server.state-dir", tmp_path])
    control = ["--server.control-socket", node.control_socket]
    refused(piko("tenants", "import", "--yes", *control), "only a server with a domain")
    assert "Adopted" in succeeds("tenants", "put", "acme", folder / "acme.yaml", "--output", "table", *control)


@pytest.mark.soak
def test_the_previous_release_moves_its_tenants_under_traffic(joined, folder, program, demo, monkeypatch):
    config = write(folder, acme=tenant("acme", claims={"hosts": ["shop.test"]}))
    with monkeypatch.context() as patch:
        for module in "domain", "joined":
            patch.setattr(f"support.{module}.BIN", built(PREVIOUS))
        cluster = joined(1, config=config)
    (node,) = cluster.nodes
    node.server.expected_errors += [CURE, "not upgraded"]
    credentials = node.agent_flags(token(key("acme"), seconds=600, piko=ALL))
    program("agent", "http", "web", demo[0], "--host", "shop.test", "--connect.tenant-id", "acme", *credentials).wait_log("^connected")
    upgrade = ["server", "upgrade", "--binary", BIN / "piko"]
    refused(run(node, *upgrade), CURE)

    for step in ["tenants", "import", "--yes"], ["tenants", "import"], None, upgrade:
        succeeds(*step, *node.control) if step else remove_key(cluster)
        assert visit(node, "acme") == 200
    assert json.loads(succeeds("tenants", "usage", "acme", *node.control))["requests"] == 4
    assert [row["name"] for row in node.status("routes")] == ["shop.test"]

    import_tenants(node, {"plain": {"auth": {"hmac_secret_key": key("plain")}}})
    rollback = ["server", "upgrade", "--binary", built(PREVIOUS) / "piko"]
    refused(run(node, *rollback), "would block the tenant plain")
    succeeds("tenants", "remove", "plain", *node.control)
    succeeds("tenants", "new-keys", "acme", "--yes", *node.control)
    succeeds(*rollback, *node.control)
    assert "gets no visitors" not in str(node.status("problems"))
    assert [row["name"] for row in node.status("routes")] == ["shop.test"]


@pytest.mark.soak
def test_a_key_that_was_removed_too_early_can_be_put_back(joined, folder, monkeypatch):
    """After a restart, these tenants would count as removed for good."""
    config = write(folder, acme=tenant("acme"))
    with monkeypatch.context() as patch:
        for module in "domain", "joined":
            patch.setattr(f"support.{module}.BIN", built(PREVIOUS))
        cluster = joined(1, config=config)
    (node,) = cluster.nodes
    settings = json.dumps(config | {"cluster.gossip.bind_addr": "127.0.0.1:0"})
    remove_key(cluster)
    early = run(node, "tenants", "import", "--yes", "--upstream.tenants-dir", folder)
    refused(early, "settings again")
    assert "restart" not in early.stderr

    cluster.config.write_text(settings)
    succeeds("server", "reload", *node.control)
    succeeds("tenants", "import", "--yes", *node.control)
    remove_key(cluster)
    succeeds("server", "upgrade", "--binary", BIN / "piko", *node.control)
    assert knock(node, key("acme"), "acme")


@pytest.mark.soak
def test_a_rollout_waits_at_its_first_node_until_the_import(joined, program, demo, monkeypatch):
    """The tenants are in the shared settings, and the other node still runs the previous release."""
    with monkeypatch.context() as patch:
        for module in "domain", "joined":
            patch.setattr(f"support.{module}.BIN", built(PREVIOUS))
        cluster = joined(2)
        old, new = cluster.nodes
        tenants = [{"id": "acme", **tenant("acme")}, {"id": "plain", "auth": {"hmac_secret_key": key("plain")}}]
        assert old.apply({"upstream": {"tenants": tenants}}).returncode == 0
    credentials = old.agent_flags(token(key("acme"), seconds=600))
    program("agent", "http", "web", demo[0], "--connect.tenant-id", "acme", *credentials).wait_log("^connected")
    assert new.server.stop() == 0
    launch(new, "--server.state-dir", new.state)
    new.server.expected_errors.append(CURE)
    cluster.settle()
    assert new.ask_admin("/ready").status == 503 and visit(old, "acme") == 200

    assert "shared settings" in succeeds("tenants", "import", "--yes", *new.control)
    assert visit(old, "acme") == 200
    wait_until(lambda: visit(new, "acme") == 200, DEADLINE)
    succeeds("server", "apply", "--yes", "-", *new.control, stdin="upstream: {tenants: null}")
    wait_until(lambda: new.ask_admin("/ready").status == 200, DEADLINE)
    assert [visit(node, "acme") for node in cluster.nodes] == [200, 200]

    # The other node would close the tenant if it still had an outline of this node's file, with the earlier key.
    succeeds("tenants", "new-keys", "acme", "--yes", *new.control)
    credentials = old.agent_flags(succeeds("tenants", "token", "acme", *new.control).strip())
    program("agent", "http", "web", demo[0], "--connect.tenant-id", "acme", *credentials).wait_log("^connected")
    end = time.monotonic() + 2
    while time.monotonic() < end:
        assert visit(old, "acme") == 200
