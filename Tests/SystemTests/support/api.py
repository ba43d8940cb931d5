"""Calls /api/v1 of a node, and runs the commands that use it."""

import json
from typing import Any

from peer.http1 import request
from programs import address_of
from support.domain import DEADLINE, succeeds
from support.tokens import bearer


class Api:
    """One caller at one admin port."""

    def __init__(self, address: Any, credential: str | None = None, host: str = "localhost") -> None:
        self.address, self.credential, self.host = address, credential, host
        self.url = f"http://{address[0]}:{address[1]}"

    def send(self, method: str, path: str, body: Any = None, headers: Any = ()) -> Any:
        """A path without a leading slash is below /api/v1/."""
        fields = [*(bearer(self.credential) if self.credential else []), *headers]
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        target = path if path.startswith("/") else f"/api/v1/{path}"
        return request(self.address, method, target, fields, body=data or b"", host=self.host, timeout=DEADLINE)

    def __call__(self, method: str, path: str, body: Any = None, headers: Any = (), status: int | None = None) -> Any:
        answer = self.send(method, path, body, headers)
        assert answer.status in ((status,) if status else (200, 201)), (method, path, body, answer.status, answer.body)
        return json.loads(answer.body)

    def token(self, tenant: str, **fields: Any) -> str:
        return str(self("POST", f"tenants/{tenant}/tokens", fields)["token"])

    def names(self, path: str) -> list[str]:
        return [item["name"] for item in self("GET", path)["items"]]


def admin_port(site: Any) -> Any:
    return address_of(site.ready["admin_addr"])


def new_key(control_socket: Any, name: str = "test", *flags: str) -> str:
    return str(succeeds("server", "admin-key", name, "--server.control-socket", control_socket, *flags).strip())


def admin_of(site: Any) -> Api:
    """A caller with a new admin key, at a server with a domain."""
    return Api(admin_port(site), new_key(site.control[1]))
