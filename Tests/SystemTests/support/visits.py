"""The history of access: reading it, filling its store, and visitors by the thousand."""

import base64
import hmac
import json
import re
import shutil
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from peer.http1 import Connection, request, wait_until
from support.api import admin_port
from support.domain import DEADLINE, certificate, piko
from support.events import call
from support.tenants import import_tenants
from support.tokens import SECRET, token
from support.users import Member

STORE_BYTES = 56 << 20
FILE_BYTES = STORE_BYTES // 256
CONNECTIONS = 8
PIPELINED = 50


def visits(node: Any, subject: str = "", **query: str) -> list[dict[str, Any]]:
    """The oldest first."""
    return list(call(node, "GET", "visits?" + urlencode({"subject": subject, "limit": 1_000, **query}))["items"][::-1])


def wait_visit(node: Any, visitor: str, event: str = "connected", timeout: float = DEADLINE) -> Any:
    def find() -> list[dict[str, Any]]:
        return [one for one in visits(node, visitor) if one["event"] == event]

    return wait_until(find, timeout, lambda: (visitor, event, visits(node)), 0.2)[-1]


def rfc3339(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def open_stream(node: Any, credential: str, endpoint: str, source: str = "127.0.0.1") -> ssl.SSLSocket | None:
    """A raw connection to TENANT/NAME from that address, or None if the node refuses it."""
    tenant, name = endpoint.split("/")
    context = ssl.create_default_context(cafile=certificate() / "cert")
    context.check_hostname = False
    plain = socket.create_connection(("127.0.0.1", node.port), DEADLINE, (source, 0))
    client = context.wrap_socket(plain, server_hostname="forward.localhost")
    fields = ["Host: forward.localhost", "Connection: Upgrade", "Upgrade: piko-raw/1", f"x-piko-tenant-id: {tenant}"]
    fields += [f"Authorization: Bearer {credential.rsplit('~', maxsplit=1)[-1]}"]
    client.sendall("\r\n".join([f"GET /_piko/v1/tcp/{name} HTTP/1.1", *fields, "", ""]).encode())
    if client.recv(4_096).startswith(b"HTTP/1.1 101"):
        return client
    client.close()
    return None


def serve_streams(gateway: Any, node: Any, tenant: str, *names: str) -> list[Any]:
    """Adds a private tenant with these TCP endpoints, and returns their agents."""
    call(node, "PUT", f"tenants/{tenant}", {})
    made = call(node, "POST", f"tenants/{tenant}/tokens", {"sub": "site"})["token"]
    return [node.agent(gateway.program, made, "tcp", name, gateway.service.port, "--connect.tenant-id", tenant) for name in names]


def join(gateway: Any) -> Any:
    """Adds a node, although the first one may be gone."""
    name = f"new{len(list(gateway.folder.glob('new*')))}"
    flags = gateway.nodes[0].flags
    kept = flags[flags.index("--cluster.gossip.secret-keys") :][:6]
    (gateway.folder / name / "state").mkdir(0o700, parents=True)
    shutil.copy(gateway.nodes[0].state / "records.key", gateway.folder / name / "state")
    peer = gateway.nodes[0].ready["gossip_addr"]
    gateway.nodes.append(Member(gateway.folder / name, *kept, "--cluster.join", peer, "--cluster.node-id", name))
    wait_until(lambda: piko("events", *gateway.nodes[-1].control).returncode == 0, DEADLINE, every=0.2)
    return gateway.nodes[-1]


def measured(node: Any, name: str) -> float:
    text = request(admin_port(node), target="/metrics", host="localhost", timeout=DEADLINE).body.decode()
    return float(re.findall(rf"^{name} (\S+)$", text, re.MULTILINE)[0])


def sealed(text: str) -> bytes:
    """A line as the stores of events and visits write it."""
    checksum = 0xCBF29CE484222325
    for byte in text.encode():
        checksum = (checksum ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return f"{text}\t{checksum:x}\n".encode()


def fill_store(state: Path, party: Callable[[int], tuple[str, str]], size: int = STORE_BYTES) -> int:
    """Writes visits of the last four weeks, and returns their number. `party` gives each one's visitor and tenant's endpoint."""
    state.mkdir(0o700, parents=True, exist_ok=True)
    (state / "visits").mkdir(0o700)
    start = int(time.time() - 28 * 86_400) * 1_000
    count = written = 0
    for file in range(1, size // FILE_BYTES + 1):
        with (state / "visits" / f"log1-{file}").open("wb") as output:
            while written < file * FILE_BYTES - 2_000:
                visitor, endpoint = party(count)
                head = f"{endpoint.partition('/')[0]}/ {visitor}\t{endpoint}"
                for later, facts in enumerate([{"event": "connected"}, {"event": "disconnected", "seconds": 5}]):
                    rest = json.dumps({**facts, "address": "203.0.113.30", "node": "0a1b2c3d"}, separators=(",", ":"))
                    written += output.write(sealed(f"{start + count * 10_000 + later * 5_000:012x}{2 * count + later:012x}\t{head}\t{rest}"))
                count += 1
    return count


def serve_tenants(node: Any, program: Any, port: int, tenants: Iterable[str]) -> None:
    """Adds tenants that sign their own tokens, with SECRET. Each has the endpoint web, which leads to the demo service at that port."""
    key = {"hmac_secret_key": SECRET}
    for tenant in tenants:
        import_tenants(node, {tenant: {"auth": key, "proxy_auth": key}})
        node.agent(program, token(seconds=3_600), "http", "web", port, "--connect.tenant-id", tenant)


def encoded(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


def requests_of(tenant: str, numbers: range, claim: str) -> Iterator[bytes]:
    """A JWT library would take longer than the server."""
    header = encoded(b'{"alg":"HS256"}')
    expiry = int(time.time()) + 3_600
    start = f"GET /bytes/1 HTTP/1.1\r\nHost: web.localhost\r\nx-piko-tenant-id: {tenant}\r\nx-piko-authorization: Bearer ".encode()
    for number in numbers:
        signed = header + b"." + encoded(f'{{"{claim}":"holder-{number:06}@example.com","exp":{expiry}}}'.encode())
        yield start + signed + b"." + encoded(hmac.digest(SECRET.encode(), signed, "sha256")) + b"\r\n\r\n"


def invent_holders(node: Any, tenant: str, count: int, claim: str = "sub") -> None:
    """Each of them visits the tenant's endpoint web once."""

    def visit(first: int) -> None:
        requests = list(requests_of(tenant, range(first, count, CONNECTIONS), claim))
        with Connection(node.address, DEADLINE) as client:
            for start in range(0, len(requests), PIPELINED):
                batch = requests[start : start + PIPELINED]
                client.send(b"".join(batch))
                for _ in batch:
                    head = client.read_until(b"\r\n\r\n")
                    assert head.startswith(b"HTTP/1.1 200"), head
                    client.read_exactly(1)

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(visit, range(CONNECTIONS)))
