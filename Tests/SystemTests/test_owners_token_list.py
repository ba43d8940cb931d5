"""The list of a tenant's tokens, its warnings, and the commands that end access after a theft."""
# ruff: noqa: F811

import json
import re
import shlex

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from peer.http1 import Connection, wait_until
from programs import ENVIRONMENT, SLOW
from support.clocks import FakeClock
from support.domain import DEADLINE, piko, succeeds
from support.events import call, events, gateway, problems, wait_event  # noqa: F401
from support.joined import joined  # noqa: F401
from support.tenants import import_tenants
from support.tokens import SECRET, bearer, token
from support.users import Member, Team, team  # noqa: F401

DAY = 86_400


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    team = Team(tmp_path_factory.mktemp("tokens"))
    (team.folder / "fleet.key").write_text(succeeds("token", "key"))
    yield [team.add("--fleet.key-file", team.folder / "fleet.key") for _ in range(2)]
    team.stop()


def run(node, line):
    return piko(*shlex.split(line), *node.control)


def make(node, tenant, **fields):
    return call(node, "POST", f"tenants/{tenant}/tokens", fields)


def listed(node, tenant):
    return json.loads(succeeds("tenants", "tokens", tenant, *node.control))


def states(node, tenant):
    return {one["jti"]: one["state"] for one in listed(node, tenant)}


def open_stream(node, tenant, credential):
    """Returns the status, and the connection."""
    client = Connection(node.address, DEADLINE)
    headers = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1"), ("x-piko-tenant-id", tenant), *bearer(credential)]
    return client.request("GET", "/_piko/v1/tcp/db", headers, host="forward.localhost").status, client


def status(node, tenant, credential):
    found, client = open_stream(node, tenant, credential)
    client.close()
    return found


def hold_stream(node, tenant, credential):
    wait_until(lambda: status(node, tenant, credential) == 101, DEADLINE)
    client = open_stream(node, tenant, credential)[1]
    assert flows(client)
    return client


def flows(client):
    try:
        return client.request(host="db").status == 200
    except (OSError, EOFError):
        return False


def serve(node, program, service, tenant):
    agent = node.agent(program, make(node, tenant)["token"], "tcp", "db", service().port, "--connect.tenant-id", tenant)
    agent.expected_errors.append("")


def test_each_node_lists_tokens_and_a_later_tenant_sees_none(nodes):
    first, second = nodes
    call(first, "PUT", "tenants/acme", {})
    made = [make(first, "acme", sub="berlin", expires_in=0), make(second, "acme", role="client", sub="carol", endpoints=["db"])]
    run(first, "fleet key --prefix pump --jti image --tenant-id acme")
    wait_until(lambda: len(listed(first, "acme")) == 3 and listed(first, "acme") == listed(second, "acme"), DEADLINE)
    table = run(second, "tenants tokens acme --output table")
    assert re.search(rf"{made[0]['jti']} +agent +berlin +all +[\d-]+ +never +valid", table.stdout) and "self-signed" in table.stderr
    assert not any(one["token"].rpartition(".")[2].encode() in (first.state / "records").read_bytes() for one in made)

    first.invite("carol")
    assert f"piko tenants revoke acme --jti {made[1]['jti']}" in run(first, "users revoke carol").stderr
    assert "spelling" in run(first, "tenants revoke acme --sub karol").stderr
    done = run(first, "tenants revoke acme --sub carol --output table")
    assert f"Ended the client token {made[1]['jti']} for carol" in done.stdout and not done.stderr
    assert not run(first, "fleet stop-enrolment image --tenant-id acme").stderr
    assert states(second, "acme") == {made[0]["jti"]: "valid", made[1]["jti"]: "revoked", "image": "revoked"}
    wait_event(second, "acme", "changed", "token.revoke")

    call(first, "DELETE", "tenants/acme")
    assert "no tenant is called" in run(second, "tenants tokens acme").stderr
    call(first, "PUT", "tenants/acme", {})
    assert listed(second, "acme") == []


def test_revoking_an_enrolment_token_keeps_its_devices(nodes):
    node = nodes[0]
    call(node, "PUT", "tenants/pumps", {})
    for image, claim in ("a", "--jti a"), ("b", "--sub enrolment-b"):
        run(node, f"fleet key --prefix pump --jti {image} --tenant-id pumps")
        done = run(node, f"tenants revoke pumps {claim} --output table")
        assert f"token {image} for pump-*." in done.stdout and ("enrolled devices stay" in done.stderr) == (image == "a")
    entries = call(node, "GET", "revocations?search=pumps")["items"]
    assert [(one.get("jti"), one["sub"]) for one in entries] == [(None, "enrolment-a"), (None, "enrolment-b")], "devices have the token's ID"


