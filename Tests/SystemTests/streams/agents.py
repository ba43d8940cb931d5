"""The agents under test: each kind of agent, with each transport that it has."""

import enum
import json
import signal
import sys

import programs
from peer.http1 import wait_until
from programs import BIN, ROOT, Program
from streams.ends import DEADLINE
from support.joined import DOMAIN

# On a slow machine, one event can keep an upload quiet for longer than a listener's default timeout.
PATIENCE = {"timeout": f"{2 * programs.SLOW:.0f}m"} if programs.SLOW > 1 else {}


class Make(enum.Enum):
    USER = "user"
    ENROLLED = "enrolled"
    ORIGINAL = "original"
    PYTHON = "python"


class Path(enum.Enum):
    SESSION = "session"
    DATA_CONNECTION = "data connection"
    ZERO_COPY = "zero-copy"


FLEET = [
    (Make.USER, Path.SESSION),
    (Make.USER, Path.DATA_CONNECTION),
    (Make.ENROLLED, Path.SESSION),
    (Make.ENROLLED, Path.DATA_CONNECTION),
    (Make.ORIGINAL, Path.SESSION),
    (Make.PYTHON, Path.SESSION),
]


class Agent:
    """Serves the endpoints NAME-web and NAME-tcp. With data connections, it also serves NAME-zero."""

    def __init__(self, site, make, path, hosts):
        self.site, self.make, self.path, self.hosts = site, make, path, hosts
        self.transport = "mux" if path is Path.SESSION else "direct"
        self.label = f"{make.value}-{self.transport}"
        self.file = site.folder / f"{self.label}-{hosts[0]}.yaml"
        self.listeners = {"web": {"protocol": "http"}, "tcp": {"protocol": "tcp"}}
        if path is Path.DATA_CONNECTION:
            self.listeners["zero"] = {"protocol": "tcp", "zero_copy": True}
        self.configure(**PATIENCE)
        self.program = self._start()
        self.pid = self.program.pid

    @property
    def is_ours(self):
        return self.make is not Make.ORIGINAL

    @property
    def is_swift(self):
        return self.make in (Make.USER, Make.ENROLLED)

    def configure(self, **listener_keys):
        site = self.site
        connect = {
            "urls": [f"https://{host}:{site.cluster.port}" for host in self.hosts],
            "tls": {"root_cas": str(site.cluster.ca.file), "server_name": DOMAIN},
            "transport": self.transport,
        }
        settings = {"connect": connect, "grace_period": "1s", "io_backend": site.backend}
        if self.make is Make.ENROLLED:
            name = "{device}"
            settings["enrol"] = {"token_file": str(site.enrolment)}
            settings["state_dir"] = str(site.folder / self.label)
        else:
            name = f"ada-{self.label}"
            connect["token"] = site.agent_token
        settings["listeners"] = [
            {"endpoint_id": f"{name}-{suffix}", "addr": site.service.port, **keys, **listener_keys}
            for suffix, keys in self.listeners.items()
        ]
        self.file.write_text(json.dumps(settings))

    def _start(self):
        if not self.is_swift:
            module = "streams.original" if self.make is Make.ORIGINAL else "streams.python_client"
            environment = {"PYTHONPATH": f"{ROOT}/Tests/SystemTests:{ROOT}/clients/python"}
            return Program([sys.executable, "-m", module, self.file], self.label, environment)
        return Program([BIN / "piko-agent", "agent", "start", "--config.path", self.file], self.label)

    def wait_connected(self, after=0):
        def endpoints():
            return {line["endpoint-id"] for line in self.program.logged("^connected$", after)}

        wait_until(lambda: len(endpoints()) == len(self.listeners), DEADLINE, self.program.tail)
        self.name = endpoints().pop().rpartition("-")[0]

    def reload(self):
        """Changes every listener, so that each gets a new tunnel."""
        mark = self.program.mark()
        self.configure(timeout=f"{3 * programs.SLOW:.0f}m")
        self.send_signal(signal.SIGHUP)
        self.wait_connected(mark)

    def upgrade(self):
        self.send_signal(signal.SIGUSR2)
        self.program.wait_log("handing over")
        [self.pid] = self.program.children()

    def send_signal(self, number):
        programs.kill(self.pid, number)

    def close(self):
        self.send_signal(signal.SIGKILL)
        self.program.kill()
