"""A node with thousands of tenants, users and tunnels. It needs the helpers of the system tests on the path."""

import asyncio
import contextlib
import json
import resource
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from peer import websocket, yamux  # type: ignore[import-not-found]
from peer.background import Background  # type: ignore[import-not-found]
from peer.records import file_of, record  # type: ignore[import-not-found]
from support.domain import succeeds  # type: ignore[import-not-found]
from support.ports import free_port  # type: ignore[import-not-found]
from support.users import Member  # type: ignore[import-not-found]

# How often a benchmark repeats each change.
ROUNDS = 3


def stored(kind: str, name: str, value: object) -> bytes:
    return bytes(record(name, json.dumps(value).encode(), kind=kind))


def tenant_secret(key: str, number: int) -> str:
    return f"the secret for {key} of the tenant t{number}"


def stored_tenants(scale: float) -> Iterator[bytes]:
    """Adding them through the API would take many minutes. This leaves room for those that the changes add."""
    for number in range(int(4_096 * scale) - ROUNDS):
        keys = {port: {"hmac_secret_key": tenant_secret(port, number)} for port in ("auth", "proxy_auth")}
        settings = {"domains": [f"t{number}.example.com"], "limits": {"max_tunnels": 20}, **keys}
        yield stored("tenant", f"1{number:015x}", {"name": f"t{number}", "created": 1, "note": "", "settings": settings})


def stored_owners(scale: float) -> Iterator[bytes]:
    yield from stored_tenants(scale)
    for number in range(int(10_000 * scale) - ROUNDS - 1):
        user = f"2{number:015x}"
        yield stored("user", user, {"name": f"u{number}", "time": 1})
        yield stored("user-fact", f"{user} invite u{number}-invite", {})
        yield stored("user-fact", f"{user} hosts u{number}.example.org", True)
    for number in range(int(30_000 * scale)):
        yield record(f"jti * old-{number}", is_ended=True, kind="revocation")


def start(folder: Path, scale: float, *flags: object, more: Iterable[bytes] = ()) -> Any:
    """`more`: records beside those of the owners."""
    (folder / "state").mkdir(0o700, parents=True, exist_ok=True)
    (folder / "state" / "records").touch(0o600)
    (folder / "state" / "records").write_bytes(file_of([*stored_owners(scale), *more]))
    return Member(folder, "--server.workers", 1, *flags)


def milliseconds_used(pid: int) -> float:
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e6


async def open_tunnels(port: int, token: str, numbers: range) -> list[Any]:
    """Each has another owner, which is the most work for a report."""

    async def open_tunnel(number: int) -> Any:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        await websocket.upgrade(reader, writer, f"/piko/v1/upstream/u{number}-web", "localhost", [("Authorization", f"Bearer {token}")])
        return yamux.Session(websocket.WebSocket(reader, writer, True, None, None), is_client=True).start()

    return await asyncio.gather(*map(open_tunnel, numbers))


@contextlib.contextmanager
def connected(node: Any, port: int, scale: float) -> Iterator[int]:
    """Yields the number of tunnels."""
    token = succeeds("token", "create", "--key-file", node.state / "agents.key").strip()
    numbers = range(max(20, int(10_000 * scale)))
    peers = Background()
    tunnels = [one for first in numbers[::50] for one in peers.call(open_tunnels(port, token, numbers[first : first + 50]))]
    print(f"{len(tunnels):,} connected endpoints")
    yield len(tunnels)
    peers.stop()


def start_for_plain_agents(folder: Path, scale: float, more: Iterable[bytes] = ()) -> tuple[Any, int]:
    """The node and its upstream port."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    port = free_port()
    config = folder.with_suffix(".yaml")
    config.write_text(json.dumps({"upstream": {"bind_addr": f"127.0.0.1:{port}", "tls": {}, "access_log": {"disable": True}}}))
    return start(folder, scale, "--config.path", config, more=more), port
