"""Commands that a playbook repeats: they say whether they have changed something, and never wait at a hidden prompt."""

import json
import os
import pty
import subprocess

import pytest

from programs import BIN
from support.api import admin_of
from support.domain import DEADLINE, Site, piko, succeeds


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    one = Site(tmp_path_factory.mktemp("repeated"))
    yield one
    one.stop()


def answer(site, *words, stdin=""):
    return json.loads(succeeds(*words, "--json", *site.control, stdin=stdin))


def check_changes_once(site, *words, stdin=""):
    modes = ["--dry-run"], [], ["--dry-run"], []
    assert [answer(site, *words, *mode, stdin=stdin)["changed"] for mode in modes] == [True, True, False, False], (words, stdin)


def at_hidden_terminal(*words):
    """As under `ssh -tt`: the input is a terminal, and the output is captured."""
    main, terminal = pty.openpty()
    try:
        return subprocess.run([BIN / "piko", *words], stdin=terminal, capture_output=True, text=True, timeout=DEADLINE, check=False)
    finally:
        os.close(main)
        os.close(terminal)


def test_apply_says_whether_it_has_changed_something(site, tmp_path):
    key = tmp_path / "fleet.key"
    for _ in range(2):
        key.write_text(succeeds("token", "key"))
        check_changes_once(site, "server", "apply", "-", "--yes", stdin=json.dumps({"fleet": {"key_file": [str(key)]}}))
    settings = "{proxy: {timeout: 5m}, server: {workers: 1}}"
    first = answer(site, "server", "apply", "-", stdin=settings)
    assert (first["keys"], first["skipped"], list(first["nodes"].values())) == (["proxy.timeout"], ["server.workers"], [""])
    assert succeeds("server", "apply", "-", *site.control, stdin=settings).startswith(f"{next(iter(first['nodes']))}: applied")
    check_changes_once(site, "server", "apply", "-", stdin="proxy: {timeout: null}")


def test_rules_and_tenants_say_whether_they_have_changed(site):
    for words in [
        "rules set wiki --allow-ip 192.0.2.0/24,10.0.0.0/8",
        "rules set wiki --allow-ip 192.0.2.0/24 --without-tenant",
        "rules add wiki --require-token",
        "tenants put acme --domain acme.test",
        "tenants put acme --public --note n",
    ]:
        check_changes_once(site, *words.split())
    rule = {"match": "web", "request_headers": {"set": {"B": "1", "A": "2"}}, "access": {"allow": ["10.0.0.0/8"]}}
    for settings in [
        {},
        {"public": True, "limits": {"max_tunnels": 20, "max_endpoints": 5}, "endpoints": [rule]},
        {"auth": {"hmac_secret_key": succeeds("token", "key").strip()}},
        {"auth": {"hmac_secret_key": succeeds("token", "key").strip()}},
    ]:
        check_changes_once(site, "tenants", "put", "filed", "-", "--yes", stdin=json.dumps(settings))
    for output in [], ["-o", "yaml"]:
        assert "changed" not in succeeds("tenants", "put", "acme", *output, *site.control), "pipes get what they always got"


def test_users_put_makes_one_invite_and_changes_only_what_it_names(site):
    put = ["users", "put", "ada"]
    planned = answer(site, *put, "--dry-run")
    assert "invite" not in planned and planned["state"] == "offline" and not planned.get("problem")
    assert piko("users", "show", "ada", *site.control).returncode == 1
    assert succeeds(*put, "--note", "first", "--expires", "1h", *site.control).startswith("piko login ")
    created = answer(site, "users", "show", "ada")
    assert succeeds(*put, "--expires", "100h", *site.control) == ""
    for flags in ["--reach", "db,wiki"], ["--reach", "db"], ["--max-endpoints", "7", "--host", "Shop.test"]:
        check_changes_once(site, *put, *flags)
    user = answer(site, *put)
    assert (user["note"], user["reach"], user["expires"], user.get("invite")) == ("first", ["db"], created["expires"], None)

    assert answer(site, "users", "put", "bob")["invite"]["command"].startswith("piko login ")
    site.server.wait_log("^audit$", object="bob")
    assert len(site.server.logged("^audit$", object="ada")) == 4
    assert succeeds("users", "put", "ci", "-o", "env", *site.control).startswith("PIKO_LOGIN=")


def test_users_put_brings_nobody_back(site):
    put = ["users", "put", "eve"]
    answer(site, *put)
    answer(site, "users", "suspend", "eve")
    assert answer(site, *put, "--note", "n")["state"] == "suspended"
    assert admin_of(site)("POST", "users/eve/ensure", {"suspended": False}, status=400)["field"] == "suspended"
    answer(site, "users", "revoke", "eve")
    for mode in [], ["--dry-run"]:
        done = piko(*put, *mode, *site.control)
        assert (done.returncode, done.stdout) == (1, "") and "was revoked" in done.stderr
    assert piko("users", "show", "eve", *site.control).returncode == 1
    answer(site, "users", "invite", "eve")
    assert not answer(site, *put)["changed"]


def test_apply_fails_where_nobody_would_see_its_question(site, tmp_path):
    (guarded := tmp_path / "guarded").write_text("endpoints: [{match: shop, token: required}]")
    (opened := tmp_path / "opened").write_text("endpoints: []")
    apply = ["server", "apply", *site.control]
    assert at_hidden_terminal(*apply, guarded).returncode == 0
    done = at_hidden_terminal(*apply, opened)
    assert done.returncode == 1 and "shop" in done.stderr and "--yes" in done.stderr
    assert json.loads(at_hidden_terminal(*apply, opened, "--yes", "--json").stdout)["unguarded"] == ["shop"]


def test_no_command_asks_for_a_token_at_a_hidden_prompt(site, tmp_path):
    for words in ["login", site.url], ["server", "join", "127.0.0.1:1", "--server.state-dir", tmp_path]:
        done = at_hidden_terminal(*words)
        assert done.returncode == 1 and "standard error is not a terminal" in done.stderr
