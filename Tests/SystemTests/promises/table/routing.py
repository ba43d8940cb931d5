"""Where visitors and agents end up: docs/ports.md, docs/load-sharing.md and docs/reload.md."""

from support.ports import free_port

from ..owners import numbers
from ..promise import Place, Promise, promise
from ..transitions import agent_restart, agent_upgrade, restore
from ..visits import CLOSED, NotYet, Stream, soon


def nodes_with_tunnel(one):
    return {node.host for node in one.site.nodes if one.qualified in node.status("upstream/endpoints")}


@promise
class Route(Promise):
    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.routed = self.visit.but(host=f"{owner.name}.example", target=f"/{place.value}/page")

    def enforce(self, settings, listener):
        route = {"host": self.routed.host, "path": f"/{self.place.value}", "endpoint_id": self.endpoint, "strip_path": True}
        self.owner.routes(settings).append(route)

    def check(self, node):
        self.visit.served(node)
        if self.is_in_force:
            assert self.routed.served(node).get("seen-target") == "/page"
        else:
            self.routed.expect(node, 404)


class Claim(Promise):
    """The grant comes and goes with the claim. Another endpoint cannot take an active claim."""

    def check(self, node):
        if self.is_in_force:
            self.claimed.served(node)
            states = [row["state"] for row in node.status("routes") if row["name"] == self.offer.rpartition("=")[2]]
            soon(states == ["active"], f"the claim is {states}")
            # Another node may learn of the agent before its claim, and an owner may take over its own held claim.
            if node is self.site.home:
                self.owner.tunnel(self.owner.endpoint("rival"), self.offer).expect(node, 409)
        else:
            self.claimed.expect(node, *self.refusals)

    def hold(self, node):
        if self.is_in_force:
            yield Stream(self.claimed, node)


