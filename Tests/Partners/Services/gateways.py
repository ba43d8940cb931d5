"""What stands between the visitors and a server: a Piko node with its agent, or nginx. Both have default settings and TLS."""

import contextlib
import json
import signal

from peer.http1 import wait_until
from peer.secure import connect_flags
from programs import Node, Program, certificate_folder, secure
from servers import DEADLINE, end, nginx, wait_for_port
from support.ports import free_port


class Piko(contextlib.ExitStack):
    """A listener is its endpoint's name, its protocol, and the path in its `addr`."""

    def __init__(self, programs, server, folder, listeners=(("web", "http", ""),), routes=()):
        super().__init__()
        self.server, self.listeners, self.path = server, listeners, folder / "agent.yaml"
        config = json.dumps({"proxy": {"access_log": {"disable": True}, "routes": routes}})
        node = Node(workers=2, tls=True, config=config, command=lambda _, *words: [programs / "piko", *words])
        self.callback(end, node)
        self.address = node.proxy
        self._configure("1m")
        self.agent = Program([programs / "piko", "agent", "start", "--config.path", self.path, *connect_flags(node.upstream)], "agent")
        self.callback(end, self.agent)
        for endpoint, _, _ in listeners:
            self.agent.wait_log("^connected$", DEADLINE, **{"endpoint-id": endpoint})

    def _configure(self, timeout):
        listeners = []
        for endpoint, protocol, path in self.listeners:
            address = "%s:%d" % self.server.address
            if protocol == "http":
                address = f"{self.server.scheme}://{address}{path}"
            listener = {"endpoint_id": endpoint, "protocol": protocol, "addr": address, "timeout": timeout, "access_log": {"disable": True}}
            if self.server.scheme == "https":
                listener["tls"] = {"insecure_skip_verify": True}
            listeners.append(listener)
        self.path.write_text(json.dumps({"listeners": listeners}))

    def _wait_for(self, message, mark):
        """Unlike `wait_log`, it goes on when the first process has ended."""
        wait_until(lambda: self.agent.logged(message, mark), DEADLINE, self.agent.tail)
        return self.agent.logged(message, mark)[0]

    def reload(self):
        mark = self.agent.mark()
        self._configure("2m")
        self.agent.send_signal(signal.SIGHUP)
        self._wait_for("^connected$", mark)

    def upgrade(self):
        mark = self.agent.mark()
        self.agent.send_signal(signal.SIGUSR2)
        self.agent.adopt([self._wait_for("handing over", mark)["pid"]])


class Nginx(contextlib.ExitStack):
    def __init__(self, server, folder):
        super().__init__()
        self.address = secure(("127.0.0.1", free_port()))
        keys = certificate_folder().name
        config = f"""http {{
            access_log off; client_body_temp_path {folder}/bodies; proxy_temp_path {folder}/responses;
            upstream site {{ server {server.address[0]}:{server.address[1]}; keepalive 32; }}
            server {{
                listen {self.address[1]} ssl; ssl_certificate {keys}/cert; ssl_certificate_key {keys}/key;
                location / {{ proxy_pass {server.scheme}://site; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_buffering off; }}
            }}
        }}"""
        self.program = nginx(folder, "gateway", config)
        self.callback(end, self.program)
        wait_for_port(self.program, self.address[1])

    def reload(self):
        workers = set(wait_until(self.program.children, DEADLINE, self.program.tail))
        self.program.send_signal(signal.SIGHUP)
        wait_until(lambda: set(self.program.children()) - workers, DEADLINE, self.program.tail)

    # For connections, nginx's upgrade is the same as its reload: new workers take over.
    upgrade = reload
