"""Random files for `piko server apply`: an export and a second run change nothing, and a run that is cut opens nothing."""

import os
import random

from support.applying import EVERYTHING, Operator, watched
from support.joined import joined  # noqa: F401
from support.ports import free_port

SEED = int(os.environ.get("PIKO_SEED", "1"))
ROUNDS = 60 if os.environ.get("PIKO_SOAK") else 6
GUARD = {"token": "required"}


def random_file(choose, generation, ports):
    """Hosts keep their owners, because two owners can't swap theirs in one run."""

    def some(items):
        return [item for item in items if choose.random() < 0.6]

    def tenant(name):
        parts = {
            "public": True,
            "domains": [f"{name}.test"],
            "limits": {"max_tunnels": choose.randint(1, 3)},
            "rules": [{"match": "web", **GUARD, "request_headers": {"set": {"X-Key": f"word {choose.randint(1, 2)}"}}}],
            "routes": [{"host": f"own.{name}.example", "endpoint_id": "web", "split": {"next": choose.randint(1, 50)}}],
        }
        return dict(some(parts.items())) | ({"suspended": True} if choose.random() < 0.1 else {})

    def user(name):
        parts = {"reach": some(f"{one}/*" for one in tenants), "hosts": [f"{name}.example"], "email": f"{name}@a.test", "max_streams": 5}
        return dict(some(parts.items()))

    tenants = {name: tenant(name) for name in [f"t{generation}a", *some([f"t{generation}b", f"t{generation}c"])]}
    users = {name: user(name) for name in some([f"u{generation}a", f"u{generation}b"])}
    targets = [f"{name}/web" for name in tenants] + [f"{name}-web" for name in users]
    extras = {"path": "/v1", "rewrite": "/api", "unavailable": "<p>\"Soon\": $5</p>\n"}
    routes = [{"host": f"{one.replace('/', '-')}.org", "endpoint_id": one, **dict(some(extras.items()))} for one in some(targets)]
    lists = {
        "proxy.routes": routes,
        "proxy.ports": [{"bind_addr": f":{port}", "endpoint_id": "db", "access": {"allow": ["10.0.0.0/8"]}} for port in some(ports)],
        "rules": [{"match": f"{name}/web", **GUARD} for name in some(tenants)],
    }
    return {key: value for key, value in lists.items() if value} | {"tenants": tenants, "users": users}


def openings(state):
    """Everything that somebody may visit."""
    guarded = {rule["match"] for rule in state.get("rules", [])}
    tenants = {name: one for name, one in state["tenants"].items() if not one["suspended"]}
    found = {f"{name}/web" for name, one in tenants.items() if one.get("public") and not one.get("rules")} - guarded
    found |= {(name, item) for name, one in state["users"].items() if not one["suspended"] for item in one["reach"] + one["hosts"]}
    return found | {port["bind_addr"] for port in state.get("ports", [])}


def cut_run(git, file, steps):
    """Returns the state before each change that the run has tried."""
    states = []

    def before_change():
        states.append(git.state())
        return len(states) <= steps

    with watched(git, before_change) as control:
        done = git.attempt(file, *EVERYTHING, "--yes", control=control)
    assert done.returncode == (len(states) > steps), done.stderr
    return states


def test_random_files(joined):  # noqa: F811
    git = Operator(joined(1).nodes[0])
    choose = random.Random(SEED)
    ports = [free_port(), free_port()]
    for number in range(ROUNDS):
        file = random_file(choose, number // 3, ports)
        before = git.state()
        omitted = " ".join(git.apply(file, *EVERYTHING, "--dry-run").get("omitted", []))
        states = cut_run(git, file, choose.randrange(5)) + cut_run(git, file, 100)
        allowed = openings(before) | openings(git.state())
        for state in states:
            # A guard that moves from the settings to its tenant has needed a yes.
            assert all(f'"{one}"' in omitted for one in openings(state) - allowed), (SEED, file, before, state)
        assert not git.apply(file, *EVERYTHING)["changed"], (SEED, file)
        assert not git.apply(git.export(), *EVERYTHING)["changed"], (SEED, file)
