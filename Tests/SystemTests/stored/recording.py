"""A site that a release fills with its own commands, and the facts that it must keep."""

import base64
import datetime
import functools
import json
import secrets
import stat
import time

import jwt
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from peer.http1 import wait_until
from stored import wire
from stored.site import DEADLINE, LOOPBACK, Site
from support.acme_ca import key_pem, pem

OFFICE = "127.0.0.2"
OFFICE_ONLY = {"allow": [f"{OFFICE}/32"]}


class Recording(Site):
    """Facts say what the operator meant. They are not copied from the server's listings, except for times, IDs and byte counts."""

    def __init__(self, folder, ports, peers):
        super().__init__(folder, ports, None, peers)
        self.version = (0, 0, 0)
        self.facts = {"commits": [], "first_port": ports.first, "servers": ["server"], "agents": [], "visits": []}
        self.tunnels = wire.Tunnels(self)
        self.serve()

    @functools.cached_property
    def tap(self):
        return wire.Tap(self)

    def use(self, release):
        """Later commands and servers are that release's."""
        self.build, self.version = release.build, release.version
        self.facts["commits"].append(release.commit)

    def since(self, minor):
        return self.version >= (0, minor, 0)

    def note(self, kind, name, value):
        self.facts.setdefault(kind, {})[name] = value

    def append(self, kind, value):
        self.facts.setdefault(kind, []).append(value)

    def agent(self, what, token, endpoint, status=101, **more):
        fact = {"what": what, "token": token, "endpoint": endpoint, **more, "status": status}
        self.append("agents", fact)
        return fact

    def visit(self, what, host, answer, token=None, **more):
        if token:
            more["headers"] = {"x-piko-authorization": f"Bearer {token}"}
        fact = {"what": what, "host": host, **more, "answer": answer}
        self.append("visits", fact)
        return fact

    def row(self, listing, **fields):
        """Some row of that listing of the API must have these fields."""
        self.append("rows", {"listing": listing, "fields": fields})

    def office_only(self, what, host, answer, token=None):
        self.visit(f"the office at {what}", host, answer, token, source=OFFICE)
        self.visit(f"a stranger at {what}", host, 403, token)

    def connect(self, fact, address=None):
        tunnels = self.tunnels
        wait_until(lambda: tunnels.open(fact, address) == 101, DEADLINE / 3, lambda: f"{tunnels.last_refusal} for {fact}", every=0.2)

    def stop_servers(self):
        self.tunnels.close()
        super().stop_servers()

    def write(self, path, content):
        """A dictionary or a list becomes YAML."""
        file = self.folder / path
        file.parent.mkdir(0o700, parents=True, exist_ok=True)
        file.write_text(content if isinstance(content, str) else yaml.safe_dump(content, width=1_000, sort_keys=False))
        file.chmod(0o600)

    def new_key(self, name):
        self.write(f"server/{name}.key", base64.b64encode(secrets.token_bytes(32)).decode() + "\n")
        return f"{name}.key"

    def sign(self, key_file, **claims):
        if self.has_token_command:
            return self.run("token", "create", "--key-file", key_file, *(f"--{name}={value}" for name, value in claims.items()))
        key = (self.folder / "server" / key_file).read_text().strip()
        return jwt.encode({**claims, "exp": int(time.time()) + 86_400}, key)

    @property
    def has_token_command(self):
        """The first build of 0.1.0 lacks it, and also state folders and tenants' files."""
        return "token" in self.run("--help").split()

    def write_certificate(self):
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "localhost")])
        start = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(days=1)
        hosts = ["localhost", "*.localhost", *(f"*.{tenant}.localhost" for tenant in ("acme", "beta", "farm", "mill", "shop"))]
        builder = x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + datetime.timedelta(days=365))
        builder = builder.add_extension(x509.SubjectAlternativeName(map(x509.DNSName, hosts)), False)
        certificate = pem(builder.sign(key, hashes.SHA256())).decode()
        self.write("server/tls.crt", certificate)
        self.write("ca.crt", certificate)
        self.write("server/tls.key", key_pem(key).decode())

    def settings(self):
        """What every recorded server has."""
        self.write_certificate()
        return {
            "proxy": {"bind_addr": f"{LOOPBACK}:{self.ports.proxy}", "tls": {"cert": "tls.crt", "key": "tls.key"}},
            "upstream": {},
            "admin": {"bind_addr": f"{LOOPBACK}:{self.ports.admin}"},
            "cluster": {"gossip": {"bind_addr": f"{LOOPBACK}:{self.ports.gossip}"}},
            "server": {"workers": 2, "io_backend": "epoll"},
            "grace_period": "1s",
        }

    def gateway_settings(self):
        self.has_domain = False
        settings = self.settings()
        settings["upstream"] = {"bind_addr": f"{LOOPBACK}:{self.ports.upstream}", "tls": dict(settings["proxy"]["tls"])}
        return settings

    def domain_settings(self):
        settings = self.settings()
        settings["server"] |= {"domain": "localhost", "state_dir": "state"}
        return settings

    def apply(self, settings):
        self.write("server/apply.yaml", settings)
        self.manage("server", "apply", "apply.yaml")
        (self.folder / "server/apply.yaml").unlink()

    def put_tenant(self, name, settings):
        self.write("server/put.yaml", settings)
        self.manage("tenants", "put", name, "put.yaml")
        (self.folder / "server/put.yaml").unlink()

    def invite(self, name, *flags):
        """Returns the tokens of the user's agents and clients."""
        if self.since(4):
            printed = self.manage("users", "invite", name, *flags)
        else:
            printed = self.run("server", "invite", name, *flags, "--server.state-dir", "state")
        return self.tokens_in(printed)

    @staticmethod
    def tokens_in(printed):
        return next(word for word in printed.split() if "~" in word).split("~")

    def back_up(self):
        self.manage("server", "backup", "../backup")

    def save_facts(self):
        """Git keeps no modes and no empty folders, so the facts list them."""
        paths = sorted(self.folder.rglob("*"))
        modes = {str(path.relative_to(self.folder)): stat.filemode(path.lstat().st_mode) for path in paths}
        assert all(mode[0] in "d-" for mode in modes.values()), modes
        facts = {"time": int(time.time()), "has_domain": self.has_domain, **self.facts, "files": modes}
        (self.folder / "facts.json").write_text(json.dumps(facts, indent=1) + "\n")
