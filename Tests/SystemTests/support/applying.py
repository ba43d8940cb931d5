"""Runs `piko server apply` on files, and reads back what a cluster has."""

import contextlib
import json
import socket
import socketserver
import threading

from support.api import Api, new_key
from support.domain import piko

EVERYTHING = ["--prune", "routes,ports,rules,tenants,users"]


class Operator:
    """Works at one node of a JoinedCluster."""

    def __init__(self, node):
        self.node = node
        self.folder = node.cluster.folder
        self.api = Api(node.admin, new_key(node.control[1]))
        self.deploy_key = new_key(node.control[1], "pipeline", "--deploy")

    def attempt(self, state, *flags, key=None, control=None):
        """`state` is a path, a text or a value. With a key, it goes to the admin port."""
        path = state
        if isinstance(state, str | dict):
            path = self.folder / "git.yaml"
            path.write_text(state if isinstance(state, str) else json.dumps(state))
        target = ["--server.url", self.api.url] if key else control or self.node.control
        return piko("server", "apply", path, *flags, *target, environment={"PIKO_ADMIN_KEY": key or ""})

    def apply(self, state, *flags, **options):
        done = self.attempt(state, "--json", *flags, **options)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def refusal(self, state, *flags, **options):
        """Also checks that nothing changes."""
        before = self.state()
        done = self.attempt(state, *flags, **options)
        assert done.returncode == 1 and self.state() == before, done
        return done.stderr

    def export(self):
        done = self.node.run("export")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def state(self):
        tenants = self.api("GET", "tenants?limit=1000&settings=true")["items"]
        users = self.api("GET", "users?limit=1000")["items"]
        return self.api("GET", "settings") | {
            "tenants": {one["name"]: one["settings"] | {"suspended": one["suspended"]} for one in tenants},
            "users": {one["name"]: {key: one[key] for key in ("hosts", "reach", "email", "note", "suspended")} for one in users},
        }


@contextlib.contextmanager
def watched(operator, before_change):
    """Yields the flags for a socket in front of the node's. It cuts the connection if `before_change` returns False."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            line = self.rfile.readline()
            request = json.loads(line)
            is_write = request.get("method", "GET") != "GET" and not request["target"].endswith("dry-run")
            if (is_write or request["command"] == "apply") and before_change() is False:
                return
            with socket.socket(socket.AF_UNIX) as server:
                server.connect(str(operator.node.control[1]))
                server.sendall(line)
                with server.makefile("rb") as answers:
                    self.wfile.write(answers.readline())

    path = operator.folder / "watched"
    with socketserver.UnixStreamServer(str(path), Handler) as front:
        threading.Thread(target=front.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield ["--server.control-socket", path]
        finally:
            front.shutdown()
            path.unlink()
