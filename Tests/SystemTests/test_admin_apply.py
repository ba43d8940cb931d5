"""`piko server apply` with owners, folders and `--prune`, and `piko server export` (docs/apply.md). Each test has its own names."""

import json
import time

import pytest

from support import joined as rig
from support import releases
from support.applying import EVERYTHING, Operator, watched
from support.domain import piko, succeeds
from support.joined import JoinedCluster, joined  # noqa: F401
from support.ports import free_port
from support.terminal import Terminal

SECRET = "a secret of the tenant, 0123456789"
LOGIN = {"host": "login.piko.localhost", "keys": ["a key for logins, 0123456789 0123456789"]}
PROVIDER = {"id": "work", "issuer": "https://127.0.0.1:1", "client_id": "piko", "client_secret": "provider-word"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = JoinedCluster(tmp_path_factory.mktemp("apply"))
    made.join()
    yield made
    made.close()


@pytest.fixture(scope="module")
def operator(cluster):
    return Operator(cluster.nodes[1])


@pytest.fixture
def git(operator):
    operator.apply("{}", "--prune", "routes,ports,rules", "--yes")
    return operator


def route(name, endpoint="web"):
    return {"host": f"{name}.test", "endpoint_id": endpoint}


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text if isinstance(text, str) else json.dumps(text))
    return folder


def test_one_run_adds_owners_and_what_leads_to_them(git):
    wanted = {
        "proxy": {"routes": [route("shop", "first/web"), route("blog", "ann-blog")]},
        "tenants": {"first": {"limits": {"max_tunnels": 20}}},
        "users": {"ann": {"reach": ["first/*"], "email": "Ann@example.com"}},
    }
    before = git.state()
    plan = git.apply(wanted, "--dry-run")
    assert plan["changed"] and "users.ann: reach" in plan["unchecked"][0] and git.state() == before
    said = git.attempt(wanted).stdout
    assert "+ limits.max_tunnels: 20" in said and "piko users invite ann" in said and "eyJ" not in said, said
    assert git.api("GET", "users/ann")["expires"] is None and git.state()["users"]["ann"]["reach"] == ["first/*"]
    assert not git.apply(wanted)["changed"]

    git.api("PATCH", "users/ann", {"note": "stays"})
    git.api("PATCH", "tenants/first", {"note": "stays"})
    token = git.api.token("first")
    wanted |= {"tenants": {"first": {"limits": {"max_tunnels": 30}}}, "users": {"ann": {}}}
    changes = {one["key"]: (one["old"], one["new"]) for one in git.apply(wanted)["changes"]}
    assert changes["tenants.first"] == (["limits.max_tunnels: 20"], ["limits.max_tunnels: 30"])
    assert git.state()["users"]["ann"] == {"hosts": [], "reach": [], "email": "", "note": "stays", "suspended": False}
    assert git.state()["tenants"]["first"]["note"] == "stays"
    assert git.api("GET", "tenants/first/tokens")["items"][0]["state"] == "valid", token


def test_a_folder_adds_up_without_backups_and_hidden_files(git, tmp_path):
    ports = [{"bind_addr": f"{git.node.host}:{free_port()}", "endpoint_id": name} for name in ("db", "ssh")]
    stale = {"proxy.routes": [route("stale")]}
    files = {
        "..2027/a.yaml": {"proxy": {"routes": [route("a")], "ports": ports[:1]}, "rules": [{"match": "a", "token": "required"}]},
        "team/b.YML": {"proxy": {"routes": [route("b")], "ports": ports[1:]}, "rules": [{"match": "b", "token": "required"}]},
        "empty.yaml": "# nothing yet\n",
    }
    write(tmp_path, files | dict.fromkeys(["a.yaml~", "a.yaml.bak", "#a.yaml#", ".a.yaml", ".git/c.yaml", "c.yaml.txt"], stale))
    (tmp_path / "..data").symlink_to("..2027")
    (tmp_path / "a.yaml").symlink_to("..data/a.yaml")
    (tmp_path / ".#a.yaml").symlink_to("someone@nowhere")
    (tmp_path / "team/loop").symlink_to(tmp_path)
    done = git.attempt(tmp_path, tmp_path / "a.yaml")
    assert done.returncode == 0 and "c.yaml.txt is skipped" in done.stderr, done.stderr
    state = git.state()
    assert state["routes"] == [route("a"), route("b")] and [rule["match"] for rule in state["rules"]] == ["a", "b"]
    assert [port["endpoint_id"] for port in state["ports"]] == ["db", "ssh"]


