"""Real application servers. Each runs in a network of its own, like a container, so the kernel's counts there are about it alone."""

import contextlib
import itertools
import os
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from application import EVENT_PAUSE, EVENTS
from peer.http1 import wait_until
from programs import ROOT, SLOW, Program, certificate_folder, command_of, kill
from support.ports import free_port

HERE = Path(__file__).resolve().parent
DEADLINE = 60 * SLOW
PORT = 8080
# Enough for the visitors of an old agent and of its successor together.
CONNECTIONS_MAX = 14
TIME_WAIT, LISTEN = "06", "0A"
networks = itertools.count(1)


def uvicorn(_, *flags):
    address = ["--host", "0.0.0.0", "--port", PORT]
    return [sys.executable, "-m", "uvicorn", "--app-dir", HERE, "application:asgi", *address, "--lifespan", "off", "--no-access-log", *flags]


def limited_uvicorn(folder):
    return uvicorn(folder, "--limit-concurrency", CONNECTIONS_MAX)


def gunicorn(_):
    return [sys.executable, "-m", "gunicorn", "--chdir", HERE, "--bind", f"0.0.0.0:{PORT}", "--threads", 8, "application:wsgi"]


def uwsgi(_):
    site = ["--wsgi-file", HERE / "application.py", "--callable", "wsgi"]
    return ["uwsgi-core", "--plugins", "http,python3", "--http", f"0.0.0.0:{PORT}", *site, "--threads", 8, "--disable-logging"]


def node(_, connections_max=CONNECTIONS_MAX):
    return ["node", HERE / "application.js", PORT, connections_max, EVENTS]


def unlimited_node(folder):
    return node(folder, 10_000)


def apache(folder):
    (folder / "page").write_text("ok")
    events = folder / "events"
    loop = f"for _ in $(seq {EVENTS}); do printf 'data: tick\\n\\n'; sleep {EVENT_PAUSE}; done"
    events.write_text(f"#!/bin/sh\nprintf 'Content-Type: text/event-stream\\n\\n'\n{loop}\n")
    events.chmod(0o755)
    names = ("mpm_prefork", "authz_core", "alias", "cgi")
    modules = "\n".join(f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in names)
    (folder / "apache.conf").write_text(f"""{modules}
        ServerName localhost
        Listen 0.0.0.0:{PORT}
        User nobody
        Group nogroup
        PidFile apache.pid
        ErrorLog /dev/null
        StartServers {CONNECTIONS_MAX}
        MaxSpareServers {CONNECTIONS_MAX}
        MaxRequestWorkers {CONNECTIONS_MAX}
        Redirect 429 /refuse
        Redirect 303 /form /
        ScriptAlias /events {events}
        AliasMatch ^/$ {folder}/page
    """)
    # Apache signals its whole process group.
    return ["setsid", "apache2", "-d", folder, "-f", "apache.conf", "-DFOREGROUND"]


def simple(*flags):
    return [sys.executable, HERE / "simple_server.py", PORT, *flags]


# These also get unread bodies after every kind of status, quietly and in a flood.
SIMPLE_SERVERS = {
    "http.server": lambda _: simple(),
    "django": lambda _: simple("--django"),
    "tls": lambda _: simple("--keys", certificate_folder().name),
    "device": lambda _: simple("--sockets", 8),
}
SERVERS = {
    "uvicorn": uvicorn,
    "uvicorn-limited": limited_uvicorn,
    "gunicorn": gunicorn,
    "uwsgi": uwsgi,
    "node": node,
    "apache": apache,
    "forwarder": unlimited_node,
    **SIMPLE_SERVERS,
}


def servlet(container, folder):
    jetty = [f"jetty9-{part}" for part in ("server", "servlet", "security", "http", "io", "util")]
    tomcat = [f"tomcat9-{part}" for part in ("catalina", "coyote", "api", "util", "util-scan", "juli", "jni")]
    interfaces = [f"tomcat9-{part}-api" for part in ("servlet", "jaspic", "annotations")]
    jars = ":".join(f"/usr/share/java/{name}.jar" for name in (*interfaces, *jetty, *tomcat))
    flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Djava.net.preferIPv4Stack=true"]
    return ["java", *flags, "--class-path", jars, HERE / "Sites/Site.java", container, PORT, folder]


