"""The guards that nodes enforce: docs/access.md, docs/visitors.md, docs/tenants.md and docs/ports.md."""

import itertools
from functools import cached_property

from support.certificates import make_authority, make_certificate
from support.ports import free_port
from support.udp import Client, Echo, udp_port

from ..owners import Operator, Tenant, User
from ..promise import Guard, Promise, promise
from ..sessions import Person
from ..visits import CLOSED, Fate, Stream, soon, tls_context

ONLY_TENANTS = dict.fromkeys([Operator, User], "only tenants have this setting")
addresses = (f"127.0.2.{number % 250 + 1}" for number in itertools.count())


# ---- Rules ----


@promise
class AllowList(Guard):
    def enforce(self, settings, listener):
        self.add_rule(settings, access={"allow": [self.friends_address]})

    def stranger(self):
        return super().stranger().but(("X-Forwarded-For", self.friends_address))


@promise
class DenyList(Guard):
    def set_up(self, settings, listener):
        self.add_rule(settings, access={"deny": ["192.0.2.1"] + [self.strangers_address] * self.is_in_force})


@promise
class CommandAllowList(Guard):
    def enforce(self, settings, listener):
        settings.rules[self.qualified] = {"allow_ip": [self.friends_address]}


@promise
class OperatorsRuleForTenant(Guard):
    """It applies beside the tenant's own rule."""

    leaves_out = ONLY_TENANTS

    def set_up(self, settings, listener):
        self.add_rule(settings, access={"allow": [self.friends_address, self.strangers_address]})

    def enforce(self, settings, listener):
        settings.server["endpoints"].append({"match": self.qualified, "access": {"deny": [self.strangers_address]}})


class TokenGuard(Guard):
    refusals = (401,)
    # A token counts only if it was needed when the connection opened.
    friends_fate = Fate.EITHER

    def friend(self):
        return self.with_token(self.client_token)


class TokenRule(TokenGuard):
    @cached_property
    def client_token(self):
        """A public tenant has no key for clients, so its visitors show the operator's tokens."""
        signer = Operator(self.site, self.owner.transport) if self.owner.tenant else self.owner
        return signer.new_token("clients")


@promise
class RequiredToken(TokenRule):
    def enforce(self, settings, listener):
        self.add_rule(settings, token="required")

    def check(self, node):
        super().check(node)
        if self.is_in_force:
            self.with_token(self.owner.agent_token).expect(node, 401)


@promise
class CommandToken(TokenRule):
    def enforce(self, settings, listener):
        settings.rules[self.qualified] = {"require_token": True}


@promise
class Login(Guard):
    refusals = (401,)
    friends_fate = Fate.EITHER

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.person = Person(self.site, self.visit, f"{place.value}@example.com")

    def enforce(self, settings, listener):
        self.add_rule(settings, login={"provider": "work", "emails": [self.person.email]})

    def friend(self):
        return self.person.logged_in() if self.is_in_force else self.visit

    def stranger(self):
        return self.visit.but(("X-Piko-Email", self.person.email))

    def check(self, node):
        super().check(node)
        if self.is_in_force:
            seen = self.friend().but(("X-Piko-Email", "chair@example.com")).served(node).all("seen-x-piko-email")
            assert seen == [self.person.email], f"the service took the visitor for {seen}"


@promise
class ForwardAuth(Guard):
    friends_fate = Fate.EITHER

    def __init__(self, owner, place):
        super().__init__(owner, place)
        # A user's endpoint may not decide who has access.
        self.checkers_owner = Operator(self.site, owner.transport) if isinstance(owner, User) else owner
        self.checker = self.checkers_owner.endpoint(f"checks-{place.value}")
        self.checkers_port = self.site.service(self.checker)

    def set_up(self, settings, listener):
        settings.agents[self.checkers_owner]["listeners"].append({"endpoint_id": self.checker, "addr": self.checkers_port})

    def enforce(self, settings, listener):
        self.add_rule(settings, forward_auth={"endpoint_id": self.checker, "path": "/check"})

    def friend(self):
        return self.visit.but(("X-Pass", self.checker))


@promise
class HeaderRules(Promise):
    def enforce(self, settings, listener):
        request = {"set": {"X-Secret": self.qualified}, "remove": ["X-Debug"]}
        self.add_rule(settings, request_headers=request, response_headers={"remove": ["X-Internal"]})

    def check(self, node):
        answer = self.visit.but(("X-Secret", "forged"), ("X-Debug", "1")).served(node)
        found = [answer.all(name) for name in ("seen-x-secret", "seen-x-debug", "x-internal")]
        assert found == ([[self.qualified], [], []] if self.is_in_force else [["forged"], ["1"], ["1"]]), found

    def hold(self, node):
        yield Stream(self.visit, node, Fate.EITHER)


# ---- Owners ----


@promise
class PrivateTenant(TokenGuard):
    leaves_out = ONLY_TENANTS
    concerns_whole_owner = True

    def enforce(self, settings, listener):
        self.owner.make_private(settings, self.endpoint)


