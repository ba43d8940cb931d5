"""Automatic certificates from the test CA. Wildcards cover the tenants' domains, and every node must answer every challenge."""

import ssl

from peer.http1 import Connection

from ..checks import PATIENCE, Check, eventually, require
from ..feature import Feature
from .routes import OWN, SHARED
from support.ports import free_port


def serial(site, address, name):
    """Of the certificate that a client gets and trusts, or None."""
    try:
        with Connection(site.proxy(address, name), PATIENCE) as connection:
            return connection.socket.getpeercert()["serialNumber"]
    except ssl.SSLError:
        return None


def wait_for_certificates(site, names):
    for address in site.nodes:
        for name in names:
            eventually(Check.LOSS, lambda: not serial(site, address, name) and f"{address} has no certificate for {name}")


class Certificates(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.http, self.dns = free_port(), free_port()
        site.children.append("piko acme-dns")
        ports = {"http-01": self.http, "tls-alpn-01": site.ports.proxy, "dns-01": self.dns}
        site.authority.targets = {kind: [(address, port) for address in site.nodes] for kind, port in ports.items()}

    def node_settings(self, address):
        authority = self.site.authority
        acme = {"accept_terms": True, "directory": f"{authority.url}/directory"}
        return {
            "acme": {**acme, "dns": {"bind_addr": f"{address}:{self.dns}"}},
            "proxy": {
                "ports": [{"bind_addr": f"{address}:{self.http}", "route": "redirect"}],
                "tls": {"client": {"server_name": "node.piko.test", "root_cas": str(authority.file)}},
            },
        }

    def start(self):
        tenants = self.site.gathered(lambda feature: feature.tenant_settings())
        self.names = ["piko.test", SHARED, OWN, *(f"any.{domain}.test" for domain in ("piko", *tenants))]
        wait_for_certificates(self.site, self.names)

    def stored(self):
        return {name: {serial(self.site, address, name) for address in self.site.nodes} for name in self.names}

    def verify(self, after_faults):
        issued = [order["name"] for order in self.site.authority.orders if "certificate" in order]
        require(len(issued) == len(set(issued)), Check.STATE, f"a certificate was issued twice: {sorted(issued)}")
        require(len(self.site.authority.accounts) == 1, Check.STATE, "the nodes opened more than one account at the CA")
