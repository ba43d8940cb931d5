"""An issuer of access tokens, which publishes its keys over HTTP."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from support.tokens import EC, jwk, token

NAME = "https://id.test/"
JWT = {"issuer": "company", "audience": "shop", "subjects": ["c-*"]}


class KeyHandler(BaseHTTPRequestHandler):
    server: "Issuer"

    def do_GET(self) -> None:
        body = json.dumps({"keys": [jwk(key, kid=name) for name, key in self.server.keys.items()]}).encode()
        self.send_response(503 if self.server.is_down else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Issuer(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), KeyHandler)
        self.keys = {"first": EC}
        self.is_down = False
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()

    def entry(self, **jwks: str) -> dict[str, Any]:
        """For `proxy.issuers`."""
        return {"id": "company", "issuer": NAME, "jwks": {"endpoint": f"http://127.0.0.1:{self.server_port}/keys", **jwks}}

    def issue(self, subject: str, **claims: Any) -> str:
        """Signs with its newest key."""
        name, key = list(self.keys.items())[-1]
        return str(token(key, "ES256", headers={"kid": name}, **{"iss": NAME, "aud": "shop", "sub": subject, "seconds": 3_600, **claims}))
