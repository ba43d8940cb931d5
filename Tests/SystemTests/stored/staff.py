"""Users who reach the endpoints of others, with a token or with a login."""

from peer.http1 import wait_until
from stored import wire
from stored.site import DEADLINE
from support.logins import ADA, Browser

BOTH = "ada-both"


def record_reach_into_tenants(site):
    """A grant ends with its tenant, so it does not cover a later one of the same name."""
    site.put_tenant("yard", {"domains": ["yard.localhost"]})
    _, client = site.invite("staff", "--reach", "acme/*,yard/*")
    site.manage("tenants", "remove", "yard")
    site.put_tenant("yard", {"domains": ["yard.localhost"]})
    site.note("tenants", "yard", "active")
    site.note("users", "staff", "active")
    site.row("users", name="staff", reach=["acme/*"])
    site.office_only("a tenant that a user reaches", "web.acme.localhost", "acme/web", client)
    site.visit("a user at the successor of a tenant that she reached", "web.yard.localhost", 401, client)


def record_timed_reach(site):
    _, client = site.invite("tim")
    site.note("users", "tim", "active")
    site.manage("users", "change", "tim", "--reach", "acme/web", "--for", "24h")
    site.row("users", name="tim", reach=[])
    site.office_only("a tenant that a user reaches for a time", "web.acme.localhost", "acme/web", client)
    expect(site, site.visit("a user beyond her reach", "db.acme.localhost", 401, client))


def record_token_or_user(site, ada, provider):
    host = f"{BOTH}.localhost"
    site.manage("rules", "add", BOTH, "--token-or-user")
    site.row("rules", match=BOTH, token_or_user=True, require_token=False)
    site.connect(site.agent("the agent behind a token or a login", ada.agent, BOTH))
    expect(site, site.visit("a stranger without a token or a login", host, 401))

    client, cookies = log_in_new_user(site, provider, "joy")
    site.visit("a user's token in place of a login", host, BOTH, client)
    site.visit("a user's login in place of a token", host, BOTH, headers=cookies)

    # She keeps her address and her grant, so only the time of the reset refuses the cookie.
    _, cookies = log_in_new_user(site, provider, "liz")
    _, client = site.tokens_in(site.manage("users", "reset", "liz"))
    site.visit("a client's token from a reset", host, BOTH, client)
    expect(site, site.visit("a login from before a reset", host, 401, headers=cookies))


def log_in_new_user(site, provider, name):
    """Returns her client's token and her browser's cookies."""
    email, host = f"{name}@example.com", f"{BOTH}.localhost:{site.ports.proxy}"
    _, client = site.invite(name, "--email", email, "--reach", BOTH)
    site.note("users", name, "active")
    site.row("users", name=name, email=email, reach=[BOTH])
    provider.claims = {**ADA, "sub": name, "email": email}
    browser = Browser(provider, site)
    assert browser.follow(f"https://{host}/").status == 200
    provider.claims = ADA
    return client, dict(browser.cookies(host))


def expect(site, fact):
    wait_until(lambda: wire.visit(site, fact) == fact["answer"], DEADLINE, fact["what"], every=0.2)