# These serve the site of cases.py.
SITES = {
    "jetty": lambda folder: servlet("jetty", folder),
    "tomcat": lambda folder: servlet("tomcat", folder),
    "go": lambda folder: ["env", f"GOCACHE={ROOT}/.build/go-cache", f"GOTMPDIR={folder}", "go", "run", HERE / "Sites/site.go", PORT],
    "sanic": lambda _: [sys.executable, HERE / "Sites/sanic_site.py", PORT],
    "node": lambda _: ["node", HERE / "Sites/site.js", PORT],
}


@contextlib.contextmanager
def scratch_folder():
    with tempfile.TemporaryDirectory(prefix="piko-services-") as path:
        # Apache and nginx work as other users.
        os.chmod(path, 0o755)
        yield Path(path)


def end(program):
    """Ends the program and all that it has started."""
    # A running parent would replace its workers.
    program.send_signal(signal.SIGSTOP)
    for pid in {*program.children(), *program.family}:
        kill(pid, signal.SIGKILL)
    program.kill()


def nginx(folder, name, config):
    path = folder / f"{name}.conf"
    module = "load_module /usr/lib/nginx/modules/ngx_stream_module.so;"
    path.write_text(f"{module} daemon off; pid {folder}/{name}.pid; events {{}} {config}")
    return Program(["nginx", "-e", folder / f"{name}.log", "-c", path])


def sockets(pid, state):
    """The local and remote address of each TCP socket in that state, in the network of that process."""
    rows = [line.split() for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:]]
    return [(row[1], row[2]) for row in rows if row[3] == state]


def wait_for_port(program, port):
    """Makes no connection, because the server would count it."""
    wait_until(lambda: any(local.endswith(f":{port:04X}") for local, _ in sockets(program.pid, LISTEN)), DEADLINE, program.tail)


class Server(contextlib.ExitStack):
    """A running server. Gateways connect to its `address`."""

    def __init__(self, name, command, folder):
        super().__init__()
        self._create_network()
        self.address = (self.host, PORT)
        self.scheme = "https" if name == "tls" else "http"
        self.program = program = Program([*self.inside, *command(folder)], name, environment={"HOME": str(folder)})
        self.callback(end, program)
        wait_until(lambda: sockets(self.holder.pid, LISTEN) and program.process.poll() is None, DEADLINE, program.tail)
        wait_for_port(self.holder, PORT)
        if name == "forwarder":
            self._forward(folder)

    def _create_network(self):
        number = next(networks)
        self.host = f"172.17.{number}.2"
        self.holder = Program(["unshare", "--net", "sleep", "infinity"])
        self.callback(end, self.holder)
        wait_until(lambda: command_of(self.holder.pid) == "sleep infinity", DEADLINE, self.holder.tail)
        self.inside = ["nsenter", "--target", str(self.holder.pid), "--net"]
        outer = f"""link add server{number} type veth peer name cable netns {self.holder.pid}
            address add 172.17.{number}.1/24 dev server{number}
            link set server{number} up"""
        inner = f"address add {self.host}/24 dev cable\nlink set cable up"
        for prefix, commands in ([], outer), (self.inside, inner):
            subprocess.run([*prefix, "ip", "-batch", "-"], input=commands, text=True, check=True)
        subprocess.run([*self.inside, "ip", "link", "set", "lo", "up"], check=True)

    def _forward(self, folder):
        """Like docker-proxy, nginx closes its own connection normally, however the other one ends."""
        self.address = ("127.0.0.1", free_port())
        forwarder = nginx(folder, "forwarder", f"stream {{ server {{ listen {self.address[1]}; proxy_pass {self.host}:{PORT}; }} }}")
        self.callback(end, forwarder)
        wait_for_port(forwarder, self.address[1])

    @property
    def connections(self):
        """How many it has accepted, without those between its own processes."""
        names, values = (line.split() for line in Path(f"/proc/{self.holder.pid}/net/snmp").read_text().splitlines() if line.startswith("Tcp:"))
        counts = dict(zip(names, values))
        return int(counts["PassiveOpens"]) - int(counts["ActiveOpens"])

    @property
    def held_ports(self):
        """The TIME_WAIT sockets towards it. Each holds a port of the gateway's machine."""
        remote = f"{int.from_bytes(socket.inet_aton(self.host), sys.byteorder):08X}:{PORT:04X}"
        return sum(peer == remote for _, peer in sockets(os.getpid(), TIME_WAIT))
