"""A cluster with a domain and TLS. Each row has its own owner, agent, endpoints, hosts and ports there."""

import json
import threading
from collections import namedtuple
from functools import cached_property
from urllib.parse import quote

from peer.background import Background
from peer.http1 import wait_until
from programs import BIN, Program
from promises.visits import tls_context
from support import logins, webhooks
from support.api import Api, new_key
from support.certificates import make_authority, make_certificate
from support.domain import piko
from support.issuers import Issuer
from support.joined import DEADLINE, DOMAIN, JoinedCluster
from support.ports import free_port
from support.tokens import token
from support.udp import udp_port

from . import needs
from .owners import DAY, Device, Operator, client_key
from .services import Services
from .table import CHECK, Guard
from .ways import WAYS, Column, open_websocket

WORKERS = 2
KEY_FILE = "proxy.auth.hmac_secret_key_file"
Password = namedtuple("Password", "text hashed")


class Row:
    """One guard at a site."""

    def __init__(self, site, guard):
        self.site = site
        self.guard = guard
        self.name = guard.name
        self.folder = site.folder / guard.name
        self.folder.mkdir()
        self.owner = guard.owner(self)
        self.protocols = ["http"] if guard.listener else ["http", "tcp", "tls", "udp"]
        # A server with logins refuses TLS on ports that agents claim.
        self.can_claim = self.owner.can_claim and "tls" not in guard.port
        self.ways = [way for way in WAYS if self.has(way)]
        self.services = site.peers.call(Services().start(self.name))
        self.sni_port = free_port()
        self.fixed_ports = {"http": free_port(), "tcp": free_port(), "udp": udp_port()}
        self.claimed_ports = {"tcp": free_port(), "udp": udp_port()}
        self.credentials = {}  # the agent's
        self.agent = None
        self.visits = []
        self.link_key = None
        self.sessions = {}
        self.connections = {}

    def close(self):
        for connection in self.connections.values():
            connection.close()
        if self.agent:
            self.agent.kill()
        self.site.peers.call(self.services.stop())

    def has(self, way):
        if way.kind == "claim" and not self.can_claim:
            return False
        if way.kind == "inference" and not (self.owner.tenant and self.site.server.settings.get("proxy.infer_tenant")):
            return False
        if way.host == "other" and not self.owner.tenant:
            return False
        if way.go is open_websocket and "verify_webhook" in self.guard.listener:
            return False
        return way.listener in self.protocols

    # ---- Names ----

    def endpoint(self, protocol):
        return f"{self.owner.stem}-{protocol}"

    def qualified(self, endpoint):
        return f"{self.owner.tenant}/{endpoint}" if self.owner.tenant else endpoint

    def host(self, kind, protocol):
        if kind == "other":
            return f"{self.endpoint('other')}.{self.owner.domain}"
        if kind == "header":
            return f"forward.{DOMAIN}"
        if kind in ("route", "claim", "stand-in"):
            return f"{protocol}.{self.name}.{kind}.test"
        return f"{self.endpoint(protocol)}.{DOMAIN if kind == 'inference' else self.owner.domain}"

    def port(self, way):
        if way.scheme == "https" or way.column is Column.PASSTHROUGH:
            return self.site.cluster.port
        if way.scheme == "tls":
            return self.sni_port
        return (self.claimed_ports if way.kind == "claim" else self.fixed_ports)[way.listener]

    # ---- Settings ----

    @property
    def grants(self):
        hosts = [self.host("claim", protocol) for protocol in ("http", "tls")]
        return {"hosts": hosts, "ports": list(map(str, self.claimed_ports.values()))}

    @property
    def pattern(self):
        return self.guard.pattern.format(name=self.name) or self.qualified(f"{self.name}-*")

    def routes(self):
        """No agent serves the endpoint for which the row's own stands in."""
        plain = [{"host": self.host("route", one), "endpoint_id": self.qualified(self.endpoint(one))} for one in ("http", "tls")]
        main, own = (self.qualified(self.endpoint(one)) for one in ("main", "http"))
        return [*plain, {"host": self.host("stand-in", "http"), "endpoint_id": main, "fallback": [own]}]

    def ports(self):
        def entry(number, kind, **keys):
            # Each of the two keys fits only one kind of port.
            own = {key: value for key, value in self.guard.port.items() if {"tls": "tcp", "tenants": "sni"}.get(key, kind) == kind}
            own |= {"tls": self.site.port_tls} if "tls" in own else {}
            return {"bind_addr": f"this-node:{number}", "protocol": "udp" if kind == "udp" else "tcp", **keys, **own}

        yield entry(self.sni_port, "sni", route="sni")
        for protocol, number in self.fixed_ports.items():
            yield entry(number, "udp" if protocol == "udp" else "tcp", endpoint_id=self.qualified(self.endpoint(protocol)))
        for protocol, number in self.claimed_ports.items() if self.can_claim else ():
            yield entry(number, protocol, route="agents")

    def listener(self, protocol):
        listener = {"endpoint_id": self.endpoint(protocol), "protocol": protocol, "addr": self.services.ports[protocol]}
        if self.can_claim and protocol in self.claimed_ports:
            listener["port"] = self.claimed_ports[protocol]
        elif self.can_claim:
            listener["hosts"] = [self.host("claim", protocol)]
        listener |= self.guard.listener
        if "verify_webhook" in listener:
            listener["webhook_secret_file"] = self.write("webhook.secret", webhooks.SECRET)
        if "basic_auth" in listener:
            listener["basic_auth"] = self.site.password.text
        if "basic_auth_file" in listener:
            listener["basic_auth_file"] = self.write("passwords", self.site.password.hashed)
        return listener

    def write(self, name, text):
        (self.folder / name).write_text(text)
        return str(self.folder / name)

    # ---- The agent ----

    def start_agent(self):
        settings = {"listeners": list(map(self.listener, self.protocols)), "io_backend": "epoll", **self.credentials}
        command = ["agent", "start", "--config.path", self.write("agent.yaml", json.dumps(settings)), *self.site.home.agent_flags()]
        self.agent = Program(["env", f"XDG_STATE_HOME={self.folder}", BIN / "piko-agent", *command], name=f"agent of {self.name}")

    def wait_for_agent(self):
        self.owner.stem = self.agent.wait_log("^connected")["endpoint-id"].rpartition("-")[0]
        if "secret_link" in self.guard.listener:
            with open(self.agent.wait_log("^secret link")["file"]) as file:
                self.link_key = json.load(file)["key"]

    def wait_for(self, what, condition):
        """Waits until each node's explanation of each endpoint meets the condition."""
        for node in self.site.nodes:
            for protocol in self.protocols:
                name = self.qualified(self.endpoint(protocol))
                wait_until(lambda: condition(self.site.explain(node, name)), DEADLINE, f"{what} of {name}", 0.1)


