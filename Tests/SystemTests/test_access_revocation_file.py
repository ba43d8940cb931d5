"""An operator edits the revocation list of a new server."""
# ruff: noqa: F811

import pytest

from peer.http1 import wait_until
from support.api import admin_of
from support.domain import DEADLINE, Laptop, new_site, succeeds  # noqa: F401
from support.tokens import bearer, token


def write(site, text):
    (site.state / "new").write_text(text)
    (site.state / "new").rename(site.state / "revoked.yaml")


@pytest.mark.parametrize("start", [None, "# leavers\r\n[ ]  # none yet\r\n"])
def test_entries_may_follow_the_empty_list(new_site, program, tmp_path, start):
    site, laptop = new_site(), Laptop(tmp_path, program)
    path = site.state / "revoked.yaml"
    invite = site.invite("kim")
    assert laptop.log_in(site, invite).returncode == 0
    write(site, (start or path.read_text()) + "- sub: kim\n")
    wait_until(lambda: "revoked" in laptop.log_in(site, invite).stderr, DEADLINE)


def test_an_invalid_list_is_a_problem_until_it_is_fixed(new_site):
    site = new_site()
    api = admin_of(site)
    site.server.expected_errors.append("the list of revoked tokens")

    def problems():
        return str(api("GET", "/status/problems"))

    for text, reason in ("[]\n- kim\n", "revoked.yaml:2"), ("", "is empty"):
        write(site, text)
        wait_until(lambda reason=reason: reason in problems(), DEADLINE)
    write(site, "[]\n")
    wait_until(lambda: "revoked.yaml" not in problems(), DEADLINE)


def test_revocations_of_the_api_outlast_a_change_of_the_file(new_site, tmp_path):
    config = tmp_path / "server.yaml"
    config.write_text("{}")
    site = new_site("--config.path", config)
    api = admin_of(site)
    api("POST", "rules", {"match": "wiki", "require_token": True})
    api("POST", "revocations", {"sub": "kim", "tenant": "*"})
    key = (site.state / "clients.key").read_text().strip()

    def status_for(holder):
        return site.get("wiki", headers=bearer(token(key, sub=holder))).status

    wait_until(lambda: status_for("kim") == 401, DEADLINE)
    for name in "first.yaml", "second.yaml", None:
        if name:
            (site.state / name).write_text("[]\n")
        config.write_text(f"server.revoked_tokens_file: {site.state / name}" if name else "{}")
        succeeds("server", "reload", *site.control)
        assert (status_for("kim"), status_for("joe")) == (401, 502)
