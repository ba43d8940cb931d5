"""The report on one rule names what it does to a route's stand-ins, whichever side of the route it matches."""
# ruff: noqa: F811

from support.domain import succeeds
from support.routes import gateway, shared_gateway  # noqa: F401


def test_a_rule_for_either_side_gets_its_note(gateway):
    gateway.apply({"host": "api.example.org", "endpoint_id": "ada-main", "fallback": ["ada-spare"]})

    def report(pattern):
        said = succeeds("rules", "add", pattern, "--allow-ip", "127.0.0.0/24", "-o", "table", *gateway.first.control)
        succeeds("rules", "remove", pattern, *gateway.first.control)
        return " ".join(said.split())

    assert "guards ada-spare at api.example.org, but not at its own addresses" in report("ada-main")
    assert 'its rule for "ada-spare" does not apply to ada-main' in report("ada-spare")
    assert "ada-spare" not in report("ada-other")
