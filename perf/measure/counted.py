"""A node and an agent that run under callgrind."""

import base64
import hmac
import json
import os
import ssl
import subprocess
import time
from argparse import Namespace
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

from . import callgrind, loads, peer_tls
from .deployment import DOMAIN, Deployment, hosts, printed_words
from .processes import Program
from .production import Figures
from .systems import Bench, System

SECONDS = 2
# These open the data connections, whose handshakes must not count.
WARM_REQUESTS = 4_000
# What the visitors of a system send, if they have a name.
AUTHORIZATIONS: dict[System, str] = {}
STATE_FOLDERS: dict[System, Path] = {}
ISSUER = "https://id.example.com/"
ISSUER_KEY = b"the key of the benchmark's issuer, 0123456789"


class Counted(Deployment):
    def __init__(self, affinity: str = "off", is_named: bool = False, is_api: bool = False) -> None:
        super().__init__(Namespace(workers=1))
        self.affinity = affinity
        self.is_named = is_named
        self.is_api = is_api
        self.replicas = 1 if affinity == "off" else 2
        self.flags = ["--instr-atstart=no", "--trace-children=yes", "--trace-children-skip=*/piko", *callgrind.BY_ADDRESS]

    def launch(self, bench: Bench, command: str, *words: object) -> Program:
        counter = [*callgrind.prefix(bench.folder), *self.flags]
        own = [bench.binaries / "piko-supervisor"] if command == "server" else [bench.binaries / "piko-agent", command]
        program: Program = bench.start(f"piko-{command}", [*counter, *own, *words, "--io-backend", "epoll"])
        return program

    def start(self, bench: Bench) -> System:
        # Valgrind makes system calls that a worker may not.
        server, state, port = self.start_first_node(bench, "--server.seccomp=false", "--proxy.affinity", self.affinity)
        agent = self.start_agent(bench, "ada", state, f"https://127.0.0.1:{port}")
        system = System("piko-default", port, {"server": server, "agent": agent}, "https")
        if self.is_named:
            AUTHORIZATIONS[system] = demand_user(bench, state)
        if self.is_api:
            os.environ["PIKO_ORIGIN"] = "https://pr-7.preview.example.com"
            AUTHORIZATIONS[system] = f"Bearer {access_token()}"
        STATE_FOLDERS[system] = state
        return system


def demand_user(bench: Bench, state: Path) -> str:
    """Closes Ada's endpoints to anonymous visitors, and returns Bob's credential for them."""
    control = ["--server.control-socket", str(state.with_suffix(".sock"))]
    subprocess.run([bench.binaries / "piko", "rules", "add", "ada-*", "--require-token", *control], check=True, capture_output=True)
    words = printed_words(bench, "users", "invite", "bob", "--reach", "ada-*", *control)
    return "Bearer " + words[words.index("--token") + 1].partition("~")[2]


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def access_token() -> str:
    """As long as one with an RSA signature. A worker remembers it, so the algorithm does not count."""
    claims = {"iss": ISSUER, "aud": "api", "sub": "auth0|65a1f0c2", "exp": int(time.time()) + 86_400, "scope": "read " * 70}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return f"{signed}.{encoded(hmac.digest(ISSUER_KEY, signed.encode(), 'sha256'))}"


def add_routes(bench: Bench, system: System, is_split: bool) -> None:
    """Gives each of Ada's hosts a route. A split sends a tenth of its requests to the next endpoint."""
    names = [host.partition(".")[0] for host in hosts("ada")]
    splits = [{"split": {other: 10}} if is_split else {} for other in [*names[1:], names[0]]]
    routes = [{"host": f"{name}.{DOMAIN}", "endpoint_id": name, **split} for name, split in zip(names, splits, strict=True)]
    apply(bench, system, {"proxy.routes": routes})


def guard_api(bench: Bench, system: System) -> None:
    """Gives Ada's endpoints jwt, a visitor's rate and CORS."""
    keys = bench.folder / "issuer.json"
    keys.write_text(json.dumps({"keys": [{"kty": "oct", "k": encoded(ISSUER_KEY)}]}))
    jwt = {"issuer": "id", "audience": "api", "subjects": ["*"]}
    settings = {
        "proxy.issuers": [{"id": "id", "issuer": ISSUER, "jwks": {"endpoint": f"file://{keys}"}}],
        "rules": [{"match": "ada-*", "jwt": jwt, "max_visitor_rate": "1000000/m", "cors_origins": ["https://*.preview.example.com"]}],
    }
    apply(bench, system, settings)


def apply(bench: Bench, system: System, settings: object) -> None:
    control_socket = STATE_FOLDERS[system].with_suffix(".sock")
    command = [str(bench.binaries / "piko"), "server", "apply", "-", "--server.control-socket", str(control_socket)]
    subprocess.run(command, input=json.dumps(settings), text=True, check=True, capture_output=True)


def counted_pids(system: System) -> dict[str, int]:
    [worker] = [pid for pid in system.roles["server"].members if b"piko-worker" in Path(f"/proc/{pid}/cmdline").read_bytes()]
    return {"supervisor": system.roles["server"].pid, "worker": worker, "agent": system.roles["agent"].pid}


def read_counts(bench: Bench, system: System) -> Figures:
    return {role: callgrind.instructions(bench.folder, pid) for role, pid in counted_pids(system).items()}


def affinity_cookie(bench: Bench, system: System) -> str:
    """What a returning visitor sends; empty if the server sets no cookie."""
    context = ssl.create_default_context(cafile=peer_tls.make_certificate(bench.folder))
    with closing(HTTPSConnection("127.0.0.1", system.port, timeout=60, context=context)) as connection:
        connection.request("GET", "/bytes/4096", headers={"Host": hosts("ada")[0]})
        return connection.getresponse().getheader("Set-Cookie", "").partition(";")[0]


def visit(bench: Bench, system: System, kind: str, connections: int, cookie: str = "") -> list[object]:
    credential = [AUTHORIZATIONS[system]] if system in AUTHORIZATIONS else []
    return [bench.tools / "browsers", system.port, kind, connections, 1, SECONDS, 0, "ada-", DOMAIN, cookie, *credential]


def warm(bench: Bench, system: System) -> None:
    """Runs a larger load than those that count. Valgrind is much faster until it counts."""
    requests = 0
    while requests < WARM_REQUESTS:
        requests += loads.sampled(visit(bench, system, "pages", 12), system)[0]["total"]
    for pid in counted_pids(system).values():
        callgrind.command(pid, "instrumentation", "on")