@pytest.mark.parametrize("command", ["token revoke", "tenants revoke slips"])
def test_a_revocation_that_would_miss_a_token_is_refused(nodes, command):
    node = nodes[0]
    call(node, "PUT", "tenants/slips", {})
    whole = make(node, "slips")["token"]
    before = call(node, "GET", "revocations")["items"]
    cures = {"--jti a --jti b": "once for each", "--sub a --sub b": "once for each", f"--jti {whole}": "piko token inspect"}
    for flags, cure in cures.items():
        done = run(node, f"{command} {flags}")
        assert done.returncode == 1 and cure in done.stderr and whole not in done.stderr, done
    assert call(node, "GET", "revocations")["items"] == before


@pytest.mark.parametrize("name", ["open", "keyless"])
def test_a_tenant_without_a_key_for_clients_names_the_tokens_that_work(nodes, name):
    node = nodes[0]
    import_tenants(node, {name: {"auth": {"hmac_secret_key": f"{SECRET} of {name}"}, "public": name == "open"}})
    done = run(node, f"tenants token {name} --client")
    assert (done.returncode, done.stdout) == (1, "") and ("is public" in done.stderr) == (name == "open")
    assert f"--reach {name}/ENDPOINT" in done.stderr and "proxy.auth" in done.stderr

    invite = node.invite(f"of{name}", "--reach", f"{name}/db").split("~")[1]
    own = token((node.state / "clients.key").read_text().strip(), endpoints=[f"{name}/db"])
    assert [status(node, name, credential) for credential in (invite, own, token(SECRET))] == [502, 502, 401], "no agent is connected"


def test_tokens_beyond_the_list_still_work(nodes):
    node = nodes[0]
    call(node, "PUT", "tenants/busy", {})
    made = [make(node, "busy", role="client", expires_in=3_600) for _ in range(33)]
    assert [one.get("unlisted") for one in made] == [None] * 32 + [True]
    assert status(node, "busy", made[-1]["token"]) == 502
    assert "unlisted" not in make(node, "busy")
    call(node, "POST", "revocations", {"tenant": "busy", "jti": made[0]["jti"]})
    assert "unlisted" not in make(node, "busy", expires_in=3_600)
    assert list(states(node, "busy").values()) == ["valid"] * 33


def test_new_keys_cut_streams_that_a_planned_rotation_spares(nodes, program, service):
    first, second = nodes
    guards = {"domains": ["robbed.localhost"], "proxy_access": {"allow": ["127.0.0.0/8"]}, "note": "kept"}
    streams = {}
    for tenant, settings in ("robbed", guards), ("spared", {}):
        call(first, "PUT", f"tenants/{tenant}", settings)
        serve(second, program, service, tenant)
        streams[tenant] = [hold_stream(node, tenant, make(first, tenant, role="client")["token"]) for node in nodes]
    before = call(first, "GET", "tenants/robbed")["settings"]
    call(first, "PATCH", "tenants/robbed", {"proxy_auth": {"extra_hmac_secret_keys": [SECRET]}})
    wait_until(lambda: status(second, "robbed", token()) == 101, DEADLINE)
    call(first, "PATCH", "tenants/spared", {"proxy_auth": {"hmac_secret_key": SECRET * 2}})

    assert "--yes" in run(first, "tenants new-keys robbed").stderr
    assert all(map(flows, streams["robbed"]))
    assert run(first, "tenants new-keys robbed --yes").returncode == 0
    wait_until(lambda: not any(map(flows, streams["robbed"])), 5 * SLOW)
    assert [status(node, "robbed", token()) for node in nodes] == [401, 401]
    assert call(second, "GET", "tenants/robbed")["settings"] == before
    assert set(states(second, "robbed").values()) == {"key_replaced"}
    assert all(map(flows, streams["spared"]))

    assert "nothing to disconnect" in run(first, "server disconnect --authenticated=false").stderr
    assert run(first, "server disconnect --authenticated").returncode == 0
    wait_until(lambda: not any(map(flows, streams["spared"])), DEADLINE)


def test_cutting_a_tenants_streams_spares_other_tenants_and_users(team, program, service):
    node = team.add()
    invite = node.invite("db")
    node.agent(program, invite, "tcp", "db", service().port)
    for tenant in "meant", "spared":
        call(node, "PUT", f"tenants/{tenant}", {})
        serve(node, program, service, tenant)
    with (
        wait_until(lambda: node.stream(invite, "db"), DEADLINE) as of_user,
        hold_stream(node, "spared", make(node, "spared", role="client")["token"]) as of_tenant,
    ):
        for line in "server disconnect --tenant-id meant", "server disconnect --endpoint meant/db", "tenants new-keys meant --yes":
            with hold_stream(node, "meant", make(node, "meant", role="client")["token"]) as meant:
                assert run(node, line).returncode == 0
                assert meant.ends(within=DEADLINE), line
            assert flows(of_user) and flows(of_tenant), line