@pytest.mark.parametrize(
    ("files", "message"),
    [
        (["proxy: {timeout: 1m}", "proxy.timeout: 2m"], "proxy.timeout: is also in"),
        (["proxy: {routes: null}", "proxy: {routes: [a.test=web]}"], "proxy.routes: is also in"),
        (["tenants: {twice: {}}", "tenants: {twice: {}}"], "tenants.twice: is also in"),
        (["rules: [{match: a, timeout: 1s}]", "endpoints: [{match: b, timeout: 1s}]"], "use rules in all"),
        (["tenants: {fine: {}}", "tenants:\n  typo:\n    limts: {}"], "1.yaml:2:3: tenants.typo: unknown key"),
        (["tenants: {fine: {}}", "users: {lost: {reach: [nobody/web]}}"], "no tenant called nobody"),
        (["tenants: {gone: null}"], "piko tenants remove gone"),
        (["tenants: {open: {proxy_access: {allow: []}}}"], "is empty"),
        (["tenants: {open: {proxy_access: {allow: [$UNSET]}}}"], "environment variable"),
        (["users: {ann: {max_endpoints: '12'}}"], 'users.ann.max_endpoints: "12" must not be quoted'),
        (["users: [ann]"], "expected names"),
        (["# all gone"], "has no setting"),
        ([], "has no files"),
        (["events: {url: '***'}"], "has no value that *** could keep"),
        (["rules: [{match: a, request_headers: {set: {X-Key: '***'}}}]"], "has no value of x-key to keep"),
    ],
)
def test_a_mistake_changes_nothing(operator, tmp_path, files, message):
    write(tmp_path, {f"{number}.yaml": text for number, text in enumerate(files)})
    assert message in operator.refusal(tmp_path, *EVERYTHING, "--yes", "--config.expand-env")


def test_prune_removes_only_what_it_names_and_asks(git):
    port = {"bind_addr": f"{git.node.host}:{free_port()}", "endpoint_id": "db"}
    git.apply({"proxy": {"ports": [port], "timeout": "41s"}, "rules": [{"match": "wiki", "token": "required"}], "users": {"omitted": {}}})
    git.api("POST", "rules", {"match": "added", "require_token": True})
    settings = (git.node.state / "shared.yaml").read_text()
    file = {"proxy": {"routes": []}}
    lacking = git.apply(file)["lacking"]
    assert (len(lacking["ports"]), lacking["rules"]) == (1, ["wiki"]) and "omitted" in lacking["users"]
    assert 'token of "wiki"' in git.refusal(file, "--prune", "rules")
    assert "Suspends the user omitted" in git.refusal(file, "--prune", "users")
    assert git.attempt(file, "--prune", "settings").returncode == 2
    assert git.apply(file, "--prune", "ports")["keys"] == ["proxy.ports"]
    assert "users.omitted" in git.apply(file, *EVERYTHING, "--yes")["suspended"]
    assert git.api("GET", "rules?search=added")["items"] and "41s" in settings and "41s" in (git.node.state / "shared.yaml").read_text()

    done = git.attempt({"users": {"omitted": {"suspended": False}}})
    assert "piko users resume omitted" in done.stderr and git.state()["users"]["omitted"]["suspended"]


def test_it_brings_nothing_back(git):
    stolen = {"tenants": {"robbed": {"auth": {"hmac_secret_key": SECRET}}}}
    assert SECRET not in json.dumps(git.apply(stolen)) and not git.apply(stolen)["changed"]
    git.api("POST", "tenants/robbed/new-keys")
    assert "differs from the stored secret" in git.refusal(stolen, "--yes")
    assert "differs from the stored secret" in git.refusal({"tenants": {"robbed": {"auth": {"extra_hmac_secret_keys": [SECRET]}}}})
    git.api("DELETE", "tenants/robbed")
    git.api("PUT", "users/leaver", {})
    git.api("DELETE", "users/leaver")
    said = git.refusal({"proxy.routes": [route("new")], "tenants": {"robbed": {}}, "users": {"leaver": {}}}, "--yes")
    assert "robbed was removed" in said and "leaver was revoked" in said


def test_a_guard_is_judged_at_each_step_and_without_agents(git):
    rule = {"token": "required"}
    git.apply({"rules": [{"match": "moving/web", **rule}], "tenants": {"moving": {}}})
    assert "--yes" in git.refusal({"rules": [], "tenants": {"moving": {"rules": [{"match": "web", **rule}]}}})
    git.apply({"tenants": {"moving": {"rules": [{"match": "web", **rule}]}}})
    assert "of the tenant moving" in git.refusal({"tenants": {"moving": {}}})
    assert git.apply({"tenants": {"moving": {"public": True}}}, "--dry-run")["unguarded"] == ["moving/*"]


def test_a_host_moves_between_owners_unless_its_holder_is_suspended(git):
    git.apply({"tenants": {"heir": {}, "holder": {"domains": ["moved.test"]}}})
    git.apply({"tenants": {"heir": {"domains": ["moved.test"]}, "holder": {}}})
    assert git.state()["tenants"]["heir"]["domains"] == ["moved.test"]
    assert "piko tenants remove heir" in git.refusal({"tenants": {"holder": {"domains": ["moved.test"]}}}, "--prune", "tenants", "--yes")


