"""Every key and every claim of a token gets its smallest, largest and oddest accepted values. No process may end, and each worker must
hold exactly what the supervisor checked.

The everyday run takes a sample, which PIKO_SEED chooses. PIKO_SOAK=1 takes all values. PIKO_KEYS is a pattern that selects keys.
"""

import os
import random
import re

import pytest

import namespaces
from extremes import keys, trial, values
from extremes.keys import TENANT, File
from extremes.trial import Trial
from extremes.values import Case
from peer import agent as agents
from peer import websocket
from programs import ROOT, SEED, SLOW, SOAK, scaled
from support.reload import changed

pytestmark = pytest.mark.timeout(scaled(7200, 240) * SLOW)
FAMILIES = keys.families()


@pytest.fixture
def own_network():
    """Programs that the test starts reach nothing else, whatever a value names."""
    if reason := namespaces.missing():
        pytest.skip(reason)
    with namespaces.hosts() as (host, _), host.inside(), trial.service():
        yield


def accepted(family, case):
    """The case with the first of its values that `check` accepts, or None."""
    if not (refusal := trial.refusal(family, [case])):
        return case
    others = (Case(case.key, value, is_tight=case.is_tight) for value in case.nearer(refusal))
    return next((other for other in others if not trial.refusal(family, [other])), None)


def compatible(family, cases):
    """Splits the cases until `check` accepts each part."""
    if len(cases) == 1 or not trial.refusal(family, cases):
        return [cases]
    return compatible(family, cases[:len(cases) // 2]) + compatible(family, cases[len(cases) // 2:])


def batches(family, cases):
    """Lists of cases that run together. One that may stop requests would hide the effects of others, so it gets little company."""
    found = []
    for case in cases:
        def has_room(batch):
            return (batch[0].may_refuse == case.may_refuse and len(batch) < (5 if case.may_refuse else 30)
                    and all(other.key != case.key for other in batch))
        if batch := next(filter(has_room, found), None):
            batch.append(case)
        else:
            found.append([case])
    return [part for batch in found for part in compatible(family, batch)]


def faults(family, cases):
    """What goes wrong with the cases, narrowed down to as few as possible."""
    try:
        with Trial(family, cases) as one:
            one.run()
        return []
    except AssertionError as error:
        halves = [cases[:len(cases) // 2], cases[len(cases) // 2:]] if len(cases) > 1 else []
        narrowed = [fault for half in halves for fault in faults(family, half)]
        if not narrowed:
            print(cases, error, flush=True)
        return narrowed or [f"{cases}: {error}"]


@pytest.mark.parametrize("family", FAMILIES)
def test_keys(own_network, family):
    chosen = [key for key in FAMILIES[family] if re.search(os.environ.get("PIKO_KEYS", ""), key.path)]
    cases = [case for key in chosen for case in values.cases(key)]
    random.Random(SEED).shuffle(cases)
    if not SOAK:
        cases = [case for case in cases if not case.may_refuse][:len(chosen) // 5] + [case for case in cases if case.may_refuse][:5]
    cases = [case for case in (accepted(family, case) for case in cases) if case]
    groups = batches(family, cases)
    print(f"{family}: {len(chosen)} keys, {len(cases)} accepted values, {len(groups)} trials", flush=True)
    found = [fault for batch in groups for fault in faults(family, batch)]
    if SOAK:
        untried = [key.path for key in chosen if key not in {case.key for case in cases}]
        found += [f"{path}: no value is accepted; add one to SHAPED, or add what the key needs to COMPANIONS" for path in untried]
    assert not found, "\n".join(found)


FOUND_BEFORE = {
    "a route with a second one in it": ("tenant", {f"{TENANT}routes.0.endpoint_id": "web,web.calm.test=web"}),
    "commas in a tenant's lists": ("tenant", {f"{TENANT}routes.0.endpoint_id": "a,b", f"{TENANT}auth.extra_hmac_secret_keys": [", ,"]}),
    "white space in secret files": ("server", {
        "proxy.auth.extra_hmac_secret_key_files": [File("blank", values.SECRETS[0])], "login.key_files": [File("short", values.SECRETS[1])],
        "cluster.gossip.secret_key_files": [File("marked", values.SECRETS[2])]}),
    "the longest keep-alive": ("agent", {"listeners.0.http_client.keep_alive_timeout": f"{values.LARGEST}ns"}),
}


@pytest.mark.parametrize("name", FOUND_BEFORE)
def test_values_that_once_did_harm(own_network, name):
    family, chosen = FOUND_BEFORE[name]
    cases = [Case(key, chosen[key.path]) for key in FAMILIES[family] if key.path in chosen]
    assert len(cases) == len(chosen) and not trial.refusal(family, cases)
    with Trial(family, cases) as one:
        one.run()
        assert all(one.digests()), "the node logs no digests of its settings"


def claims():
    """The claims in the manual's tables."""
    text = (ROOT / "docs/tokens.md").read_text()
    cells = " ".join(re.findall(r"^\| (`.*?) \|", text[text.index("| `exp` |"):], re.M))
    names = {f"piko.limits.{name}" if name.startswith("max_") else name for name in re.findall(r"`([\w.]+)`", cells)}
    assert {"exp", "piko.limits.max_streams", "piko.max_claims"} <= names
    return sorted(name for name in names if name != "piko.limits" and (name.startswith("piko.") or len(name) == 3))


@pytest.mark.parametrize("transport", ["direct"])
def test_claims(new_node, peers, real_agent, service):
    """Each token serves an endpoint of its own and asks for another's. Its tunnel then moves to new workers."""
    flags = [f"--{port}.auth.hmac-secret-key={keys.SECRET}" for port in ("proxy", "upstream", "admin")]
    node = new_node(arguments=flags)
    good = trial.sign({"exp": 253402300799})
    real_agent(node.upstream, "http", "calm", service(agents.demo).port, "--connect.token", good)

    def ask(endpoint, token, timeout=10):
        return trial.answer(node.proxy, [("Authorization", f"Bearer {token}")], timeout, host=f"{endpoint}.test")
    connected = []
    for name in claims():
        for value in values.claim_values(name):
            token = trial.sign(keys.nested({"piko.hosts": ["*"], "piko.ports": ["any"], name: value}))
            endpoint, headers = f"e{len(connected)}", [("Authorization", f"Bearer {token}")]
            for offer in (f"kind=tcp,host={endpoint}.claimed.test,port=any", f"kind=http,host={endpoint}.claimed.test", "kind=http"):
                try:
                    connected.append(peers.call(agents.Agent.connect(node.upstream, endpoint, agents.demo, [*headers, ("x-piko-offer", offer)])))
                except websocket.Refused:
                    continue
                except (OSError, EOFError):
                    break
                ask(endpoint, good, 0.2)
                break
            ask("calm", token)
            trial.answer(node.admin, headers, target="/status/node")
            assert not node.logged("^worker ended$") and ask("calm", good) == (200, b"a line\n"), f"{name}: {value!r}"
    assert len(connected) > 50
    for change in ("new workers", "upgrade"):
        for target in ("/status/upstream/tunnels", "/metrics"):
            assert trial.answer(node.admin, [("Authorization", f"Bearer {good}")], 10, target=target)[0] == 200
        changed(node, change)
        assert ask("calm", good) == (200, b"a line\n")
    for agent in connected:
        peers.call(agent.close())
    assert not node.logged("^worker ended$", level="warn")
