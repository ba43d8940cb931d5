"""A site whose visitors must log in, and its provider."""

import pytest

from peer import agent as agents
from support.logins import OK, STAFF, Browser, Provider, settings, verdict

HOST = "app.piko.test"
APP = f"https://{HOST}"
REQUIRED, DENIED, FAILED, UNAVAILABLE = (401, "login_required"), (403, "login_denied"), (403, "login_failed"), (503, "login_unavailable")


@pytest.fixture
def provider():
    one = Provider()
    yield one
    one.stop()


@pytest.fixture
def providers():
    """A factory, for providers with other manners or addresses."""
    made = []

    def make(*arguments, **options):
        made.append(Provider(*arguments, **options))
        return made[-1]
    yield make
    for one in made:
        one.stop()


@pytest.fixture
def site(new_node, tunnel, provider):
    """A factory: a node with the endpoint `app` behind a login, and what its service has seen."""
    def make(login=STAFF, handler=None, workers=1, **options):
        node = new_node(workers=workers, config=settings(provider, {"match": "app*", "login": login}, **options))
        node.expected_errors.append('"request"')
        handler = handler or agents.Recorder()
        tunnel(node, handler, name="app")
        return node, getattr(handler, "requests", None)
    return make


def logged_in(provider, *nodes, url=f"{APP}/"):
    browser = Browser(provider, *nodes)
    assert verdict(browser.follow(url)) == OK
    return browser
