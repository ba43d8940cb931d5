"""What the guides have promised so far: who gets in, and who does not."""

import contextlib
import dataclasses
import http.client
import socket
import ssl
import time

from machines import DEADLINE, ROUTER

DOMAIN = "piko.example.com"
OFFICE = "203.0.113.100"
ACME_CLIENTS = "198.51.100.100"
ADMITTED = (101, 200)
WEBSOCKET = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "A" * 22 + "=="}


@dataclasses.dataclass
class Visit:
    host: str
    path: str = "/"
    headers: dict = dataclasses.field(default_factory=dict)
    source: str = ROUTER
    port: int = 443

    def coming_from(self, source):
        return dataclasses.replace(self, source=source)

    def sending(self, headers):
        return dataclasses.replace(self, headers=self.headers | headers)

    def holding(self, token, tenant=None):
        visit = self.sending({"x-piko-authorization": f"Bearer {token}"})
        return visit.sending({"x-piko-tenant-id": tenant}) if tenant else visit

    def send(self, node, trust):
        connection = http.client.HTTPConnection(self.host)
        connection.sock = socket.create_connection((node.address, self.port), 15, (self.source, 0))
        if self.port == 443:
            connection.sock = trust.wrap_socket(connection.sock, server_hostname=self.host)
        connection.request("GET", self.path, headers=self.headers)
        return connection

    def status(self, node, trust):
        """The answer's status, or the text of a network error."""
        try:
            with contextlib.closing(self.send(node, trust)) as connection:
                return connection.getresponse().status
        except (OSError, http.client.HTTPException) as error:
            return repr(error)


def page(endpoint):
    return Visit(f"{endpoint}.{DOMAIN}")


def stream(endpoint):
    """What piko connect sends."""
    return Visit(f"forward.{DOMAIN}", f"/_piko/v1/tcp/{endpoint}", WEBSOCKET)


def tunnel(endpoint):
    """What an agent sends."""
    return Visit(DOMAIN, f"/piko/v1/upstream/{endpoint}", WEBSOCKET)


class Promises:
    def __init__(self, root_certificate, nodes):
        self.trust = ssl.create_default_context(cafile=root_certificate)
        self.nodes = nodes
        self.made = {}

    def make(self, what, visit, status):
        """Waits until a change has taken effect. It replaces an earlier promise with the same words."""
        self.made[what] = (visit, status)
        self.probe(what, is_new=True)

    def replace_token(self, old, new):
        """A holder's new token must open the same doors as the old one, and no others."""
        for what, (visit, status) in self.made.items():
            if visit == visit.holding(old):
                self.made[what] = (visit.holding(new), status)

    def probe(self, what, is_new=False):
        """Agents may need time to return, but a visitor who was once refused must never get in."""
        visit, wanted = self.made[what]
        for node in self.nodes:
            end = time.monotonic() + DEADLINE
            while (status := visit.status(node, self.trust)) != wanted:
                report = f"{what}: {node.name} answers {status} instead of {wanted}"
                assert is_new or status not in ADMITTED, report
                assert time.monotonic() < end, report
                time.sleep(0.3)

    def probe_all(self):
        refusals = [what for what, (_, status) in self.made.items() if status not in ADMITTED]
        admissions = [what for what in self.made if what not in refusals]
        # The second round of refusals finds every agent connected.
        for what in refusals + admissions + refusals:
            self.probe(what)
        print(f"ok    {len(refusals)} refusals and {len(admissions)} admissions hold at: {', '.join(node.name for node in self.nodes)}")
