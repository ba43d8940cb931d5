"""Runs a node, an agent and forward with chosen values, and says what went wrong. It needs a network of its own, for its fixed ports."""

import contextlib
import functools
import hashlib
import hmac
import http.server
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import threading
from collections import Counter
from pathlib import Path

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from jwt.utils import base64url_encode

from extremes import keys
from extremes.keys import SECRET, TENANT, File
from peer.http1 import BadMessage, Connection, request, wait_until
from programs import BIN, SLOW, Program, address_of, certificate_folder, secure

# The connection preface, empty settings and GET / for web.piko.test.
HTTP2_REQUEST = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0" b"\0\0\x12\1\5\0\0\0\1\x82\x86\x84\1\x0dweb.piko.test"


@functools.cache
def private_key(kind):
    return rsa.generate_private_key(65537, 2048) if kind == "rsa" else ec.generate_private_key(ec.SECP256R1())


def public_key(kind):
    return private_key(kind).public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def key_set():
    return json.dumps({"keys": [jwt.algorithms.ECAlgorithm.to_jwk(private_key("ecdsa").public_key(), as_dict=True)]})


def sign(claims, secret=SECRET):
    """PyJWT would refuse some of the secrets and claims."""
    signed = b".".join(base64url_encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return (signed + b"." + base64url_encode(hmac.digest(secret.encode(), signed, hashlib.sha256))).decode()


def token(settings, port):
    """A token that the keys under `port` accept."""
    claims = {claim: settings[f"{port}.{key}"] for claim, key in (("aud", "audience"), ("iss", "issuer")) if f"{port}.{key}" in settings}
    claims["piko"] = {"endpoints": ["*"], "hosts": ["*"], "ports": ["any"]}
    if f"{port}.jwks.endpoint" in settings:
        return jwt.encode(claims, private_key("ecdsa"), "ES256")
    file = settings.get(f"{port}.hmac_secret_key_file")
    return sign(claims, (file.text or SECRET).removeprefix("\ufeff") if file else settings.get(f"{port}.hmac_secret_key", SECRET))


class Service(http.server.BaseHTTPRequestHandler):
    """Answers with the request's path, or with a key set."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        body = (key_set() if self.path == "/keys" else self.path).encode("latin-1")
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    do_POST = do_GET

    def parse_request(self):
        # The standard parser takes only 100 headers.
        self.command, self.path, self.request_version = (self.raw_requestline.decode("latin-1").split() + ["", "", ""])[:3]
        lines = iter(lambda: self.rfile.readline().strip().decode("latin-1").lower(), "")
        self.headers = dict(line.partition(":")[::2] for line in lines)
        self.close_connection = self.command not in ("GET", "POST")
        return not self.close_connection

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def service():
    server = http.server.ThreadingHTTPServer(address_of(keys.SERVICE), Service)
    server.handle_error = lambda *_: None
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    with server:
        try:
            yield
        finally:
            server.shutdown()


class Folder:
    """Holds configuration files, and the files that they name."""

    def __init__(self):
        self.path = Path(tempfile.mkdtemp(prefix="piko-"))
        self.path.chmod(0o755)

    def remove(self):
        shutil.rmtree(self.path)

    def contents(self, key):
        """What a file for the key must hold; None if the key names no file that exists before."""
        pair = "".join(Path(certificate_folder().name, name).read_text() for name in ("cert", "key"))
        table = [
            (r"(socket|addr|_dir|storage)$", None), (r"tls\.|_cas$", pair), (r"revoked", "[]"), (r"hook$", "#!/bin/sh\n"),
            (r"rsa_public", lambda: public_key("rsa")), (r"ecdsa_public", lambda: public_key("ecdsa")), (r"jwks", key_set),
            (r"token_file", sign({})), (r"proxy_url", "none"), (r"basic_auth", "a,=:hmac-sha256:名前:" + "f" * 64),
            (r"eab", "YWJj"), (r"", SECRET),
        ]
        text = next(text for pattern, text in table if re.search(pattern, key))
        return text() if callable(text) else text

    def resolve(self, key, value):
        if isinstance(value, list):
            return [self.resolve(key, item) for item in value]
        if not isinstance(value, File):
            return value
        path = self.path / value.name
        if text := value.text or self.contents(key):
            path.write_text(text)
            path.chmod(0o700)
        elif key.endswith("tenants_dir") or key == "server.state_dir":
            path.mkdir(exist_ok=True)
        return value.form.format(path)

    def write(self, program, settings):
        """Writes the program's file, and returns the flags that name it."""
        document = keys.nested({key: self.resolve(key, value) for key, value in settings.items()})
        if folder := document.get("upstream", {}).get("tenants_dir"):
            self.replace(Path(folder, "odd.yaml"), document["upstream"]["tenants"].pop(0))
        self.replace(self.path / f"{program}.yaml", document)
        return ["--config.path", self.path / f"{program}.yaml"]

    def replace(self, path, document):
        # JSON is YAML, except for the pairs of escapes with which it would write an emoji.
        text = json.dumps(document, ensure_ascii=False)
        path.with_suffix(".new").write_text(re.sub("[\u00a0\u202e\ufeff]", lambda found: f"\\u{ord(found[0]):04x}", text))
        path.with_suffix(".new").rename(path)


def plain_settings(family):
    """The program whose keys a family varies, and its configuration without them."""
    if family in ("agent", "forward"):
        url = f"http://127.0.0.1:{8001 if family == 'agent' else 8000}"
        return family, {**(keys.AGENT if family == "agent" else keys.FORWARD), "connect.url": url, "connect.token": token({}, "")}
    # The memory of io_uring counts against the workers' user, so tests that run side by side need one each.
    return "server", {**keys.SERVER, **(keys.TENANTS if family == "tenant" else {}), "server.user": f"{1_200_000 + os.getpid()}:65534"}


def settings_of(family, cases):
    return keys.combine(plain_settings(family)[1], {case.key: case.value for case in cases})


def logs_json(settings):
    return settings.get("log.format", "json") in ("auto", "json")


def refusal(family, cases):
    """Why `check` refuses the values; None if it accepts them."""
    program, folder = plain_settings(family)[0], Folder()
    try:
        done = subprocess.run([BIN / "piko", program, "check", *folder.write(program, settings_of(family, cases))], cwd=folder.path,
                              capture_output=True, text=True, errors="replace", timeout=30 * SLOW)
    finally:
        folder.remove()
    assert done.returncode >= 0, f"check ended with signal {-done.returncode} for {cases}: {done.stderr[:1000]}"
    return done.stderr[-400:] if done.returncode else None


def answer(address, headers=(), timeout=1, **options):
    """The status and body of a request; None if there is no answer."""
    try:
        found = request(address, "POST" if "body" in options else "GET", headers=headers, timeout=timeout, **options)
        return found.status, found.body
    except (OSError, EOFError, BadMessage):
        return None


class Trial:
    """Starts the programs with the values, sends requests, reloads without and with the values, upgrades and stops."""

    def __init__(self, family, cases):
        self.family, self.must_serve = family, not any(case.may_refuse for case in cases)
        self.varied, self.plain = plain_settings(family)
        self.chosen = settings_of(family, cases)
        self.server = self.chosen if self.varied == "server" else plain_settings("server")[1]
        self.tenant = self.server.get(f"{TENANT}id")
        self.programs = {}

    def __enter__(self):
        self.folder = Folder()
        return self

    def __exit__(self, *_):
        for program in self.programs.values():
            program.kill()
        self.folder.remove()

    def run(self):
        if self.start_node() and self.start_clients():
            self.serve()
            if self.varied != "forward" and logs_json(self.chosen):
                self.reload(self.plain)
                self.reload(self.chosen)
            if self.varied == "server":
                self.check_workers()
                self.upgrade()
            self.serve()
        self.stop()

    def start(self, name, settings, started):
        """Whether the program has logged that it runs."""
        words = ["server"] if name == "server" else ["forward" if name == "forward" else "agent", "start"]
        with contextlib.ExitStack() as stack:
            stack.callback(os.chdir, os.getcwd())
            os.chdir(self.folder.path)
            program = self.programs[name] = Program([BIN / "piko", *words, *self.folder.write(name, settings)], name=name,
                                                    environment={"XDG_STATE_HOME": str(self.folder.path)})
        if logs_json(settings):
            self.wait(lambda: program.logged(started) or program.process.poll() is not None, f"{name} starts")
        assert program.process.poll() is None or not self.must_serve, f"{name} does not start: {program.log[-600:]}"
        return program.process.poll() is None

    def start_node(self):
        if not self.start("server", self.server, "^server ready$"):
            return False
        self.node = self.programs["server"]
        ready = self.node.logged("^server ready$")[0]
        self.ports = {port: address_of(ready[f"{port}_addr"]) for port in ("proxy", "upstream", "admin")}
        for port in self.ports:
            if f"{port}.tls.cert" in self.server:
                self.ports[port] = secure(self.ports[port])
        return True

    def start_clients(self):
        agent = self.chosen if self.family == "agent" else plain_settings("agent")[1]
        if self.varied == "server":
            agent = {**agent, "connect.token": token(self.server, f"{TENANT}auth" if self.tenant else "upstream.auth")}
            if "upstream.tls.cert" in self.server:
                agent.update({"connect.url": "https://127.0.0.1:8001", "connect.tls.root_cas": File("authority")})
        if self.tenant:
            self.start("calm", {**plain_settings("agent")[1], "connect.tenant_id": "calm", "listeners.0.addr": f"http://{keys.SERVICE}/calm"}, "")
            agent["connect.tenant_id"] = self.tenant
        return self.start("agent", agent, "") and (self.family != "forward" or self.start("forward", self.chosen, "^listening$"))

    def wait(self, condition, what):
        def is_over():
            self.check_processes()
            return condition()
        wait_until(is_over, 15 * SLOW, what)

    def serve(self):
        headers = [("Authorization", "Bearer " + token(self.server, f"{TENANT}proxy_auth" if self.tenant else "proxy.auth"))]
        headers += [("x-piko-tenant-id", self.tenant)] if self.tenant else []
        address = ("127.0.0.1", 3000) if self.family == "forward" else self.ports["proxy"]
        answers = []

        def is_served():
            answers.append(answer(address, headers, host="web.piko.test", body=b"a" * 100, timeout=SLOW))
            return answers[-1] == (200, b"/")
        if self.must_serve:
            self.wait(is_served, lambda: f"a request is served; it gets {answers[-1]}")
        else:
            with contextlib.suppress(AssertionError):
                wait_until(lambda: self.programs["agent"].logged("^connect"), SLOW)
            is_served()
        answer(self.ports["proxy"], headers + [("Accept", "text/html")], host="shop.test", timeout=0.2)
        answer(("127.0.0.1", 8010), host="web.piko.test", timeout=0.2)
        for target in ("/metrics", "/status/upstream/tunnels", "/status/problems"):
            answer(self.ports["admin"], [("Authorization", "Bearer " + token(self.server, "admin.auth"))], target=target)
        for port, target in ((5000, "/metrics"), (4040, "/api/requests")):
            answer(("127.0.0.1", port), host=f"127.0.0.1:{port}", target=target)
        with contextlib.suppress(OSError), Connection(self.ports["proxy"], 0.2) as connection:
            connection.send(HTTP2_REQUEST)
            connection.read()
        # The operator's own limits and ports concern every tenant.
        if self.tenant and not any(key.startswith("upstream.tenant_defaults") for key in self.server):
            self.wait(lambda: answer(self.ports["proxy"], host="web.calm.test") == (200, b"/calm/"), "the other tenant is served")

    def signal(self, number, outcome):
        program = self.programs[self.varied]
        mark = program.mark()
        program.send_signal(number)
        self.wait(lambda: program.logged(outcome, after=mark) or program.process.poll() is not None, f"a log line {outcome}")
        assert program.process.poll() is None or not self.must_serve, f"{program.name} has ended: {program.log[-600:]}"
        return program.logged(outcome, after=mark)

    def reload(self, settings):
        """It may be refused: some keys need a restart."""
        self.folder.write(self.varied, settings)
        if self.programs[self.varied].process.poll() is None:
            self.signal(signal.SIGHUP, "^(not )?reloaded|^reload failed")

    def upgrade(self):
        lines = self.signal(signal.SIGUSR2, "^(not )?upgraded")
        assert lines and (lines[0]["msg"] == "upgraded" or not self.must_serve), f"the upgrade failed: {lines}"
        self.check_workers()

    def digests(self):
        """What the supervisor has sent to each worker, and what each has read."""
        return [Counter((line[worker], line["part"], line["digest"]) for line in self.node.logged(f"^settings {verb}$"))
                for verb, worker in (("sent", "to_worker"), ("read", "worker"))]

    def check_workers(self):
        def difference():
            sent, read = self.digests()
            return sent - read      # the worker of an upgrade's trial run reads more
        self.wait(lambda: not difference(), lambda: f"workers hold what the supervisor checked: {difference()}")

    def check_processes(self):
        for program in self.programs.values():
            status = program.process.poll() or 0
            assert status >= 0, f"{program.name} ended with signal {-status}: {program.log[-600:]}"
            lost = program.logged("^worker ended$", level="warn") + program.logged("worker cannot go on|can't read a tenant")
            assert not lost, f"a worker failed: {lost[0]} {re.findall('.*Fatal error.*', program.log)[:1]}"

    def stop(self):
        """Some values make the end take centuries, so only its beginning is watched."""
        for program in reversed(self.programs.values()):
            if program.logged():
                program.send_signal(signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                program.process.wait(0.3)
        self.check_processes()
