"""A command that would open a site or lose a fleet by a slip changes nothing, exits with 1, and names the cure."""
# ruff: noqa: F811

import json

import pytest

from clusters import status
from peer.http1 import wait_until
from support.domain import DEADLINE, piko
from support.events import call
from support.tenants import import_tenants
from support.tokens import SECRET
from support.users import Team, team  # noqa: F401

OFFICE = {"allow": ["192.0.2.1"]}
HOME = {"allow": ["192.0.2.2"]}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    made = Team(tmp_path_factory.mktemp("mistakes"))
    yield made.add()
    made.stop()


def run(node, *words, file=None):
    return piko(*words, *node.control, stdin=json.dumps(file))


def apply(node, settings, *flags):
    return run(node, "server", "apply", "-", *flags, file=settings)


def put(node, name, settings, *flags):
    return run(node, "tenants", "put", name, "-", *flags, file=settings)


def accepted(done):
    assert done.returncode == 0, done
    return done.stdout


def refused(done, *texts):
    assert done.returncode == 1 and all(text in done.stderr for text in texts), done


def guarded(node):
    return {rule["match"] for rule in json.loads(accepted(run(node, "rules", "list")))}


def test_apply_needs_a_yes_for_a_guard_that_its_list_leaves_out(node):
    accepted(apply(node, {"endpoints": [{"match": "wiki", "access": OFFICE}]}, "--yes"))
    accepted(apply(node, {"endpoints": [{"match": "wiki", "access": HOME}]}))
    for entries in [], [{"match": "shop", "access": HOME}], [{"match": "wiki", "timeout": "1m"}]:
        refused(apply(node, {"endpoints": entries}), 'access.allow of "wiki"', "--yes")
        assert "wiki" in guarded(node) and "shop" not in guarded(node)
    accepted(apply(node, {"endpoints": []}, "--dry-run"))
    accepted(apply(node, {"endpoints": []}, "--yes"))
    assert "wiki" not in guarded(node)

    accepted(apply(node, {"proxy.access.deny": ["192.0.2.9"]}))
    refused(apply(node, {"proxy.access.deny": []}), "proxy.access.deny", "--yes")
    accepted(apply(node, {"proxy": {"access": None}}))


def test_apply_needs_a_yes_for_the_signing_fleet_key_but_not_for_a_rotation(node):
    old, new = SECRET + "old", SECRET + "new"
    accepted(apply(node, {"fleet.key": [old]}, "--yes"))
    refused(apply(node, {"fleet.key": [new]}), "signing key", "--yes")
    assert json.loads(accepted(apply(node, {"fleet.key": [old]}, "--json")))["changed"] is False
    for keys in [old, new], [new, old], [new], None:
        accepted(apply(node, {"fleet.key": keys}))


@pytest.mark.parametrize("key", ["access", "proxy_access", "endpoints"])
def test_a_tenants_file_needs_a_yes_for_a_guard_that_it_leaves_out(node, key):
    def guard(lists):
        return {key: [{"match": "web", "access": lists}] if key == "endpoints" else lists}

    name = key.replace("_", "-")
    accepted(put(node, name, guard(OFFICE)))
    refused(put(node, name, {}), "access.allow", "--yes")
    refused(piko("tenants", "put", name, "-", *node.control, stdin=f"{key}:\n#  allow: [192.0.2.1]\n"))
    assert "192.0.2.1" in accepted(run(node, "tenants", "show", name))
    accepted(put(node, name, {}, "--dry-run"))
    accepted(put(node, name, guard(HOME) | {"public": True}))
    for remove in (
        lambda: accepted(put(node, name, {key: None})),
        lambda: accepted(put(node, name, {}, "--yes")),
        lambda: call(node, "PUT", f"tenants/{name}", {}),
    ):
        accepted(put(node, name, guard(OFFICE)))
        remove()
        assert "192.0.2" not in accepted(run(node, "tenants", "show", name))


