"""A fleet of two devices. One works and renews its token every few seconds. The other stays offline, so only stored state lists it."""


from ..agents import Agent
from ..checks import Check, eventually, require
from ..feature import Feature, Probe
from ..visits import Visit
from support.fleets import Fleet


class Devices(Feature):
    def __init__(self, site):
        super().__init__(site)
        (site.folder / "fleet").mkdir()
        self.fleet = Fleet(site.folder / "fleet", None, None)
        self.fleet.admin = site.admin_token
        self.enrolment = self.fleet.enrolment_token("image-2", "--tenant-id", "acme")
        self.service = site.services.http("acme/device")
        self.orders = 0

    def node_settings(self, address):
        return {"fleet": {"key_file": [str(self.fleet.folder / "old.key")], "token_ttl": "1m"}}

    def device(self, name):
        agent = Agent(
            self.site, name, "acme", lambda: [{"endpoint_id": "{device}", "addr": self.service}],
            enrol={"token_file": str(self.enrolment)}, state_dir=str(self.fleet.folder / name),
            control={"allow": ["listeners"], "allow_addrs": [self.service]},
        )
        agent.wait_connected()
        return agent

    def start(self):
        self.fleet.nodes = [next(iter(self.site.nodes.values()))]
        retired = self.device("retired")
        self.site.agents["device"] = self.device("device")
        self.name = self.site.agents["device"].endpoints().pop().partition("/")[2]
        self.wait_for(["online", "online"])
        retired.stop()
        self.wait_for(["offline", "online"])

    def wait_for(self, states):
        eventually(Check.LOSS, lambda: sorted((now := self.stored()).values()) != states and f"the devices are {now}")

    def probes(self):
        return [Probe("device", Visit(self.site, "acme/device", f"{self.name}.acme.test").served)]

    def actions(self):
        return [self.give_order]

    def give_order(self):
        self.orders += 1
        self.wait_for(["offline", "online"])
        listener = {"endpoint_id": "{device}-extra", "addr": self.service, "timeout": f"{100 + self.orders}s"}
        status, rows = self.fleet.apply([listener], "--device", self.name, "--trial", "60s")
        require(status == 0, Check.LOSS, f"the order failed: {rows}")

    def stored(self):
        return {name: row["status"] for name, row in self.fleet.listed().items() if name.rpartition("/")[2].startswith("pump-")}
