"""One reader follows all guides for machines. script/check guides boots the machines, and runs this at their router.

    follow.py FOLDER NAME=ADDRESS=PID…
"""

import base64
import contextlib
import json
import os
import re
import ssl
import sys
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from guide import Guide, tokens_in
from held_streams import Thief, raw, undisturbed
from machines import DNS, ROUTER, Machine, eventually
from production import Production
from promises import ACME_CLIENTS, DOMAIN, OFFICE, Promises, Visit, page, stream, tunnel
from thefts import Thefts

from support.logins import Provider, entry

SITE = "mkdir -p site && echo Hello > site/index.html"


def web_service(port):
    return f"python3 -m http.server {port} --bind 127.0.0.1 --directory site"


class Reader:
    def __init__(self, work, machines):
        self.work = work
        self.first, self.second, self.third, self.laptop, self.device, self.customer = machines
        self.nodes = [self.first]
        self.dns = DNS(work)
        self.promises = Promises(work / "root.crt", self.nodes)
        self.expect = self.promises.make
        self.ada = self.laptop.add_user("ada")
        self.eve = self.laptop.add_user("eve")
        self.dana = self.laptop.add_user("dana")
        for user in self.ada, self.eve, self.dana:
            user.run("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; echo 'StrictHostKeyChecking no' > .ssh/config")
        key = self.ada.file(".ssh/id_ed25519.pub").read_text().strip()
        for account in self.first, self.device, self.customer, self.ada:
            account.run(f"mkdir -p .ssh; echo '{key}' > .ssh/authorized_keys")
        self.customer.run(f"echo '{self.dana.file('.ssh/id_ed25519.pub').read_text().strip()}' >> .ssh/authorized_keys")

    # ---- Steps that several guides link to ----

    def log_in(self, token):
        self.ada_token = token
        self.ada.run(Guide("laptop").block("piko login").replace("TOKEN", token))

    def invite_eve(self, node, guide):
        node.file("eve.pub").write_text(self.eve.file(".ssh/id_ed25519.pub").read_text())
        printed = node.run(guide.block("--ssh-key")).splitlines()[-1].strip()
        self.eve_command = printed
        self.connect_eve(node)

    def connect_eve(self, node):
        command = self.eve_command if len(self.nodes) == 1 else self.eve_command.replace(f"@{DOMAIN}", f"@{node.address}")
        self.eve_session = self.eve.start(command, ready=f"https://eve.{DOMAIN}")
        self.expect("eve's page, through ssh", page("eve"), 200)

    def join(self, new, guide):
        old = self.nodes[-1]
        new.install(guide.block("apt install"))
        invitation, _ = guide.block("invite-node").splitlines()
        printed = old.run(invitation).splitlines()[-1].strip()
        new.run(re.sub(rf"({guide.prose('--acme.dns.bind-addr')})[ =]\S+", rf"\1 {new.address}:53", printed))
        self.nodes.append(new)
        self.promises.probe_all()
        listing = guide.block("piko nodes list")
        eventually("all nodes are active", lambda: old.run(listing).count('"active"') == len(self.nodes))

    def set_up_single_sign_on(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.work / "ca.crt", self.work / "ca.key")
        self.provider = Provider(host=ROUTER, tls=tls, address=(ROUTER, 0))
        login = {"host": f"login.{DOMAIN}", "key_files": ["login.key"], "providers": [entry(self.provider)]}
        self.first.file("login.yaml").write_text(json.dumps({"login": login}))
        self.first.run("piko token key > login.key; piko server apply login.yaml")

    def with_session(self, wanted, email):
        """Logs a browser in, and returns the visit with its cookie."""
        self.provider.claims = {"sub": email, "email": email, "email_verified": True}
        cookies = {}
        url = f"https://{wanted.host}/"
        while "session" not in cookies.get(wanted.host, ""):
            if url.startswith(self.provider.issuer):
                url = self.provider.authorise(dict(parse_qsl(urlsplit(url).query)))
            host, _, path = url.removeprefix("https://").partition("/")
            visit = Visit(host, f"/{path}", {"Accept": "text/html", "Cookie": cookies.get(host, "")}, wanted.source)
            with contextlib.closing(visit.send(self.first, self.promises.trust)) as connection:
                answer = connection.getresponse()
                assert answer.status == 302, (url, answer.status, answer.read())
            if lines := answer.headers.get_all("set-cookie"):
                cookies[host] = "; ".join(line.partition(";")[0] for line in lines)
            url = answer.headers["location"]
        return wanted.sending({"Cookie": cookies[wanted.host]})

    def requests_of_acme(self):
        return json.loads(self.nodes[0].run("piko tenants usage acme"))["requests"]

    def devices(self, state):
        rows = self.nodes[0].attempt("piko fleet list --output table").stdout.splitlines()
        return {row.split()[0] for row in rows if row.startswith("pump-") and state in row}

    # ---- The guides ----

    def run_a_server_for_a_team(self):
        guide = Guide("team")
        server = self.first
        self.dns.publish(self.nodes, guide.block("_acme-challenge"))
        server.install(guide.block("apt install"))
        server.run(guide.block("--domain") + f" --acme.directory https://{ROUTER}:14000/dir")
        assert f"*.{DOMAIN}" in server.run(guide.prose("piko server certificates"))
        self.expect("a stranger's tunnel", tunnel("ada-probe"), 401)

        stolen, bob = tokens_in(server.run(guide.block("invite bob")))
        login, share = guide.block("invite downloads").splitlines()
        server.run(login)
        downloads = server.start(f"env -C /packages {share}", ready=f"https://downloads.{DOMAIN}")
        self.laptop.run(f"curl -fsSO {guide.prose(f'https://downloads.{DOMAIN}')}/piko.pyz")
        downloads.close()
        server.run("piko logout; python3 /usr/share/piko/piko.pyz --version")
        self.laptop.install(Guide("laptop").block("apt install"))
        self.log_in(stolen)
        self.ada.follow(Guide("laptop").block("http.server"))
        self.invite_eve(server, guide)

        self.ada.start(web_service(5432))
        database = self.ada.start("piko tcp ada-db 5432")
        self.expect("bob's first invite at the database", stream("ada-db").holding(bob), 401)
        server.run(guide.block("--reach ada-db"))
        self.expect("bob's first invite at the database", stream("ada-db").holding(bob), 101)
        database.close()

        renewed, current = tokens_in(server.run(guide.block("users revoke")))
        self.log_in(current)
        self.expect("bob's first invite at the database", stream("ada-db").holding(bob), 401)
        self.expect("a tunnel with bob's first invite", tunnel("bob").holding(bob), 401)
        self.expect("ada's stolen invite", tunnel("ada-probe").holding(stolen), 401)
        self.expect("ada's renewed invite, after the reset", tunnel("ada-probe").holding(renewed), 401)
        self.expect("ada's current invite", tunnel("ada-probe").holding(current), 101)
        self.expect("ada's tunnel for eve's name", tunnel("eve").holding(current), 401)

        self.ada.start("piko http ada-wiki 3000")
        server.run(guide.block("rules add"))
        self.expect("a stranger at the wiki", page("ada-wiki"), 403)
        self.expect("a stranger who names the office's address", page("ada-wiki").sending({"X-Forwarded-For": OFFICE}), 403)
        self.expect("the office at the wiki", page("ada-wiki").coming_from(OFFICE), 200)

        key = server.run(guide.block("server ui")).partition("#key=")[2]
        forwarding = self.ada.start(guide.block("ssh -N"), ready="")
        access = "curl -fsS localhost:8002/api/v1/access"
        self.ada.await_output(access, "may_change")
        assert not json.loads(self.ada.run(access))["may_change"]
        assert json.loads(self.ada.run(f"{access} -H 'Authorization: Bearer {key}'"))["may_change"]
        forwarding.close()
        self.expect("a stranger at the admin port", Visit(DOMAIN, port=8002), repr(ConnectionRefusedError(111, "Connection refused")))
        server.run(guide.block("status problems"))
        server.run(guide.prose("journalctl -u piko-server"))

        server.run(guide.block("shared.yaml"))
        server.run(f"echo 'log: {{level: warn}}' >> {guide.prose('/etc/piko/server.yaml')}")
        server.run(guide.prose("systemctl reload piko-server"))
        self.dns.publish(self.nodes, f"{guide.prose('shop.example.com')}. A {server.address}")
        server.run(guide.block("--port any --host"))
        _, game = self.ada.follow(guide.block("ada-game"))
        port = eventually("the game's port", lambda: re.search(r"example\.com:(200\d\d)", game.output()))[1]
        self.expect("ada's own host", Visit("shop.example.com"), 200)
        self.expect("ada's public port", Visit(DOMAIN, port=int(port)), 200)
        guide.assert_followed()

    def share_from_a_laptop(self):
        guide = Guide("laptop")
        ada = self.ada
        for done_for_the_team in "apt install", "piko login", "http.server":
            guide.block(done_for_the_team)
        generated = ada.start(guide.block("piko http 3000"))
        name = eventually("a generated name", lambda: re.search(r"https://(ada-[\w-]+)", generated.output()))[1]
        self.expect("the generated address", page(name), 200)
        ada.follow(guide.block("--inspect"))
        command, output = guide.block("$ curl").splitlines()
        assert ada.run(command.removeprefix("$ ")) == output
        ada.await_output("curl -s 127.0.0.1:4040/api/requests/http", "ada-web")
        self.expect("the folder", page("ada-docs"), 200)

        ada.follow(guide.block("--secret-link"))
        key = json.loads(ada.run("cat .local/state/piko/links/*"))["url"].partition("#")[2]
        password = base64.b64encode(b"guest:PASSWORD").decode()
        self.expect("a visitor without the link", page("ada-draft"), 403)
        self.expect("a visitor with the link", page("ada-draft").sending({"Cookie": f"__Host-secret-link-new={key}"}), 200)
        self.expect("a visitor without the password", page("ada-admin"), 401)
        self.expect("a visitor with the password", page("ada-admin").sending({"Authorization": f"Basic {password}"}), 200)
        self.expect("a stranger at the agent's address list", page("ada-office"), 403)
        self.expect("the office at the agent's address list", page("ada-office").coming_from(OFFICE), 200)

        ada.follow(guide.block("piko tcp"))
        ada.follow(guide.block("connect ada-db 15432"))
        assert ada.run("curl -fsS localhost:15432") == "Hello"
        self.expect("ada at her database", stream("ada-db").holding(self.ada_token), 101)
        self.expect("a stranger at the database", stream("ada-db"), 401)
        self.expect("a browser at the database", page("ada-db"), 403)
        ada.run(f"echo '{guide.block('ProxyCommand')}' >> {guide.prose('~/.ssh/config')}")
        assert ada.run(guide.prose("ssh ada-ssh") + " hostname") == "laptop"

        self.laptop.file("/etc/sudoers.d/ada").write_text("ada ALL=NOPASSWD: ALL\n")
        ada.run(guide.block("piko service install"))
        self.expect("the blog under systemd", page("ada-blog"), 200)
        assert "ada-blog" in ada.run(guide.block("piko status"))

        # Root has no login yet.
        self.laptop.follow(guide.block("piko.pyz").replace("TOKEN", self.ada_token))
        self.expect("the Python client's share", page("ada-mac"), 200)
        assert ada.run("curl -fsS localhost:25432") == "Hello"
        guide.assert_followed()

    def grow_to_a_cluster(self):
        guide = Guide("cluster")
        self.join(self.second, guide)
        self.dns.publish(self.nodes, guide.block("192.0.2.2"))
        self.ada.follow(guide.block("redundancy"))
        self.expect("the share with two tunnels", page("ada-api"), 200)
        # These machines share one network. test_cluster_join_networks.py follows this block behind NAT.
        guide.block("invite-node --address")
        [self.bob_token] = tokens_in(self.second.run(guide.block("invite bob")))
        self.expect("the new bob's tunnel", tunnel("bob").holding(self.bob_token), 101)
        self.expect("the new bob at the database", stream("ada-db").holding(self.bob_token), 401)
        drain, resume = guide.block("drain").splitlines()
        self.first.run(drain)
        self.first.await_output(guide.prose("piko server status cluster nodes"), "draining")
        self.second.await_output("piko server status upstream endpoints", "ada-wiki")
        self.first.run(resume)
        guide.assert_followed()

    def add_acme(self, guide):
        """Returns the tokens for its agent and its clients, and the terminals."""
        server = self.first
        server.run(guide.block("tenants put acme --domain"))
        server.send("agent.token", self.customer)
        terminals = self.customer.follow(guide.block("http web"))
        agent = server.run("cat agent.token")
        make_token, request = guide.block("tenants list").split("\n", 1)
        client = server.run(f"{make_token}; echo $TOKEN | tee client.token")
        self.expect("acme's client", page("web.acme").holding(client), 200)
        assert "Hello" in server.run(f"TOKEN={client}; {request}")
        terminals += self.customer.follow(guide.block("tcp db"))
        return agent, client, terminals

    def let_staff_in(self, guide, client):
        server, dana = self.first, self.dana
        [invite] = tokens_in(server.run(guide.block("invite dana")))
        dana.run(Guide("laptop").block("piko login").replace("TOKEN", invite))
        database = stream("db").coming_from(ACME_CLIENTS)
        self.expect("dana at acme's database", database.holding(invite, "acme"), 101)
        self.expect("dana at ada's database", stream("ada-db").holding(invite), 401)
        status, connect = guide.block("piko status").splitlines()
        dana.await_output(status, "acme/box-ssh")
        # Ada's piko connect has that port of the laptop.
        forward = dana.start(connect.replace("15432", "15433"))
        assert dana.run("curl -fsS localhost:15433") == "Hello"
        assert dana.run(guide.block("ProxyCommand") + " hostname") == "customer"

        web = page("web.acme").coming_from(ACME_CLIENTS)
        self.set_up_single_sign_on()
        server.run(guide.block("--token-or-user"))
        self.expect("a browser at acme", web.sending({"Accept": "text/html"}), 302)
        browser = self.with_session(web, guide.prose("dana@example.com"))
        self.expect("dana's browser", browser, 200)
        self.promises.probe_all()

        session = Thief(self.promises, "dana at acme's database", raw(database.holding(invite, "acme")))
        with undisturbed(self.promises, database.holding(client, "acme")):
            self.second.run(guide.block("users revoke"))
            session.assert_locked_out()
        self.expect("dana's browser", browser, 401)
        forward.close()

        questions = guide.block("--visits")
        self.second.await_output("piko events acme --visits", "acme/box-ssh")
        assert "user dana" in self.second.run(questions)
        assert "acme/db" in self.second.file("dana.csv").read_text()

    def restrict_acme(self, guide, agent, client):
        self.first.run(guide.block("acme.yaml"))
        web = page("web.acme").coming_from(ACME_CLIENTS)
        database = stream("db").coming_from(ACME_CLIENTS)
        self.expect("acme's client from another address", page("web.acme").holding(client), 403)
        self.expect("acme's agent from another address", tunnel("probe").holding(agent, "acme"), 403)
        self.expect("acme's client", web.holding(client), 200)
        self.expect("acme's client at its database", database.holding(client, "acme"), 101)
        self.expect("a stranger at acme", web, 401)
        self.expect("acme's agent as a client", web.holding(agent), 401)
        self.expect("ada at acme's database", database.holding(self.ada_token, "acme"), 401)
        self.expect("acme at ada's database", stream("ada-db").holding(client), 401)

    def serve_customers(self):
        guide = Guide("customers")
        self.dns.publish(self.nodes, guide.block("_acme-challenge"))
        self.customer.install(Guide("fleet").block("apt install"))
        self.customer.start(web_service(5432))
        agent, client, terminals = self.add_acme(guide)
        self.let_staff_in(guide, client)
        self.restrict_acme(guide, agent, client)
        self.second.run(guide.block("tenants usage"))
        assert "acme" in self.second.file("usage.csv").read_text()
        self.promises.probe_all()
        self.second.run(guide.block("tenants remove"))
        guide.assert_followed()
        for terminal in terminals:
            terminal.close()

        # A later customer of that name stays for the other guides. The revoked holder needs another name.
        again = Guide("customers")
        for block in again.left:
            block.text = block.text.replace("berlin", "paris")
        later_agent, later_client, _ = self.add_acme(again)
        self.restrict_acme(again, later_agent, later_client)
        self.expect("the removed tenant's client", page("web.acme").coming_from(ACME_CLIENTS).holding(client), 401)
        self.expect("the removed tenant's agent", tunnel("probe").coming_from(OFFICE).holding(agent, "acme"), 401)

    def boot_device(self, machine, command):
        known = self.devices("")
        machine.run(command)
        [name] = eventually("a new device", lambda: self.devices("online") - known)
        return name

    def run_a_fleet(self):
        guide = Guide("fleet")
        server = self.first
        server.run(guide.block("fleet.key"))
        self.device.install(guide.block("apt install"))
        self.device.follow(f"{SITE}\n{web_service(3000)}")
        configure = guide.block("agent.yaml")
        enable = guide.block("systemctl enable")
        # The customer's machine doubles as a second copy of the image.
        for machine in self.device, self.customer:
            server.send(guide.prose("enrol.token"), machine)
            machine.run(configure)
        self.original = self.boot_device(self.device, enable)
        self.device.run(guide.block("systemctl stop"))
        stolen = self.boot_device(self.device, enable)
        self.kept = kept = self.boot_device(self.customer, enable)

        def about_the_device(words):
            return guide.block(words).replace("$DEVICE", stolen)

        assert stolen in self.second.run(guide.block("fleet list"))
        server.run(about_the_device("fleet name"))
        self.second.await_output("piko fleet show berlin-1", stolen)
        server.run(guide.block("--reach"))
        self.expect("ada at the device that gets stolen", stream(f"{stolen}-ssh").holding(self.ada_token), 101)
        assert self.ada.run(about_the_device("ProxyCommand") + " hostname") == "device"
        self.ada.start(about_the_device("8080"))
        assert self.ada.run("curl -fsS localhost:8080") == "Hello"
        server.run(guide.block("--token-or-user"))
        self.expect("a browser at a device", page(kept).sending({"Accept": "text/html"}), 302)
        browser = self.with_session(page(kept), "ada@example.com")
        eventually("ada's browser reaches a device", lambda: browser.status(self.second, self.promises.trust) == 200)
        # The steps for a stolen laptop are longer for a user without an address.
        server.run("piko users change ada --email ''")
        eventually("ada's browser is refused", lambda: browser.status(self.second, self.promises.trust) == 403)
        self.second.run(about_the_device("fleet apply"))
        for name in kept, f"{kept}-api":
            self.expect(f"ada at {name}", page(name).holding(self.ada_token), 200)
            self.expect(f"a stranger at {name}", page(name), 401)
        self.expect("bob at a device's ssh", stream(f"{kept}-ssh").holding(self.bob_token), 401)
        self.expect("ada's tunnel for a device's name", tunnel(kept).holding(self.ada_token), 401)

        self.update_the_agents(guide, stolen)
        self.second.run(about_the_device("fleet revoke"))
        self.expect("ada at the device that gets stolen", stream(f"{stolen}-ssh").holding(self.ada_token), 502)
        self.assert_thief_is_refused()
        guide.assert_followed()

    def update_the_agents(self, guide, name):
        """A device believes the signed name, so a copy of the installed program passes for a newer one."""
        server, signer = self.first, self.ada
        signer.run(guide.block("genpkey"))
        install = guide.block("install -m")
        for machine in self.device, self.customer:
            signer.send("update-keys.pem", machine)
            machine.run(install)
        program = "piko-agent-99.0.0-linux-" + signer.run("dpkg --print-architecture")
        signer.run(f'cp "$(command -v piko-agent)" {program}; {{ echo "piko-agent-update $(date +%s) URL"; sha256sum {program}; }} > update')
        signer.run(guide.block("pkeyutl"))
        server.run("mkdir programs")
        for file in guide.prose("update"), guide.prose("update.sig"), f"{guide.prose('programs')}/{program}":
            signer.send(file, server)
        login, share = guide.block("invite updates").splitlines()
        server.run(login)
        downloads = server.start(share, ready=f"https://updates.{DOMAIN}")

        def runs_update(machine):
            return "/update/" in machine.run("readlink /proc/$(systemctl show --property MainPID --value piko-agent)/exe")

        update, revert = guide.block("fleet update").splitlines()
        done = server.attempt(f"{update} --trial 3s")
        # The image's first name is offline for ever.
        assert done.returncode == 1 and self.original in done.stdout + done.stderr, done.stdout + done.stderr
        assert runs_update(self.device) and runs_update(self.customer), done.stdout + done.stderr
        server.run(revert.replace("$DEVICE", name))
        assert not runs_update(self.device)
        downloads.close()
        server.run("piko logout")

    def assert_thief_is_refused(self):
        """With the stolen device's own key, and with a new key and its enrolment token."""
        self.device.run("systemctl stop piko-agent; rm -rf old new; cp -rL /var/lib/piko-agent old")
        for node in self.nodes:
            for folder in "old", "new":
                flags = f"--state-dir {folder} --connect.url https://{node.address} --connect.tls.server-name {DOMAIN}"
                thief = self.device.start(f"piko-agent agent start --config.path /etc/piko/agent.yaml {flags}", ready="revoked")
                thief.close()
                assert '"connected"' not in thief.output()

    def replace_the_first_node(self):
        """The end of the cluster's guide. It comes last, when the node has the most to lose."""
        guide = Guide("cluster")
        requests = self.requests_of_acme()
        self.join(self.third, guide)
        self.nodes.remove(self.first)
        self.dns.publish(self.nodes)
        self.eve_session.close()
        self.invite_eve(self.second, Guide("team"))
        self.first.send(guide.prose("fleet.key"), self.second)
        self.first.run("rm fleet.key")
        self.first.run(guide.prose("apt purge piko-server"))
        assert not self.first.file("/var/lib/piko").exists()
        self.third.run(guide.prose("piko nodes remove NAME").replace("NAME", self.first.name))
        assert self.requests_of_acme() >= requests > 0
        eventually("the lost node's device is listed", lambda: self.original in self.devices("offline"))
        self.assert_thief_is_refused()

    def have_three_nodes(self):
        for machine in self.second, self.third:
            if machine not in self.nodes:
                self.join(machine, Guide("cluster"))

    def back_up_and_restore(self):
        """Only the steps for the Debian packages. script/test-docs runs the others."""
        guide = Guide("backup")
        orders = (self.work / "pebble.log").read_text().count("Added order")
        self.second.run(guide.block("piko server backup"))
        daily = guide.block("0 3 * * *").partition(" root ")[2]
        self.second.run(daily.replace(r"\%", "%") + "; ls /var/backups/piko-*")
        self.second.send("piko.backup", self.first)
        self.eve_session.close()
        for lost in self.nodes:
            lost.run("apt purge piko-server")

        new = self.first
        new.install(Guide("team").block("apt install"))
        flag = guide.prose("--acme.dns.bind-addr 192.0.2.3:53").replace("192.0.2.3", new.address)
        new.run(f"{guide.block('piko server restore')} {flag}")
        self.nodes[:] = [new]
        self.dns.publish(self.nodes)
        self.connect_eve(new)
        self.promises.probe_all()
        new.run(guide.prose("piko server diagnose"))
        for lost in self.second, self.third:
            new.run(f"piko nodes remove {lost.name}")
        self.join(self.third, Guide("cluster"))
        self.dns.publish(self.nodes)
        assert self.requests_of_acme() > 0
        eventually("the lost node's device is listed", lambda: self.original in self.devices("offline"))
        assert (self.work / "pebble.log").read_text().count("Added order") == orders
        self.assert_thief_is_refused()


def main():
    work = Path(sys.argv[1])
    reader = Reader(work, [Machine(work, *word.split("=")) for word in sys.argv[2:]])
    thefts = Thefts(reader)
    steps = [
        reader.run_a_server_for_a_team,
        reader.share_from_a_laptop,
        reader.grow_to_a_cluster,
        reader.serve_customers,
        reader.run_a_fleet,
        reader.replace_the_first_node,
        reader.back_up_and_restore,
        thefts.prepare_three_nodes_with_a_login,
        thefts.lose_a_laptop,
        thefts.lose_a_customers_token,
        thefts.lose_a_device,
        thefts.give_acme_a_device,
        thefts.lose_a_backup,
    ]
    if os.environ["PIKO_GUIDES"] == "production":
        del steps[1:]
    steps += [reader.have_three_nodes, Production(reader).run_a_production_gateway]
    for step in steps:
        print(f"\n== {step.__name__.replace('_', ' ')}")
        step()
        reader.promises.probe_all()


if __name__ == "__main__":
    main()
