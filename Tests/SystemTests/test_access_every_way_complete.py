"""A new guard or way needs its place in the table of test_access_every_way.py."""

import re

import pytest

from guards.table import SERVERS
from guards.ways import WAYS
from programs import ROOT

GUARDS = [guard for server in SERVERS for guard in server.guards]
REFERENCE = (ROOT / "docs/configuration.md").read_text()

# The keys that have no row. Add one only if it does not decide which visitor gets in, or with the reason why it needs no row.
NO_ROW = {
    "rule": "match",
    "command": "",
    # `auth` and `access` are for agents. The owners set `proxy_auth`, `public` and `suspended`. The promises check `limits`.
    "tenant": "id domains public_url routes claims auth access proxy_auth public suspended limits",
    "port": "bind_addr route endpoint_id protocol limits proxy_protocol",
    "listener": """endpoint_id addr protocol hosts port inspect access_log timeout http_version http_client host_header health tls
        proxy_protocol zero_copy webhook_secret_file webhook_max_bytes""",
    # A domain sets `public_http` and `refuse_http_to_tcp`.
    "proxy": """bind_addr advertise_addr public_url routes access_log trace affinity affinity_same_site drop_shared_cookies error_page
        error_page_file public_http refuse_http_to_tcp""",
}


def source(file):
    [path] = (ROOT / "Sources").rglob(file)
    return path.read_text()


def cases(file, enum):
    """Those at the start of the enum's body."""
    lines = re.search(rf"enum {enum}\b.*\n((?: *(?:case|///) .*\n)+)", source(file))[1]
    return {name for line in re.findall(r"^ *case (.*)", lines, re.MULTILINE) for name in re.findall(r"(?:^|, )(\w+)", line)}


def documented(heading):
    """The first table after that text of the reference, as {key: kind of value}."""
    table = re.search(r"(?:^\|.*\n)+", REFERENCE.partition(heading)[2], re.MULTILINE)[0]
    return dict(re.findall(r"^\| `(.+?)` \| (.*?) \|", table, re.MULTILINE))


def first_words(keys):
    return {key.partition(".")[0] for key in keys} - {"*"}


def paths(settings):
    """Each key, and each key below it."""
    for key, value in settings.items():
        yield key
        if isinstance(value, dict):
            yield from (f"{key}.{path}" for path in paths(value))


def known_keys(place):
    if place == "rule":
        text = source("EndpointRule.swift")
        keys = set(re.findall(r'Setting(?:\.group)?\(\s*"([\w.]+)"', text))
        parts = {"set", "remove"}
        return keys - parts | {f"{group}.{part}" for group in keys if re.fullmatch(r"\w+_headers", group) for part in parts}
    if place == "command":
        return set(re.findall(r'"(\w+)", &\w+,[^"]*flag:', source("Rules.swift"))) - {"match"}
    if place == "port":
        return first_words([*documented("table of extra ports"), *documented("### Access to a port")])
    if place == "proxy":
        keys = [*documented("### Proxy port"), *documented("table of experts")]
        keys = [key for key in keys if not key.startswith(("proxy.http.", "proxy.http2.", "proxy.limits."))]
        return first_words(key.removeprefix("proxy.") for key in keys if key.startswith("proxy."))
    return first_words(documented(f"table of {place}s"))


def used_keys(place):
    if place == "proxy":
        return first_words(key.removeprefix("proxy.") for server in SERVERS for key in server.settings)
    return {path for guard in GUARDS for path in paths(getattr(guard, place))}


@pytest.mark.parametrize("place", NO_ROW)
def test_every_key_has_a_row(place):
    known = known_keys(place)
    exempt = set(NO_ROW[place].split())
    assert known & used_keys(place), "the keys are no longer where this test looks for them"
    assert known - used_keys(place) - exempt == set(), "add a row to guards/table.py"
    assert exempt - known == set(), "these keys are gone"


def test_every_way_has_a_column():
    assert cases("EntryPoint.swift", "Kind") == {way.kind for way in WAYS}
    # A server with a domain serves no plain HTTP.
    assert cases("EntryPoint.swift", "Scheme") - {"http"} == {way.scheme for way in WAYS}
    assert set(re.findall(r"\w+", documented("table of listeners")["protocol"])) == {way.listener for way in WAYS}


def test_every_kind_of_port_is_known():
    """`Row.ports` opens them. A redirect and the last two kinds lead to no endpoint."""
    assert set(re.findall(r"\w+", documented("table of extra ports")["route"])) == {"endpoint", "sni", "agents", "redirect"}
    assert cases("ListenerKind.swift", "ListenerKind") == {"proxy", "tcp", "udp", "upstream", "admin"}