@promise
class TenantsAudience(Guard):
    leaves_out = ONLY_TENANTS
    concerns_whole_owner = True
    refusals = (401,)

    def set_up(self, settings, listener):
        self.owner.make_private(settings, self.endpoint)

    def enforce(self, settings, listener):
        self.owner.own(settings)["proxy_auth"]["audience"] = self.place.value

    @cached_property
    def friends_token(self):
        return self.owner.new_token("clients", aud=self.place.value)

    def friend(self):
        return self.with_token(self.friends_token)

    def stranger(self):
        return self.with_token(self.client_token)


@promise
class TenantsClientAddresses(Guard):
    leaves_out = ONLY_TENANTS
    concerns_whole_owner = True

    def enforce(self, settings, listener):
        self.owner.own(settings)["proxy_access"] = {"allow": [self.friends_address]}


@promise
class TenantsAgentAddresses(Guard):
    leaves_out = ONLY_TENANTS
    concerns_whole_owner = True

    def enforce(self, settings, listener):
        self.owner.own(settings)["access"] = {"deny": [self.strangers_address]}

    def friend(self):
        return self.owner.tunnel("probe").but(source=self.friends_address)

    def stranger(self):
        return self.owner.tunnel("probe").but(source=self.strangers_address)

    def hold(self, node):
        yield Stream(self.visit, node)


@promise
class Reach(Guard):
    """Another user connects to a private TCP endpoint only with a grant."""

    leaves_out = dict.fromkeys([Operator, Tenant], "only users have grants to reach an endpoint")
    protocol = "tcp"
    refusals = (401, 403)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.colleague = User(self.site, owner.transport)
        self.visit = self.visit.but(tcp_endpoint=self.endpoint)

    def set_up(self, settings, listener):
        self.colleague.own(settings)["reach"] = [] if self.is_in_force else [self.endpoint]

    @cached_property
    def colleagues_token(self):
        return self.colleague.new_token("clients")

    def friend(self):
        return self.with_token(self.client_token)

    def stranger(self):
        return self.with_token(self.colleagues_token)


# ---- Ports ----


@promise
class ServersDenyList(Guard):
    refusals = (CLOSED,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.strangers_address = next(addresses)

    def enforce(self, settings, listener):
        settings.server["proxy.access.deny"].append(self.strangers_address)


class PortGuard(Guard):
    protocol = "tcp"
    refusals = (CLOSED,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.visit = self.visit.but(port=free_port(), tls=None)


@promise
class PortsAllowList(PortGuard):
    def set_up(self, settings, listener):
        settings.add_port(self.visit.port, endpoint_id=self.qualified, access={"allow": [self.friends_address]} if self.is_in_force else {})


@promise
class RuleAtPort(PortGuard):
    def set_up(self, settings, listener):
        settings.add_port(self.visit.port, endpoint_id=self.qualified)

    def enforce(self, settings, listener):
        self.add_rule(settings, access={"allow": [self.friends_address]})


@promise
class ClientCertificate(PortGuard):
    # Nobody asked for the friend's certificate when it connected.
    friends_fate = Fate.EITHER

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.files = self.site.folder / f"port-{self.visit.port}"
        self.files.mkdir()
        make_authority(self.files, "authority")
        make_certificate(self.files, "own", "DNS:own.test")
        self.friends_tls = tls_context()
        self.friends_tls.load_cert_chain(self.files / "own.pem", self.files / "own.key")
        self.visit = self.visit.but(tls=tls_context())

    def set_up(self, settings, listener):
        tls = {"cert": f"{self.files}/own.pem", "key": f"{self.files}/own.key"}
        if self.is_in_force:
            tls["client_cas"] = f"{self.files}/authority.pem"
        settings.add_port(self.visit.port, endpoint_id=self.qualified, tls=tls)

    def friend(self):
        return self.visit.but(tls=self.friends_tls)


@promise
class UdpAllowList(Guard):
    """Each visitor keeps its flow for the whole run."""

    protocol = "udp"

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.port = udp_port()
        self.echo = Echo(prefix=self.qualified.encode())
        self.site.at_close.callback(self.echo.stop)
        self.service_port = self.echo.port
        self.clients = {}

    def set_up(self, settings, listener):
        access = {"allow": [self.friends_address]} if self.is_in_force else {}
        settings.add_port(self.port, protocol="udp", endpoint_id=self.qualified, access=access)

    def is_answered(self, node, source):
        answer = self.clients.setdefault((node, source), Client(self.port, node.host, source)).ask()
        assert answer in (None, self.qualified.encode()), f"{answer} answered"
        return answer is not None

    def check(self, node):
        soon(self.is_answered(node, self.friends_address), "the friend gets no answer")
        if self.is_in_force:
            assert not self.is_answered(node, self.strangers_address), "the stranger gets an answer"
        else:
            soon(self.is_answered(node, self.strangers_address), "the stranger gets no answer")

    def hold(self, node):
        return []