def test_a_new_pattern_names_no_host_alias_or_tenant(node, program, service, tmp_path):
    node.invite("ada")
    accepted(apply(node, {"fleet.key": [SECRET], "endpoints": []}, "--yes"))
    call(node, "PUT", "tenants/acme", {"domains": ["acme.test"]})
    (tmp_path / "token").write_text(accepted(run(node, "fleet", "key", "--prefix", "pump", "--tenant-id", "acme")))
    flags = ["--connect.tenant-id", "acme", "--enrol.token-file", tmp_path / "token", "--state-dir", tmp_path / "device"]
    device = program("agent", "http", "{device}", service().port, *node.agent_flags(), *flags).wait_log("^connected")["endpoint-id"]
    wait_until(lambda: run(node, "fleet", "name", device, "berlin", "--tenant-id", "acme").returncode == 0, DEADLINE, every=0.1)

    cures = {"ada-wiki.localhost": "ada-wiki", "acme": "acme/*", "acme/berlin": f"acme/{device}", "berlin-ssh": f"acme/{device}-ssh"}
    for pattern, cure in cures.items():
        refused(run(node, "rules", "add", pattern, "--require-token"), f'use "{cure}"')
        refused(apply(node, {"endpoints": [{"match": pattern, "token": "required"}]}), f'use "{cure}"')
        refused(run(node, "users", "change", "ada", "--reach", pattern), f'use "{cure}"')
        assert pattern not in guarded(node)
    for pattern, cure in {"web.acme.test": "web", "berlin": device}.items():
        refused(put(node, "acme", {"domains": ["acme.test"], "endpoints": [{"match": pattern, "access": OFFICE}]}), f'use "{cure}"')


def test_offline_connected_and_existing_patterns_stay_possible(node, program, service):
    node.invite("eu")
    accepted(run(node, "users", "change", "eu", "--host", "*.shop.test"))
    for pattern in "offline", "eu-ingress.www.shop.test", "later":
        accepted(run(node, "rules", "add", pattern, "--require-token"))
    for name in "later", "eu-shop", "busy":
        call(node, "PUT", f"tenants/{name}", {})
    token = call(node, "POST", "tenants/busy/tokens", {})["token"]
    node.agent(program, token, "http", "busy", service().port, "--connect.tenant-id", "busy")
    for pattern in "later", "eu-shop", "busy":
        accepted(run(node, "rules", "set", pattern, "--require-token"))


def test_a_stored_host_pattern_is_a_problem_and_a_reload_brings_no_new_one(new_node):
    def settings(*patterns):
        return json.dumps({"proxy.public_url": "http://*.piko.test", "endpoints": [{"match": one, "access": OFFICE} for one in patterns]})

    node = new_node(workers=1, config=settings("wiki.piko.test"))
    node.control = ["--server.control-socket", node.control_socket]
    node.expected_errors.append("not reloaded")
    wait_until(lambda: "is a host" in json.dumps(status(node, "problems")), DEADLINE, every=0.2)
    file = node.control_socket.parent / "server.yaml"
    assert 'use "wiki"' in accepted(piko("server", "check", "--config.path", file))
    file.write_text(settings("wiki.piko.test", "shop.piko.test"))
    done = run(node, "server", "reload")
    assert done.returncode == 1 and "shop.piko.test" in done.stdout + done.stderr, done
    file.write_text(settings("wiki.piko.test", "shop"))
    accepted(run(node, "server", "reload"))


def test_a_tenant_gets_no_key_of_another_one(node):
    key = {"hmac_secret_key": SECRET + "shared"}
    for _ in range(2):
        accepted(put(node, "first", {"proxy_auth": key | {"audience": "first"}}))
    for settings in {"proxy_auth": key}, {"auth": key}, {"auth": {"extra_hmac_secret_keys": [key["hmac_secret_key"]]}}:
        refused(put(node, "second", settings), '"first"', "audience")
    refused(apply(node, {"upstream.tenants": [{"id": "listed", "auth": key}]}), "piko tenants import")
    assert run(node, "tenants", "show", "second").returncode == 1
    accepted(put(node, "second", {"proxy_auth": key | {"audience": "second"}}))
    refused(put(node, "second", {"proxy_auth": key}), '"first"', "audience")


def test_a_stored_pair_with_one_key_is_a_problem_and_stays_changeable(team):
    settings = {"auth": {"hmac_secret_key": SECRET}, "public": True}
    node = team.add()
    accepted(put(node, "stored", settings))
    import_tenants(node, {"filed": settings})
    wait_until(lambda: "use the same key" in json.dumps(node.status("problems")), DEADLINE, every=0.2)
    accepted(put(node, "stored", settings | {"note": "changed"}))
