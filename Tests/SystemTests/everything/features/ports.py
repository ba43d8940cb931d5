"""TCP streams: a port of their own, `piko forward` and its protocol, and TLS that passes through."""

import functools

from peer.http1 import Connection
from programs import Program, address_of

from ..checks import PATIENCE, Check, require
from ..feature import Feature, Probe
from ..visits import STRANGER, NamedAddress, Visit, describe, echo_stream, paced, refused_stream
from .tenants import TENANTS
from support.ports import free_port


class Ports(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.fixed, self.sni = free_port(), free_port()
        self.own = {
            tenant: [
                {"endpoint_id": "db", "protocol": "tcp", "addr": site.services.tcp(f"{tenant}/db")},
                {"endpoint_id": "vault", "protocol": "tls", "addr": site.services.tcp(f"{tenant}/vault", f"vault.{tenant}.test")},
            ]
            for tenant in TENANTS
        }
        for database, vault in self.own.values():
            database["zero_copy"] = vault["zero_copy"] = True

    def node_settings(self, address):
        fixed = {"bind_addr": f"{address}:{self.fixed}", "endpoint_id": "acme/db", "access": {"deny": [STRANGER]}}
        by_name = {"bind_addr": f"{address}:{self.sni}", "route": "sni", "tenants": "all"}
        return {"proxy": {"ports": [fixed, by_name], "tls": {"passthrough": True}}}

    def listeners(self):
        return self.own

    def probes(self):
        return [
            Probe("TCP port", self.fixed_port, is_lasting=True),
            Probe("TCP port's access list", lambda address: refused_stream((address, self.fixed), STRANGER)),
            Probe("forwarded stream", self.forwarded),
            Probe("piko forward", self.through_forward, is_lasting=True),
            Probe("SNI port", functools.partial(self.passed_through, "acme", self.sni, lambda: [1])),
            Probe("pass-through", functools.partial(self.passed_through, "beta", self.site.ports.proxy, paced), is_lasting=True),
        ]

    def fixed_port(self, address):
        with Connection((address, self.fixed), PATIENCE) as connection:
            echo_stream(connection, "acme/db", paced())

    def forwarded(self, address):
        headers = [("x-piko-tenant-id", "beta"), ("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]
        visit = Visit(self.site, "beta/db", "forward.piko.test", "/_piko/v1/tcp/db", headers)
        with visit.connect(address) as connection:
            answer = visit.send(connection, visit.owner)
            require(answer.status == 101, Check.LOSS, describe(answer))
            echo_stream(connection, visit.owner)

    def through_forward(self, address):
        site = self.site
        flags = {"url": f"https://{address}:{site.ports.proxy}", "tenant-id": "acme", "tls.root-cas": site.authority.file,
                 "tls.server-name": "forward.piko.test"}
        words = ["forward", "tcp", "127.0.0.1:0", "db", *(f"--connect.{name}={value}" for name, value in flags.items())]
        forward = Program([site.build / "piko", *words], name="forward")
        try:
            with Connection(address_of(forward.wait_log("listening", PATIENCE)["addr"]), PATIENCE) as connection:
                echo_stream(connection, "acme/db", paced())
        finally:
            status = forward.stop(timeout=2 * PATIENCE)
        require(status == 0, Check.CRASH, forward.tail())

    def passed_through(self, tenant, port, turns, address):
        name = f"vault.{tenant}.test"
        with Connection(NamedAddress((address, port), self.site.context, name), PATIENCE) as connection:
            names = connection.socket.getpeercert()["subjectAltName"]
            require(names == (("DNS", name),), Check.LOSS, f"the node ended TLS itself, as {names}")
            echo_stream(connection, f"{tenant}/vault", turns())
