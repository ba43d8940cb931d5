"""Follows docs/theft.md on the cluster that the guides have built."""

import json

from guide import Guide, tokens_in
from held_streams import Thief, raw, undisturbed
from machines import eventually
from promises import ACME_CLIENTS, DOMAIN, OFFICE, WEBSOCKET, page, stream, tunnel

WEB_TERMINAL = """
import http.server

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.1 101 OK\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n")
        self.rfile.read()

http.server.ThreadingHTTPServer(("127.0.0.1", 7681), Handler).serve_forever()
"""


class Thefts:
    def __init__(self, reader):
        self.reader = reader
        self.promises = reader.promises
        self.expect = reader.expect
        self.server = reader.first
        self.guide = Guide("../theft")

    def prepare_three_nodes_with_a_login(self):
        reader = self.reader
        reader.join(reader.second, Guide("cluster"))
        reader.dns.publish(reader.nodes)
        self.server.run("piko rules add bob-shell --allow-domain example.com")

        self.bob = reader.laptop.add_user("bob")
        self.log_in(self.bob, reader.bob_token)
        self.bob.file("terminal.py").write_text(WEB_TERMINAL)
        self.bob.start("python3 terminal.py", ready="")
        self.bob.follow("piko http bob-shell 7681\npiko tcp bob-db 5432")
        self.expect("bob at his database", self.bob_at_work(), 101)
        self.expect("a stranger at the web terminal", page("bob-shell"), 401)

    # ---- Credentials ----

    def log_in(self, account, token):
        account.run(Guide("laptop").block("piko login").replace("TOKEN", token))

    def browser_of_ada(self):
        """Logs in, and returns her request for a WebSocket."""
        return self.reader.with_session(page("bob-shell"), "ada@example.com").sending(WEBSOCKET)

    def ada_at(self, endpoint):
        return stream(endpoint).holding(self.reader.ada_token)

    def bob_at_work(self):
        return stream("bob-db").holding(self.reader.bob_token)

    def acme_at(self, endpoint):
        return stream(endpoint).coming_from(ACME_CLIENTS).holding(self.server.file("client.token").read_text().strip(), "acme")

    def renew_ada(self, printed):
        [token] = tokens_in(printed)
        self.promises.replace_token(self.reader.ada_token, token)
        self.reader.log_in(token)
        self.reader.laptop.run(f"python3 piko.pyz login https://{DOMAIN} --token {token}")

    def renew_acme(self):
        for file, flags in ("agent.token", "--sub paris"), ("client.token", "--client"):
            old = self.server.file(file).read_text().strip()
            self.promises.replace_token(old, self.server.run(f"piko tenants token acme {flags} | tee {file}"))
        self.server.send("agent.token", self.reader.customer)

    def erase_the_device(self, token):
        self.reader.device.run("systemctl stop piko-agent; rm -rf /var/lib/piko-agent/*")
        self.reader.device.file("/etc/piko/enrol.token").write_text(token)

    # ---- The procedures ----

    def lose_a_laptop(self):
        invite = Thief(self.promises, "the laptop's invite", raw(self.ada_at(f"{self.reader.kept}-ssh")))
        login = Thief(self.promises, "the laptop's login", self.browser_of_ada())
        stolen = self.reader.ada_token
        with undisturbed(self.promises, self.bob_at_work(), self.acme_at("db")):
            self.renew_ada(self.server.run(self.guide.block("piko users reset")))
            invite.assert_locked_out()
            self.server.run(self.guide.block("piko server disconnect --sub"))
            login.assert_locked_out()
        self.expect("a tunnel of the stolen laptop", tunnel("ada-probe").holding(stolen), 401)

    def lose_a_customers_token(self):
        made = json.loads(self.server.run("piko tenants token acme --client --sub carol --output json"))
        known = Thief(self.promises, "carol's token", raw(self.acme_at("db").holding(made["token"])))
        with undisturbed(self.promises, self.bob_at_work(), self.ada_at("ada-db")):
            with undisturbed(self.promises, self.acme_at("db")):
                assert "carol" in self.reader.second.run(self.guide.block("piko tenants revoke").replace("$ID", made["jti"]))
                known.assert_locked_out()

            unknown = Thief(self.promises, "an unknown token of acme", raw(self.acme_at("db")))
            agent = self.server.file("agent.token").read_text().strip()
            self.reader.third.run(self.guide.block("piko tenants new-keys"))
            self.renew_acme()
            unknown.assert_locked_out()
        self.expect("an old token of acme's agent", tunnel("probe").coming_from(OFFICE).holding(agent, "acme"), 401)

    def lose_a_device(self):
        # The fleet's guide has already stopped image-1.
        self.erase_the_device(self.server.run("piko fleet key --prefix pump --jti image-1b"))
        name = self.reader.boot_device(self.reader.device, "systemctl start piko-agent")
        served = Thief(self.promises, "the stolen device's tunnel", raw(self.ada_at(f"{name}-ssh")))
        with undisturbed(self.promises, self.bob_at_work(), self.acme_at("db"), self.ada_at(f"{self.reader.kept}-ssh")):
            self.server.run(self.guide.block("piko fleet revoke").replace("image-1", "image-1b").replace("$DEVICE", name))
            served.assert_locked_out(502)
            self.reader.assert_thief_is_refused()

    def give_acme_a_device(self):
        reader = self.reader
        addresses = f"s|203.0.113.0/24|&, {reader.device.address}|; s|198.51.100.0/24|&, {reader.laptop.address}|"
        self.server.run(f"sed -i '{addresses}' acme.yaml; piko tenants put acme acme.yaml")
        self.server.run("piko users change ada --reach 'pump-*,acme/pump-*'")
        self.erase_the_device(self.server.run("piko tenants token acme --fleet pump"))
        reader.device.run("sed -i 's/^connect: {/&tenant_id: acme, /' /etc/piko/agent.yaml; systemctl start piko-agent")

        def enrolled():
            rows = json.loads(self.server.attempt("piko fleet list --tenant-id acme --output json").stdout)
            return [row["name"] for row in rows if row["name"].startswith("pump-")]

        [self.acme_device] = eventually("acme's device", enrolled)
        self.expect("acme at its device", self.acme_at(f"{self.acme_device}-ssh"), 101)

    def copy_enrolment_tokens(self):
        reader = self.reader
        copy = self.guide.block("ProxyCommand")
        for file in "enrol.token", "acme-enrol.token":
            self.server.send(file, reader.ada)
        self.expect("ada at her device", self.ada_at(f"{reader.kept}-ssh"), 101)
        reader.ada.run(copy.replace("$DEVICE", reader.kept))
        self.promises.probe("acme at its device")
        reader.ada.run(copy.replace("$DEVICE", self.acme_device).replace("%h", self.guide.prose("acme/%h")).replace("< enrol", "< acme-enrol"))

    def enrol_a_thief(self):
        self.bob.file("thief.token").write_text(self.server.run("piko fleet key --prefix pump"))
        known = self.reader.devices("")
        self.bob.start(f"piko-agent tcp '{{device}}' 5432 --connect.url https://{DOMAIN} --enrol.token-file thief.token --state-dir thief")
        [name] = eventually("the thief's device", lambda: self.reader.devices("online") - known)
        return name

    def lose_a_backup(self):
        reader, server, guide = self.reader, self.server, self.guide
        false_device = self.enrol_a_thief()
        invite = Thief(self.promises, "an invite from the backup", raw(self.ada_at(f"{reader.kept}-ssh")))
        tenant = Thief(self.promises, "a tenant's token from the backup", raw(self.acme_at("db")))
        login = Thief(self.promises, "a login from the backup", self.browser_of_ada())

        others = reader.nodes[1:]
        reader.nodes[:] = [server]
        reader.dns.publish(reader.nodes)
        for node in others:
            node.run(guide.prose("systemctl stop piko-server"))
        for thief in invite, tenant, login:
            thief.await_access()
        assert "piko tenants new-keys acme" in server.run(guide.block("piko server new-keys"))
        eventually("the invite's stream is cut", lambda: not invite.streams, seconds=15)
        for review in "piko users list", "piko tenants list", "piko rules list", "piko server check":
            server.run(guide.prose(review))

        # The other stolen keys still work, so bob's early return lets the thief back in.
        [token] = tokens_in(server.run("piko users invite bob"))
        self.promises.replace_token(reader.bob_token, token)
        self.log_in(self.bob, token)
        tenant.await_access()
        server.run(guide.block("piko tenants new-keys"))
        self.renew_acme()
        self.renew_ada(server.run(guide.block("piko fleet key")))
        self.copy_enrolment_tokens()
        login.await_access()
        served = Thief(self.promises, "a device from the backup", raw(self.ada_at(false_device)))
        server.run(guide.block("piko server apply"))
        server.run(guide.block("piko server disconnect --authenticated"))
        for thief in invite, tenant, login:
            thief.assert_locked_out()
        served.assert_locked_out(502)

        reader.eve_session.close()
        reader.invite_eve(server, Guide("team"))
        for node in others:
            node.run(guide.prose("apt purge piko-server"))
            reader.join(node, Guide("cluster"))
        reader.dns.publish(reader.nodes)
        server.run(f"piko server certificates --new-account; piko server certificates --renew '*.{DOMAIN}'")
        self.expect("ada's new login", self.browser_of_ada(), 101)
        guide.assert_followed()