@promise
class ClaimedHost(Claim):
    refusals = (404,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.claimed = self.visit.but(host=f"{place.value}.{owner.name}.example")
        self.offer = f"host={self.claimed.host}"

    def enforce(self, settings, listener):
        self.owner.grant(settings, "hosts", self.claimed.host)
        listener["hosts"] = [self.claimed.host]

    def check(self, node):
        if self.is_in_force:
            super().check(node)
        else:
            # The operator's claim is held, and still leads to its endpoint.
            self.site.api("DELETE", f"claims/{self.claimed.host}", also=[404])
            soon(self.claimed.ask(node).status == 404, "the host still leads somewhere")


@promise
class ClaimedPort(Claim):
    protocol = "tcp"
    refusals = (CLOSED,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.claimed = self.visit.but(port=free_port(), tls=None)
        self.offer = f"kind=tcp,port={self.claimed.port}"

    def set_up(self, settings, listener):
        settings.add_port(self.claimed.port, route="agents")

    def enforce(self, settings, listener):
        self.owner.grant(settings, "ports", self.claimed.port)
        listener["port"] = self.claimed.port


@promise
class HeldClaim(Promise):
    """A host stays reserved after its agent has left, although another owner may claim such hosts too."""

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.rival = type(owner)(self.site, owner.transport)
        self.domain = f"{place.value}.{owner.name}.example"

    def set_up(self, settings, listener):
        for owner in self.owner, self.rival:
            owner.grant(settings, "hosts", f"*.{self.domain}")

    def impose(self):
        self.offer = f"host=shop{next(numbers)}.{self.domain}"
        self.owner.tunnel(self.owner.endpoint(f"shop-{self.place.value}"), self.offer).served(self.site.home)

    def lift(self):
        answer = self.site.api("DELETE", f"claims/{self.offer.removeprefix('host=')}", also=[409])
        soon("error" not in answer, answer)

    def check(self, node):
        # While it is lifted, the rival gets the host. So the next claim takes another one.
        name = self.offer.removeprefix("host=")
        if self.is_in_force:
            soon(name in str(node.status("routes")), "the node does not know the claim")
        self.rival.tunnel(self.rival.endpoint(f"shop-{self.place.value}"), self.offer).expect(node, 409 if self.is_in_force else 101)


@promise
class CookieAffinity(Promise):
    """Within one node."""

    leaves_out = {
        Place.SECOND: "the server has one such setting",
        agent_restart: "a client keeps its agent only while that runs",
        agent_upgrade: "a client keeps its agent only while that runs",
    }

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.replicas_port = self.site.service("replica")
        self.visit = self.visit.but(service=None)
        self.cookies = {}  # by service

    def set_up(self, settings, listener):
        settings.agents[self.owner]["listeners"].append({**listener, "addr": self.replicas_port})

    def enforce(self, settings, listener):
        settings.server["proxy.affinity"] = "cookie"

    def lift(self):
        self.cookies.clear()

    def check(self, node):
        if node is not self.site.home:
            return
        answers = {answer.get("service"): answer for answer in (self.visit.served(node) for _ in range(4))}
        soon(len(answers) == 2, "new visitors reach only one replica")
        for service, answer in answers.items():
            assert answer.has("set-cookie") == self.is_in_force
            if self.is_in_force:
                cookie = self.cookies.setdefault(service, answer.get("set-cookie").partition(";")[0])
                reached = {self.visit.but(("Cookie", cookie)).served(node).get("service") for _ in range(3)}
                # After a restart, one worker can hear of the second replica later than another.
                soon(reached == {service}, f"the cookie of {service} leads to {reached}")

    def hold(self, node):
        """New visitors would avoid a replica that carries streams."""
        return []


@promise
class HealthCheck(Promise):
    """The service answers visitors, but fails its health check."""

    def set_up(self, settings, listener):
        listener["health"] = {"path": "/refuse" if self.is_in_force else "/", "fall": 1, "timeout": "1m", "interval": "2m"}

    def check(self, node):
        answer = self.visit.expect(node, 503 if self.is_in_force else 200)
        soon(not self.is_in_force or b"no healthy upstream" in answer.body, answer.body)

    def hold(self, node):
        if not self.is_in_force:
            yield Stream(self.visit, node)


@promise
class Redundancy(Promise):
    concerns_whole_owner = True

    def set_up(self, settings, listener):
        urls = [self.site.url(node) for node in (self.site.home, self.site.spare)]
        settings.agents[self.owner]["connect"] = {"urls": urls, "redundancy": 2 if self.is_in_force else 1}

    def check(self, node):
        self.visit.served(node)
        holders = nodes_with_tunnel(self)
        soon(len(holders) == (2 if self.is_in_force else 1), f"the agent has tunnels at {holders}")


@promise
class Drain(Promise):
    """A drained node is not ready and still serves visitors. An agent that another node serves leaves it, and stays away."""

    leaves_out = {Place.SECOND: "the run has one node to drain", restore: "the drained machine is lost"}

    def set_up(self, settings, listener):
        urls = [self.site.url(node) for node in (self.site.home, self.site.spare, self.site.edge)]
        settings.agents[self.owner]["connect"] = {"urls": urls, "redundancy": 2}

    def impose(self):
        self.site.command(self.site.edge, "drain")

    def lift(self):
        self.site.command(self.site.edge, "drain", "--off")

    def check(self, node):
        if node is not self.site.home:
            return
        edge = self.site.edge
        assert edge.ask_admin("/ready").status == (503 if self.is_in_force else 200)
        holders = nodes_with_tunnel(self)
        soon(len(holders) == 2, f"the agent has tunnels at {holders}")
        if self.is_in_force:
            soon(edge.host not in holders, "the agent stays at the drained node")
        elif edge.host not in holders and not self.held:
            self.owner.kill_agent()
            self.owner.start_agent()
            raise NotYet("the agent has not chosen the node that the next drain moves it from")
        assert ("close" in self.visit.served(edge).options()) == self.is_in_force
        if self.is_in_force:
            self.owner.tunnel(self.endpoint).expect(edge, 503)

    def hold(self, node):
        yield Stream(self.visit, node if node is self.site.home else self.site.edge)