def test_new_keys_cover_unused_secrets_and_name_what_stays(nodes):
    node = nodes[0]
    call(node, "PUT", "tenants/own", {"auth": {"ecdsa_public_key": pem_of_a_public_key()}})
    client = make(node, "own", role="client")
    call(node, "PATCH", "tenants/own", {"public": True})
    assert states(node, "own") == {client["jti"]: "valid"}
    done = run(node, "tenants new-keys own --yes")
    assert done.returncode == 0 and "auth.ecdsa_public_key" in done.stderr and "fleet.key_file" in done.stderr
    call(node, "PATCH", "tenants/own", {"public": False})
    assert status(node, "own", client["token"]) == 401

    call(node, "PUT", "tenants/none", {"auth": {"ecdsa_public_key": pem_of_a_public_key()}, "public": True})
    assert "has no secrets" in run(node, "tenants new-keys none --yes").stderr


def pem_of_a_public_key():
    key = ec.generate_private_key(ec.SECP256R1()).public_key()
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def test_new_keys_of_a_server_cut_streams_and_warn_of_devices(tmp_path, program, service):
    node = Member(tmp_path)

    def apply(*keys, flags=""):
        (tmp_path / "fleet.yaml").write_text(json.dumps({"fleet": {"key": keys}}))
        return run(node, f"server apply {tmp_path}/fleet.yaml {flags}").stderr

    try:
        assert "devices" not in apply(SECRET) + apply(SECRET * 2, SECRET, flags="--dry-run")
        assert "all enrolled devices" in apply(SECRET * 2, flags="--dry-run")
        call(node, "PUT", "tenants/acme", {})
        serve(node, program, service, "acme")
        with hold_stream(node, "acme", make(node, "acme", role="client")["token"]) as stream:
            printed = run(node, "server new-keys --yes").stdout
            wait_until(lambda: not flows(stream), DEADLINE)
        for command in "piko tenants new-keys acme --yes", "piko fleet key", "piko server disconnect --authenticated":
            assert command in printed
        assert "--tenant-id NAME" in printed and "own file" in printed
    finally:
        node.stop()


def test_the_list_survives_a_restore(joined, tmp_path):
    cluster = joined(1)
    old = cluster.nodes[0]
    old.invite_node()
    for line in "put acme", "token acme --sub berlin", "token acme --client", "revoke acme --sub berlin":
        assert run(old, f"tenants {line}").returncode == 0
    before = listed(old, "acme")
    succeeds("server", "backup", tmp_path / "backup", *old.control)
    old.server.kill()
    new = cluster.machine()
    new.start("restore", tmp_path / "backup", "--address", new.host, *new.flags)
    assert len(before) == 2 and listed(new, "acme") == before


@pytest.mark.soak
def test_each_expiring_token_has_one_warning_whose_command_ends_it(gateway, tmp_path, monkeypatch):
    clock = FakeClock(tmp_path, "+0")
    for name, value in {**clock.environment, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}.items():
        monkeypatch.setitem(ENVIRONMENT, name, value)
    first, second = gateway.grow(2)
    call(first, "PATCH", "tenants/acme", {"public": False})
    client = make(first, "acme", role="client", sub="it's billing", endpoints=["db-*"], expires_in=DAY)
    brief = make(first, "acme", sub="brief", expires_in=DAY - 1)
    gateway.connect(second, endpoints=["web"], expires_in=DAY)
    wait_until(lambda: call(second, "GET", "devices")["items"], DEADLINE)
    clock.set("+19h")

    wait_event(second, "acme/web", "problem", "token_expiring")
    wait_until(lambda: [one for one in events(second, "acme") if one["event"] == "problem" and client["jti"] in one["detail"]], DEADLINE)
    assert not [one for one in events(second) if one["event"] == "problem" and brief["jti"] in one["detail"]]
    [connected] = problems(second, "token_expiring")
    assert "--sub berlin --endpoint web" in connected["text"]
    found = {one["jti"]: one["text"] for one in problems(first, "token_expiring")}
    assert found.keys() == {client["jti"], brief["jti"]}
    for text in found.values():
        assert run(first, re.search(r"\(piko (.*)\)", text)[1]).returncode == 0
    assert problems(first, "token_expiring") == []
