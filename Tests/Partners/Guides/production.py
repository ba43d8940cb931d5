"""Follows docs/guides/production.md on three nodes. Only the first apply runs at a node."""

import contextlib
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cryptography.hazmat.primitives.asymmetric import ec
from guide import Guide
from machines import ROUTER, eventually
from promises import Visit

from support.tokens import jwk, token

PORTS = {"api": 3100, "api-next": 3101, "api-west": 3102, "site": 3103, "billing": 3104}
SERVICE = """
import http.server, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{sys.argv[1]} {self.headers.get('X-Customer', '')}".strip().encode())

server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Handler)
print("serving")
server.serve_forever()
"""


def serve_key_set(work, key):
    """Returns its URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps({"keys": [jwk(key, kid="one")]}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(work / "ca.crt", work / "ca.key")
    server = ThreadingHTTPServer((ROUTER, 0), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://{ROUTER}:{server.server_port}/jwks.json"


class Production:
    def __init__(self, reader):
        self.reader = reader
        self.expect = reader.expect
        self.guide = Guide("production")
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.agents = {}

    def answer(self, visit):
        with contextlib.closing(visit.send(self.reader.nodes[-1], self.reader.promises.trust)) as connection:
            answer = connection.getresponse()
            return answer.headers, answer.read().decode()

    def caller(self, audience="api"):
        issued = token(self.key, "ES256", seconds=7200, headers={"kid": "one"}, iss="https://auth.example.com/", aud=audience, sub="carol")
        return Visit("api.example.com").sending({"Authorization": f"Bearer {issued}"})

    def served_by(self):
        return {self.answer(self.caller())[1] for _ in range(60)}

    def describe(self):
        reader, guide = self.reader, self.guide
        hosts = [guide.prose(f"{label}example.com") for label in ("", "www.", "api.", "hooks.")]
        reader.dns.publish(reader.nodes, "\n".join(f"{host}. A {ROUTER}" for host in hosts))
        self.file = guide.block("issuers").replace("https://auth.example.com/jwks.json", serve_key_set(reader.work, self.key))
        reader.nodes[0].file(guide.prose("gateway.yaml")).write_text(self.file)
        reader.nodes[0].run(guide.block("--deploy"))
        self.expect("the site without an agent", Visit("example.com"), 503)
        assert "Back soon" in self.answer(Visit("example.com"))[1]

    def connect(self):
        machine = self.reader.laptop
        command = self.guide.block("piko-agent http")
        machine.file("service.py").write_text(SERVICE)
        for name, port in PORTS.items():
            file = name.partition("-")[0] + ".token"
            self.reader.nodes[0].send(file, machine)
            machine.start(f"python3 service.py {name} {port}", ready="serving")
            self.agents[name] = machine.start(command.replace("api 3000", f"{name} {port}").replace("api.token", file))
        said = self.reader.nodes[0].run(self.guide.block("piko explain"))
        assert "billing" in said and "prod/api-west" in said, said

    def visit(self):
        del self.reader.promises.made["the site without an agent"]
        self.expect("the site", Visit("example.com"), 200)
        self.expect("the site's old address", Visit("www.example.com"), 301)
        self.expect("the webhook", Visit("hooks.example.com", "/webhook"), 200)
        self.expect("another path of the webhook's service", Visit("hooks.example.com", "/invoices"), 401)
        self.expect("a customer at the API", self.caller(), 200)
        self.expect("a stranger at the API", Visit("api.example.com"), 401)
        self.expect("another API's token", self.caller("other"), 401)
        headers, _ = self.answer(self.caller().sending({"Origin": "https://example.com"}))
        assert headers["Access-Control-Allow-Origin"] == "https://example.com"
        eventually("the canary serves", lambda: self.served_by() == {"api carol", "api-next carol"})

    def run_pipeline(self):
        runner = self.reader.laptop
        self.reader.nodes[0].send(self.guide.prose("pipeline.key"), runner)
        secret = self.guide.prose("PIKO_ADMIN_KEY") + "=$(cat pipeline.key)"
        review, merge = (f"{secret} {line}" for line in self.guide.block("--dry-run").splitlines())
        raised = self.file.replace("api-next: 10", "api-next: 50")
        runner.file("gateway.yaml").write_text(raised)
        runner.await_output(review, self.guide.block("Changes:"))
        assert runner.run(merge).count(": applied") == len(self.reader.nodes) == 3
        assert not json.loads(runner.run(f"{review} --json"))["changed"]

        mistakes = {"--yes": raised.partition("rules:")[0], "apply it at a node": raised.replace("jwks.json", "other.json")}
        for advice, text in mistakes.items():
            runner.file("gateway.yaml").write_text(text)
            done = runner.attempt(merge)
            assert done.returncode == 1 and advice in done.stderr, done
        self.reader.nodes[0].run(self.guide.prose("piko server admin-key --revoke pipeline"))
        assert "revoked" in runner.attempt(review).stderr

    def run_a_production_gateway(self):
        self.describe()
        self.connect()
        self.visit()
        self.run_pipeline()
        self.agents["api"].close()
        self.agents["api-next"].close()
        eventually("the standby serves", lambda: self.served_by() == {"api-west carol"})
        self.guide.assert_followed()