class Site:
    """Agents connect to `home`. Visitors also enter at `far`."""

    def __init__(self, folder, server, guards):
        self.folder = folder
        self.server = server
        self.peers = Background()
        self.provider = logins.Provider()
        self.issuer = Issuer()
        self.provider_lock = threading.Lock()
        self.cluster = None
        self.rows = [Row(self, guard) for guard in guards]
        self.helpers = []

    def start(self):
        self.start_nodes()
        self.invite_visitors()
        for row in self.rows:
            row.credentials = row.owner.register()
        # Routes and ports need the devices' names, and claims need the ports.
        devices = [row for row in self.rows if isinstance(row.owner, Device)]
        self.start_agents(devices)
        self.publish()
        self.start_agents([row for row in self.rows if row not in devices])
        self.start_checker()
        for row in self.rows + self.helpers:
            row.wait_for("an agent", lambda said: said["agents"])
        for row in self.rows:
            if row.guard.is_suspended:
                row.owner.suspend()
                row.wait_for("the suspension", lambda said: said["refusal"] and not said["agents"])

    def close(self):
        for row in self.rows + self.helpers:
            row.close()
        self.peers.stop()
        self.provider.stop()
        self.issuer.stop()
        if self.cluster:
            self.cluster.close()

    def start_nodes(self):
        login = {"host": f"login.{DOMAIN}", "keys": [logins.KEY], "providers": [logins.entry(self.provider)]}
        config = {"login": login, "fleet.key": [logins.OTHER_KEY], "proxy.tls.client.root_cas": str(self.folder / "root.pem")}
        config |= self.server.settings
        if "proxy.issuers" in config:
            config["proxy.issuers"] = [self.issuer.entry()]
        if KEY_FILE in config:
            config[KEY_FILE] = str(self.folder / "visitors.key")
            (self.folder / "visitors.key").write_text(self.key("clients"))
        self.cluster = JoinedCluster(self.folder, config=config, workers=WORKERS)
        self.nodes = self.home, self.far = self.cluster.nodes[0], self.cluster.join()
        self.admin_key = new_key(self.home.control[1])

    def start_agents(self, rows):
        for row in rows:
            row.start_agent()
        for row in rows:
            row.wait_for_agent()

    def start_checker(self):
        """The service that forward auth asks."""
        if any("forward_auth" in row.guard.rule for row in self.rows):
            checker = Row(self, Guard(CHECK["endpoint_id"].removesuffix("-http"), owner=Operator))
            checker.protocols = ["http"]
            checker.credentials = checker.owner.register()
            self.helpers.append(checker)
            self.start_agents([checker])

    def publish(self):
        settings = {
            self.server.list_key: [{"match": row.pattern, **row.guard.rule} for row in self.rows if row.guard.rule],
            "proxy.routes": [route for row in self.rows for route in row.routes()],
            "proxy.ports": [port for row in self.rows for port in row.ports()],
        }
        # It fails if a busy node confirms too late. The second time, it only waits for that.
        if self.home.apply(settings).returncode != 0:
            done = self.home.apply(settings)
            assert done.returncode == 0, done.stdout + done.stderr
        commands = {row.pattern: row.guard.command for row in self.rows if row.guard.command}
        for pattern, rule in commands.items():
            self.api("PUT", f"rules/{quote(pattern, safe='')}", rule)

        def has_all_rules():
            return commands.keys() <= {rule["match"] for rule in self.api("GET", "rules", node=self.far)["items"]}

        wait_until(has_all_rules, DEADLINE, "the rules at the second node", 0.1)

    # ---- The API ----

    def api(self, method, path, body=None, node=None):
        def answer_unless_busy():
            answer = Api((node or self.home).admin, self.admin_key).send(method, path, body)
            return answer.status not in (429, 503) and answer

        answer = wait_until(answer_unless_busy, DEADLINE, f"{method} {path}", 0.1)
        assert answer.status in (200, 201, 202), f"{method} {path}: {answer.status} {answer.body}"
        return json.loads(answer.body)

    def explain(self, node, what):
        return self.api("GET", f"explain?url={quote(what, safe='')}", node=node)

    # ---- Credentials ----

    def key(self, role):
        if role == "clients" and KEY_FILE in self.server.settings:
            return client_key("the operator")
        return (self.home.state / f"{role}.key").read_text().strip()

    def invite(self, name, **fields):
        """Returns the tokens for agents and for clients."""
        self.api("PUT", f"users/{name}", fields)
        return self.api("POST", f"users/{name}/invites", {})["token"].split("~")

    def invite_visitors(self):
        everything = ["*", "*/*"]
        _, dana = self.invite("dana", reach=everything, email=needs.DANA.email)
        _, eve = self.invite("eve", email=needs.EVE.email)
        _, suspended = self.invite("sam", reach=everything)
        self.api("PATCH", "users/sam", {"suspended": True})
        self.api("PUT", "tenants/neighbour", {"proxy_auth": {"hmac_secret_key": client_key("neighbour")}})
        self.tokens = {
            needs.DANAS_INVITE: dana,
            needs.DANAS_INVITE_APART: dana,
            needs.EVES_INVITE: eve,
            needs.SUSPENDED_INVITE: suspended,
            needs.OPERATORS_TOKEN: token(self.key("clients"), seconds=DAY, sub="backend"),
            needs.NEIGHBOURS_TOKEN: token(client_key("neighbour"), seconds=DAY, sub="backend"),
        }

    def token_text(self, trait, row):
        """At an owner that is no tenant, "the tenant's token" is just an application's."""
        return token(client_key(row.name), seconds=None, sub="backend") if trait is needs.TENANTS_TOKEN else self.tokens[trait]

    @cached_property
    def password(self):
        """USER:PASSWORD, and its line for `basic_auth_file`."""
        done = piko("agent", "password", "ada")
        return Password(f"ada:{done.stderr.split()[-1]}", done.stdout)

    @cached_property
    def port_tls(self):
        make_authority(self.folder, "authority")
        make_certificate(self.folder, "own", "DNS:own.test")
        return {key: str(self.folder / name) for key, name in dict(cert="own.pem", key="own.key", client_cas="authority.pem").items()}

    @cached_property
    def client_certificate(self):
        context = tls_context()
        context.load_cert_chain(self.port_tls["cert"], self.port_tls["key"])
        return context