def test_a_provider_comes_before_its_tenant_and_masks_keep_secrets(git, cluster):
    login = {"provider": "work", "emails": ["ann@example.com"]}
    headers = {"set": {"X-Key": "header/word"}}
    files = {"cert": str(cluster.folder / "wildcard"), "key": str(cluster.folder / "key")}
    wanted = {
        "login": LOGIN | {"providers": [PROVIDER]},
        "proxy.ports": [{"bind_addr": f"{git.node.host}:{free_port()}", "endpoint_id": "db", "tls": files}],
        "rules": [{"match": "web", "request_headers": headers}],
        "tenants": {"masked": {"rules": [{"match": "web", "login": login, "request_headers": headers}], "claims": {"ports": [30999]}}},
    }
    said = git.attempt(wanted)
    assert said.returncode == 0, said.stderr
    exported = git.export()
    assert "***" in exported
    assert not any(word in exported + said.stdout for word in ("provider-word", "header/word", "0123456789", "files/"))
    assert not git.apply(exported, *EVERYTHING)["changed"]
    assert not git.apply(exported, *EVERYTHING, key=git.deploy_key)["changed"]
    git.apply({"login.providers": [PROVIDER | {"id": "other", "client_secret": "other-word"}, PROVIDER | {"client_secret": "***"}]})
    assert "provider-word" in (git.node.state / "shared.yaml").read_text()
    assert "write it out" in git.refusal({"login.providers": [PROVIDER | {"id": "third", "client_secret": "***"}]})
    git.api("DELETE", "tenants/masked")


def test_a_deploy_key_changes_only_the_collections(git):
    git.apply({"proxy.timeout": "42s"})
    many = {"proxy": {"timeout": "42s", "routes": [route(f"{'long' * 14}{number}") for number in range(1000)]}, "tenants": {"remote": {}}}
    assert "--deploy" in git.refusal(many, key=git.api.credential)
    assert len(git.apply(many, key=git.deploy_key)["nodes"]) == 2
    assert git.state()["routes"] == many["proxy"]["routes"] and "remote" in git.state()["tenants"]
    for other in {"upstream.auth.extra_hmac_secret_keys": [SECRET]}, {"proxy.timeout": None}, {"proxy": None}:
        assert "apply it at a node" in git.refusal(other | {"tenants": {"notyet": {}}}, "--yes", key=git.deploy_key)


def test_a_concurrent_change_of_an_owner_stays(git):
    git.apply({"users": {"busy": {}}})
    with watched(git, lambda: git.api("PATCH", "users/busy", {"reach": ["theirs"]})) as control:
        done = git.attempt({"users": {"busy": {"reach": ["ours"]}}}, control=control)
    assert done.returncode == 1 and "someone else" in done.stderr and git.state()["users"]["busy"]["reach"] == ["theirs"]


def test_the_dry_run_of_a_user_refuses_what_the_change_would(operator):
    assert "no tenant called nobody" in piko("users", "put", "tried", "--reach", "nobody/*", "--dry-run", *operator.node.control).stderr


def test_a_long_run_shows_its_progress_at_a_terminal(operator, tmp_path):
    write(tmp_path, {"slow.yaml": {"users": {"slow1": {}, "slow2": {}}}})
    with watched(operator, lambda: time.sleep(0.6)) as control:
        terminal = Terminal("server", "apply", tmp_path, *control)
        terminal.wait(r"(?m)^(Checking|Adding users|Writing): \d of 2\r$")
        assert "\\u00" not in terminal.screen() and terminal.process.returncode == 0


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_the_previous_release_takes_only_plain_settings(joined, monkeypatch):  # noqa: F811
    monkeypatch.setattr(rig, "BIN", releases.built(releases.PREVIOUS))
    (node,) = joined(1).nodes
    assert node.apply({"proxy.routes": [route("plain")]}).returncode == 0
    for text, flags in ("tenants: {acme: {}}", []), ("proxy.timeout: 1m", ["--prune=routes"]), ("events.secret: '***'", []):
        assert "upgrade it first" in piko("server", "apply", "-", *flags, *node.control, stdin=text).stderr
    assert "upgrade it first" in node.run("export").stderr

    def attempt(text, *flags):
        return piko("server", "apply", "-", *flags, *node.control, stdin=text)

    for text in "rules: [{match: web, token: required}]", "proxy.routes: [{host: a.test, endpoint_id: web, split: {next: 10}}]":
        assert "upgrade it first" in attempt(text).stderr
    assert attempt("endpoints: [{match: web, access: {allow: [10.0.0.0/8]}}]").returncode == 0
    assert "needs --yes" in attempt("endpoints: []").stderr
    assert "lose a guard: web" in attempt("endpoints: []", "--dry-run").stdout
    assert attempt("endpoints: []", "--yes").returncode == 0
    assert succeeds("tenants", "list", *node.control).strip() == "[]"
