"""A real agent that knows all nodes."""

import json

from agent_life import ConfiguredAgent

from .checks import PATIENCE, Check, require

TRANSPORTS = {"acme": "direct", "beta": "mux"}


class Agent:
    """`listeners` is a function. `settings` go into the file; without `enrol`, the agent gets a token of its tenant."""

    def __init__(self, site, name, tenant, listeners, **settings):
        self.site, self.name, self.tenant, self.listeners, self.settings = site, name, tenant, listeners, settings
        self.timeout = 120
        self.start()

    def text(self):
        site = self.site
        connect = {
            "urls": [f"https://{address}:{site.ports.upstream}" for address in site.nodes],
            "tls": {"root_cas": str(site.authority.file), "server_name": site.upstream_name},
            "tenant_id": self.tenant,
            "transport": TRANSPORTS.get(self.tenant, "auto"),
        }
        if "enrol" not in self.settings:
            connect["token"] = site.agent_token(self.tenant, self.name)
        # Idle connections to services close soon, so that those that stay are leaks.
        http = {"timeout": f"{self.timeout}s", "http_client": {"idle_conn_timeout": "2s"}}
        listeners = [one if "protocol" in one else {**http, **one} for one in self.listeners()]
        return json.dumps({"listeners": listeners, "connect": connect, **self.settings})

    def start(self):
        path = self.site.folder / f"agent-{self.name}.yaml"
        path.write_text(self.text())
        self.running = ConfiguredAgent(self.site.launch, path, [f"agent-{self.name}", "agent", "start", "--config.path", path])

    def endpoints(self):
        """As the nodes name them."""
        names = {one["endpoint_id"] for one in self.listeners()}
        if "{device}" in names:
            names = {self.running.wait_line("^starting listener$")["endpoint-id"]}
        return {f"{self.tenant}/{name}" for name in names}

    def wait_connected(self):
        for endpoint in self.endpoints():
            self.running.wait_line("^connected$", timeout=PATIENCE, **{"endpoint-id": endpoint.partition("/")[2]})

    def reload(self):
        self.running.reload(self.text())

    def upgrade(self):
        self.running.wait_gone(self.running.upgrade(), PATIENCE)

    def replace(self):
        """Starts another agent before it stops this one."""
        old = self.running
        self.start()
        self.wait_connected()
        self.stop(old)

    def stop(self, running=None):
        running = running or self.running
        running.finish()
        status = running.program.stop(timeout=PATIENCE)
        require(status == 0, Check.CRASH, f"{running.name} ended with {status}")
