"""Opens a copy of a recorded folder with some build, and checks its facts."""

import contextlib
import json
import os
import shutil
import time

from peer.http1 import wait_until
from stored import updates, wire
from stored.site import DEADLINE, Ports, Site
from support.fast_clock import SECOND, WALL_LEAD, FastClock

# Long enough for the recorded nonces to expire. Tokens, cookies, claims and events all last longer.
SECONDS_LATER = 600


def open_copy(recorded, folder, build, peers):
    """The programs' clock starts shortly after the recording."""
    facts = json.loads((recorded / "facts.json").read_text())
    folder.mkdir()
    for path, mode in facts["files"].items():
        if mode.startswith("d"):
            (folder / path).mkdir()
        else:
            shutil.copyfile(recorded / path, folder / path)
        (folder / path).chmod(int("".join("0" if letter == "-" else "1" for letter in mode[1:]), 2))
        os.utime(folder / path, (facts["time"], facts["time"]))
    # Workers don't inherit the settings of libfaketime, so they would judge tokens by today's date.
    clock = FastClock(folder)
    clock.words[WALL_LEAD] = (facts["time"] + SECONDS_LATER) * SECOND - time.monotonic_ns()
    return Copy(folder, facts, build, peers, clock.environment)


def expect_all(results):
    wrong = [f"{what}: got {found!r}, expected {expected!r}" for what, found, expected in results if found != expected]
    assert not wrong, "\n".join(wrong)


def has_fields(row, fields):
    """A later release may list more."""
    if not isinstance(fields, dict):
        return row == fields
    return isinstance(row, dict) and all(has_fields(row.get(key), value) for key, value in fields.items())


