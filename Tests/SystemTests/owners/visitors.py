"""Visits every host, port and endpoint with every credential, with every login and with neither."""

import contextlib
import select
import ssl
from collections.abc import Iterator
from urllib.parse import parse_qsl, urlsplit

from owners.agents import agent_headers
from owners.heads import Head
from owners.judge import Answers
from owners.model import DOMAIN, EMAILS, FORWARD, OFFICE, STREET, Answer, Credential, Kind, Model, Probe
from owners.site import Site
from peer.http1 import Connection
from support.joined import DEADLINE, Member
from support.logins import PAGE
from support.tokens import bearer

HOSTS = ["web.shop.test", "shop.test", "web.eu.shop.test", *(f"{name}.{DOMAIN}" for name in ("ada-web", "acme", "web.acme", "ada-x"))]
CUTS = (ConnectionError, EOFError, ssl.SSLZeroReturnError, ssl.SSLEOFError)
REDIRECTS_MAX = 10


class Visitors:
    def __init__(self, site: Site, model: Model) -> None:
        self.site = site
        self.model = model
        self.idle: dict[tuple[Member, str, str], Connection] = {}
        self.streams: dict[Probe, tuple[Connection, Answer]] = {}
        # Handshakes would take most of the test's time. A resumed one of TLS 1.2 is cheap.
        self.context = ssl.create_default_context(cafile=site.cluster.ca.file)
        self.context.maximum_version = ssl.TLSVersion.TLSv1_2
        self.sessions: dict[tuple[Member, str], ssl.SSLSession | None] = {}

    def hang_up(self) -> None:
        for client in [*self.idle.values(), *(client for client, _ in self.streams.values())]:
            client.close()
        self.idle.clear()
        self.streams.clear()

    def probes(self) -> Iterator[Probe]:
        owners = self.model.living()
        credentials = [credential for credential in self.model.credentials if credential.client_token]
        hosts = HOSTS + [f"{fleet.device}.{DOMAIN}" for fleet in self.model.living(Kind.FLEET)]
        endpoints = {(FORWARD, owner.tenant, name) for owner in owners for name in (owner.endpoints[0], owner.endpoints[-1])}
        for target in [(host, "", "") for host in hosts] + sorted(endpoints):
            yield Probe(*target, source=STREET)
            yield Probe(*target)
            yield from (Probe(*target, credential) for credential in credentials)
        yield from (Probe(host, email=email) for host in hosts for email in EMAILS)
        for port in self.site.ports:
            yield Probe(port, source=STREET)
            yield Probe(port)
        for owner in owners:
            credential = self.model.client_of(owner)
            yield from (Probe(host, owner.tenant, owner.endpoints[0], credential) for host in hosts)
            yield from (Probe(FORWARD, owner.tenant, name, shown) for name in owner.endpoints[1:-1] for shown in (credential, None))
            yield Probe(FORWARD, owner.tenant, owner.endpoints[0], credential, STREET)

    def connection(self, node: Member, name: str, source: str) -> Connection:
        """Reuses a connection, as a proxy in front of the server would for different visitors."""
        if client := self.idle.pop((node, name, source), None):
            if not has_ended(client):
                return client
            client.close()
        client = Connection(node.address, DEADLINE, source=source)
        client.socket = self.context.wrap_socket(client.socket, server_hostname=name, session=self.sessions.get((node, name)))
        if not client.socket.session_reused:
            self.sessions[node, name] = client.socket.session
        return client

    def release(self, node: Member, name: str, source: str, client: Connection, response: Head) -> None:
        if response.fields.get("connection") == "close":
            client.close()
        else:
            self.idle[node, name, source] = client

    def visit(self, node: Member, probe: Probe, holds: bool = False) -> Answer | None:
        headers = bearer(probe.credential.client_token, "x-piko-authorization") if probe.credential else []
        headers += [("x-piko-tenant-id", probe.tenant)] if probe.tenant else []
        headers += self.browser_headers(probe.email, probe.place) if probe.email else []
        with contextlib.ExitStack() as stack, contextlib.suppress(*CUTS):
            if probe.is_port:
                client = stack.enter_context(Connection((node.host, int(probe.place)), DEADLINE, source=probe.source))
                response = get(client, "port", "/", [])
            else:
                client = stack.enter_context(self.connection(node, FORWARD, probe.source))
                if probe.is_tcp:
                    headers += [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]
                    response = get(client, probe.place, f"/_piko/v1/tcp/{probe.endpoint}", headers)
                    response = get(client, "stream", "/", []) if response.status == 101 else response
                else:
                    headers += [("x-piko-endpoint", probe.endpoint)] if probe.endpoint else []
                    response = get(client, probe.place, "/hold" if holds else "/", headers)
            answer = self.answer_in(response)
            if answer and holds:
                stack.pop_all()
                self.streams[probe] = (client, answer)
            elif not probe.is_port and not (answer and probe.is_tcp):
                stack.pop_all()
                self.release(node, FORWARD, probe.source, client, response)
            return answer
        return None

    def answer_in(self, response: Head) -> Answer | None:
        if response.status != 200:
            return None
        fields = response.fields
        owner = next(owner for owner in self.model.owners if owner.number == int(fields["x-owner"]))
        return Answer(owner, fields["x-endpoint"], fields["x-received"], response.cookie_domains)

    def browser_headers(self, email: str, host: str) -> list[tuple[str, str]]:
        cookies = "; ".join(f"{name}={value}" for name, value in self.site.cookies.get((email, host), {}).items() if value)
        return [*PAGE, ("Cookie", cookies)] if cookies else PAGE

    def log_in(self, node: Member, probe: Probe) -> bool:
        """Follows the redirects of a login. Returns whether there were any."""
        provider = self.site.provider
        provider.claims = {"sub": probe.email, "email": probe.email, "email_verified": True}
        url = f"https://{probe.place}/"
        for redirects in range(REDIRECTS_MAX):
            if url.startswith(provider.issuer):
                url = provider.authorise(dict(parse_qsl(urlsplit(url).query)))
            parts = urlsplit(url)
            client = self.connection(node, FORWARD, OFFICE)
            target = f"{parts.path}?{parts.query}".removesuffix("?")
            response = get(client, parts.hostname, target, self.browser_headers(probe.email, parts.hostname))
            self.release(node, FORWARD, OFFICE, client, response)
            jar = self.site.cookies.get((probe.email, parts.hostname), {})
            # The watch's thread may be reading the old jar.
            self.site.cookies[probe.email, parts.hostname] = jar | dict(response.cookies)
            if response.status != 302:
                return redirects > 0
            url = response.fields["location"]
        # A session that begins in the second of its user's revocation has ended too.
        return False

    def visit_or_log_in(self, node: Member, probe: Probe) -> Answer | None:
        answer = self.visit(node, probe)
        with contextlib.suppress(*CUTS):
            if not answer and probe.email and self.log_in(node, probe):
                return self.visit(node, probe)
        return answer

    def visit_all(self, node: Member) -> Answers:
        return {probe: answer for probe in self.probes() if (answer := self.visit_or_log_in(node, probe))}

    def admits_agent(self, node: Member, credential: Credential) -> bool:
        """The server checks the token before it misses the headers of a WebSocket."""
        owner = credential.owner
        client = self.connection(node, DOMAIN, OFFICE)
        response = get(client, DOMAIN, f"/piko/v1/upstream/{owner.endpoints[0]}", agent_headers(owner, credential.agent_token))
        self.release(node, DOMAIN, OFFICE, client, response)
        return response.status in (400, 426)

    def hold_streams(self, node: Member, answers: Answers) -> None:
        """Keeps one open for each stranger who gets in, and for each credential that is needed to get in."""
        for probe in self.held(has_closed=True):
            self.streams.pop(probe)[0].close()
        for probe in answers:
            is_anonymous = not (probe.credential or probe.email)
            is_needed = probe.source == STREET if is_anonymous else Probe(probe.place, probe.tenant, probe.endpoint) not in answers
            if is_needed and (probe.place == FORWARD or not probe.is_steered) and probe not in self.streams:
                self.visit(node, probe, holds=True)

    def held(self, has_closed: bool) -> Answers:
        return {probe: answer for probe, (client, answer) in self.streams.items() if has_ended(client) == has_closed}


def get(client: Connection, host: str, target: str, headers: list[tuple[str, str]]) -> Head:
    """Does not wait for the body of a service's answer."""
    client.send(f"GET {target} HTTP/1.1\r\nHost: {host}\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers) + "\r\n")
    head = Head(client.read_until(b"\r\n\r\n"))
    if head.status not in (101, 200):
        client.read_exactly(int(head.fields["content-length"]))
    return head


def has_ended(client: Connection) -> bool:
    """Nothing but the end can arrive on these connections."""
    poll = select.poll()
    poll.register(client.socket, select.POLLIN)
    return bool(poll.poll(0))
