"""What the page does when its knowledge is out of date or incomplete."""

from typing import Any

import test_managing_page
from test_managing_page import expect, open_as_admin, press, take_secret

from support.api import admin_of
from support.users import Team

team, program = test_managing_page.team, test_managing_page.program


def test_an_open_dialog_makes_no_token_for_an_ended_owner(team: Team, browser: Any) -> None:
    node = team.add()
    api = admin_of(node)
    browser.expected = ["status of 4(04|12)"]
    open_as_admin(browser, node)
    for view, kind, name, action, verb, refusal in (
        ("people", "users", "ada", "New invite", "Invite", "Someone else has changed"),
        ("tenants", "tenants", "acme", "New token", "Make token", "is called"),
    ):
        api("PUT", f"{kind}/{name}", {})
        expect(browser, view, "Name", name)
        press(browser, name, action, verb)
        take_secret(browser)
        press(browser, name, action)
        api("DELETE", f"{kind}/{name}")
        press(browser, verb)
        browser.wait(lambda refusal=refusal: refusal in browser.text("dialog"), "the refusal")
        assert api.names(kind) == []
        api("PUT", f"{kind}/{name}", {})
        press(browser, verb)
        browser.wait(lambda: "Someone else has changed" in browser.text("dialog"), "the conflict")
        press(browser, "Cancel")


def test_protected_needs_every_node_and_tunnel(team: Team, browser: Any, program: Any) -> None:
    near, _ = team.add(), team.add()
    open_as_admin(browser, near)
    invite = admin_of(near)("PUT", "users/ada", {})["invite"]["command"].split()[4]
    near.agent(program, invite, "http", "ada", 9, "--basic-auth", "ada:a-long-password")
    expect(browser, "endpoints", "Access", "protected: password")
    browser.execute_script("""
        window.realFetch = fetch;
        window.fetch = (url, options) => url.endsWith("forward=node1") ? Promise.reject(new Error()) : realFetch(url, options);""")
    expect(browser, "endpoints", "Access", "unconfirmed (protected: password)")
    # The node counts an agent whose tunnel it doesn't describe.
    browser.execute_script("""
        window.fetch = async (url, options) => {
            const answer = await realFetch(url, options);
            if (!url.endsWith("status/endpoints?forward=node0")) return answer;
            return Response.json((await answer.json()).map((one) => ({ ...one, agents: one.agents + 1 })));
        };""")
    expect(browser, "endpoints", "Access", "")