class Copy(Site):
    def __init__(self, folder, facts, build, peers, environment):
        super().__init__(folder, Ports(facts["first_port"]), build, peers, environment)
        self.facts = facts
        self.has_domain, self.admin_token = facts["has_domain"], facts.get("admin_token")
        self.serve()

    def start_recorded_servers(self):
        self.start_servers(*self.facts["servers"])

    def restore(self):
        """Nothing but the backup is left of the first server."""
        shutil.rmtree(self.folder / "server")
        self.start_servers(*self.facts["servers"], words=["restore", "../backup", "--server.state-dir", "state"])

    def restart_restored(self):
        self.start_servers(*self.facts["servers"], words=["--server.state-dir", "state"])

    def import_tenants(self):
        """The one command that a server with a domain may need. Returns whether it did."""
        if "piko tenants import" not in str(self.status("problems")):
            return False
        assert {row["state"] for row in self.listed("tenants") if row["read_only"]} == {"suspended"}
        self.manage("tenants", "import", "--yes")
        return True

    def eventually(self, read, expected):
        """For what a server reads after its start, or gets from its peer."""
        wait_until(lambda: read() == expected, DEADLINE, lambda: f"got {read()!r}, expected {expected!r}", every=0.1)

    def check_access(self, stricter=None):
        """Refused agents come first, so that only stored data can be the reason. `stricter` replaces the answers of some visits."""
        visits = [{**fact, "answer": (stricter or {}).get(fact["what"], fact["answer"])} for fact in self.facts["visits"]]
        agents = sorted(self.facts["agents"], key=lambda fact: fact["status"] == 101)
        with contextlib.closing(wire.Tunnels(self)) as tunnels:
            expect_all([(fact["what"], tunnels.open(fact), fact["status"]) for fact in agents])
            self.check_visits(visits)
        for fact in self.facts.get("admin_keys", []):
            assert self.ask_admin_port("/api/v1/users", fact["key"]).status == fact["status"], fact
        for host, digest in self.facts.get("certificates", {}).items():
            self.eventually(lambda host=host: wire.certificate_of(self, host), digest)

    def check_visits(self, visits):
        answers = [(fact.get("what", fact["host"]), wire.visit(self, fact), fact["answer"]) for fact in visits]
        expect_all(answers)

    def check_machines(self):
        self.check_openings()
        self.check_exchanges()
        self.check_shares()
        for fact in self.facts.get("updates", []):
            updates.check_update(self, fact)

    def check_openings(self):
        """The server accepts the agent's request, still grants each of its offers, and sends it visitors."""
        with contextlib.closing(wire.Tunnels(self)) as tunnels:
            for fact in self.facts.get("openings", []):
                missing = set(fact["granted"]) - tunnels.replay(fact["head"], fact).keys()
                assert not missing, missing
                if "visit" in fact:
                    self.check_visits([{**fact["visit"], "answer": wire.full_name(fact)}])

    def check_exchanges(self):
        with contextlib.closing(wire.Tunnels(self)) as tunnels:
            for fact in self.facts.get("exchanges", []):
                assert wire.send(self, fact["requests"][-1]).status == 401, "the recorded proof has worked again"
                answer = wire.exchange(self, fact)
                assert answer.status == fact["status"], (fact["home"], answer.status, answer.body)
                if answer.status == 200:
                    device = {**fact, "token": json.loads(answer.body)["token"]}
                    assert tunnels.open(device) == 101
                    assert tunnels.open({**device, "endpoint": "another"}) == 401

    def check_shares(self):
        """This build's agent runs the recorded commands on the recorded files."""
        shares = self.facts.get("shares", [])
        agents = [self.start(*fact["words"], home=fact["home"]) for fact in shares]
        for fact, agent in zip(shares, agents, strict=True):
            for endpoint in fact["endpoints"]:
                agent.wait_log("^connected", **{"endpoint-id": endpoint})
            self.check_visits(fact["visits"])
            assert agent.stop() == 0

    def listed(self, path):
        return self.api("GET", f"{path}?limit=1000")["items"]

    def check_listings(self):
        """Nothing is missing, and nothing has come back."""

        def states(kind, working):
            return {row["name"]: "active" if row["state"] in working else row["state"] for row in self.listed(kind)}

        def devices():
            return sorted(row["name"] for row in self.listed("devices") if row["enrolled"])

        # A user of 0.3.0 with a fleet's name is listed as blocked, but goes on. `check_access` tries every user's invite.
        self.eventually(lambda: states("users", ("online", "offline", "blocked")), self.facts.get("users", {}))
        self.eventually(lambda: states("tenants", ("online", "offline")), self.facts.get("tenants", {}))
        self.eventually(lambda: {row["name"]: row["endpoint"] for row in self.listed("claims")}, self.facts.get("claims", {}))
        self.eventually(devices, sorted(self.facts.get("devices", [])))
        for fact in self.facts.get("rows", []):
            self.check_row(fact["listing"], fact["fields"])

    def check_row(self, listing, fields):
        def is_listed():
            return any(has_fields(row, fields) for row in self.listed(listing))

        wait_until(is_listed, DEADLINE, lambda: f"{fields} in {self.listed(listing)}", every=0.1)

    def check_usage(self):
        def totals(tenant):
            usage = self.api("GET", f"tenants/{tenant}/usage")
            return {"requests": usage["requests"], "bytes_out": usage["bytes_out"]}

        for tenant, expected in self.facts.get("usage", {}).items():
            self.eventually(lambda tenant=tenant: totals(tenant), expected)

    def is_audited(self, event):
        """The order of an update is audited. Its result belongs to the device's history, like an outage."""
        is_result = event["cause"] == "device.update" and event["subject"] in self.facts.get("devices", [])
        return event["event"] == "changed" and not is_result

    def check_events(self, only_audit=False):
        if recorded := [event for event in self.facts.get("events", []) if not only_audit or self.is_audited(event)]:
            listed = self.listed("events")
            missing = [event for event in recorded if event not in listed]
            assert not missing, (missing, listed)

    def check_restored_events(self):
        if self.facts.get("backup_has_audit_events"):
            self.check_events(only_audit=True)

    def check_access_history(self):
        """The server's folder and its backup both have the recorded visits."""
        if recorded := self.facts.get("access_history"):
            listed = self.listed("visits")
            missing = [visit for visit in recorded if visit not in listed]
            assert not missing, (missing, listed)

    def check_rate_limit(self):
        """The server still waits for the CA."""
        name = self.facts.get("rate_limited")
        if not name:
            return

        def rows():
            return [row for row in self.status("certificates")["certificates"] if row["name"] == name]

        with contextlib.closing(wire.Tunnels(self)) as tunnels:
            tunnels.open(next(fact for fact in self.facts["agents"] if fact.get("offer") == f"host={name}" and fact["status"] == 101))
            (row,) = wait_until(rows, DEADLINE, f"the certificate of {name}", every=0.1)
        assert "rate limit" in json.dumps(row), row

    def check_suspensions(self):
        """A suspension must not have become a revocation."""
        with contextlib.closing(wire.Tunnels(self)) as tunnels:
            for name, fact in self.facts.get("suspended", {}).items():
                self.manage("users", "resume", name)
                self.eventually(lambda fact=fact: tunnels.open(fact), 101)

    def check_no_damage(self):
        marks = ("*.lost-*", "*.damaged", "*.unreadable")
        copies = [path for mark in marks for path in self.folder.rglob(mark)]
        assert not copies, copies
