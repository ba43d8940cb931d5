"""Servers in pods, behind a proxy and behind NAT. script/check kubernetes covers real pods."""
# ruff: noqa: F811

import json
import subprocess

import pytest

import abilities
from peer.http1 import request, wait_until
from programs import BIN, SLOW
from support.domain import own_certificate, piko, succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster, Member, joined  # noqa: F401
from support.ports import free_port

CLOSED = {"access": {"allow": ["192.0.2.0/24"]}}


class Pod:
    """A node with a file like the chart's, in a release that waits for a backup."""

    def __init__(self, cluster: JoinedCluster) -> None:
        self.node = node = cluster.machine()
        folder = cluster.folder
        node.state.mkdir(0o700)
        (folder / "release.key").write_text("the-key-of-the-new-release-0123456789")
        self.file = folder / f"{node.host}.yaml"
        self.environment = {"PIKO_RESTORE_CONFIG": str(self.file), "PIKO_RECORDS_KEY_FILE": f"{folder}/release.key"}
        self.settings = {
            "server.domain": DOMAIN,
            "server.state_dir": str(node.state),
            "proxy.bind_addr": f"{node.host}:{cluster.port}",
            "proxy.ports": [],
            "proxy.timeout": "40s",
            "proxy.tls": {"cert": f"{folder}/wildcard", "key": f"{folder}/key", "certs": [f"{folder}/apex:{folder}/key"]},
            "cluster.join": [f"127.0.0.2:{cluster.gossip_port}"],
            "cluster.gossip": {"bind_addr": f"{node.host}:{cluster.gossip_port}", "secret_key_files": [f"{folder}/release.key"]},
        }
        self.configure({})

    def configure(self, more: dict[str, object]) -> None:
        self.file.write_text(json.dumps(self.settings | more))

    def restore(self, *words: object) -> subprocess.CompletedProcess[str]:
        done: subprocess.CompletedProcess[str] = piko("server", "restore", *words, environment=self.environment)
        return done

    def start(self) -> Member:
        assert self.restore("--wait", "-").returncode == 0
        self.node.start("--config.path", self.file, *self.node.flags, environment=self.environment)
        return self.node


def test_a_machine_moves_into_pods(joined, program, service, tmp_path):
    cluster = joined(1)
    old, backup = cluster.nodes[0], tmp_path / "piko.backup"
    ada = old.invite("ada")
    cluster.config.write_text(json.dumps({"endpoints": [{"match": "ada-private", **CLOSED}], "cluster.gossip.bind_addr": "127.0.0.1:0"}))
    assert old.run("reload").returncode == 0
    assert old.run("backup", backup).returncode == 0
    old.server.kill()

    first, second = Pod(cluster), Pod(cluster)
    for values, text in [({"server.domain": "other.localhost"}, "has the domain"), ({"endpoints": []}, "would lose a guard")]:
        first.configure(values)
        done = first.restore(backup)
        assert done.returncode == 1 and text in done.stderr and not list(first.node.state.iterdir()), done
    first.configure({})
    done = first.restore(backup)
    assert done.returncode == 0, done
    first.start()
    assert all("already has" in pod.restore(backup).stderr for pod in (first, second))

    # This pod has never seen the backup.
    node = second.start()
    for name, status in ("ada", 200), ("ada-private", 403):
        program("agent", "http", name, service().port, *node.agent_flags(ada)).wait_log("^connected")
        node.wait_status(name, status)

    for key, value in ("proxy.timeout", "5s"), ("proxy.timeout", None), ("log.level", "debug"), ("server.domain", DOMAIN):
        done = node.apply({"endpoints": [], key: value})
        assert done.returncode == 1 and f"{key}: set this" in done.stderr and node.get("ada-private").status == 403, done
    assert node.apply({"endpoints": [], "proxy.timeout": "40s"}).returncode == 0
    first.node.wait_status("ada-private")


def test_a_domain_behind_a_proxy_that_ends_tls(program, service, tmp_path):
    proxy, upstream = free_port(), free_port()
    state = ["--server.state-dir", tmp_path]
    needed = ["--trusted-proxies=127.0.0.1/32", f"--proxy.public-url=https://*.{DOMAIN}"]
    needed += [f"--proxy.bind-addr=127.0.0.1:{proxy}", f"--upstream.bind-addr=127.0.0.1:{upstream}"]
    for flags in [*(set(needed) - {one} for one in needed), [*needed, "--proxy.tls.cert=", "--proxy.tls.key="]]:
        # A domain below localhost would get a certificate of its own.
        words = [word.replace(DOMAIN, "piko.test") for word in ("--domain", DOMAIN, *flags)]
        assert piko("server", "check", *state, *words).returncode == 1, flags
    local = ["--admin.bind-addr=127.0.0.1:0", "--cluster.gossip.bind-addr=127.0.0.1:0", f"--server.control-socket={tmp_path}/s"]
    program("server", "--domain", DOMAIN, *state, *needed, *local, "--server.workers=1").wait_log("server ready")
    *words, invite = succeeds("users", "invite", "ada", local[-1]).split()
    assert words == ["piko", "login", f"https://{DOMAIN}", "--token"]
    connect = ["--connect.url", f"http://127.0.0.1:{upstream}", "--connect.token", invite.split("~")[0]]
    program("agent", "http", "ada", service().port, *connect).wait_log("^connected")
    assert request(("127.0.0.1", proxy), host=f"ada.{DOMAIN}").status == 200
    assert request(("127.0.0.1", upstream), target="/piko/v1/upstream/ada", host=DOMAIN).status == 401


def test_a_tenants_agent_shows_its_address_and_access(joined, service, tmp_path):
    node = joined(1).nodes[0]
    for name, flags, access in ("closed", [], "clients with a token"), ("open", ["--public"], "public"):
        succeeds("tenants", "put", name, "--domain", f"{name}.test", *flags, *node.control)
        token = succeeds("tenants", "token", name, *node.control).strip()
        words = [BIN / "piko", "agent", "http", "web", service().port, *node.agent_flags(token), "--connect.tenant-id", name]
        screen = tmp_path / name
        with screen.open("w") as file, subprocess.Popen([*map(str, words), "--log.format=plain"], stdout=file, stderr=file) as agent:
            try:
                wait_until(lambda screen=screen: "Access: " in screen.read_text(), DEADLINE, screen.read_text)
            finally:
                agent.terminate()
        assert f"Access: {access}" in screen.read_text() and f"https://web.{name}.test:{node.cluster.port}" in screen.read_text()


def test_a_name_server_behind_nat_is_told_to_use_its_own_address(joined):
    node = joined(1, "--acme.dns.bind-addr", "192.0.2.1:5353", acme=True).nodes[0]
    wait_until(lambda: "hostname -I" in json.dumps(node.status("problems")), DEADLINE, lambda: str(node.status("problems")))


@pytest.mark.parametrize("addresses, results", [(["10.1.0.1"], []), (["10.1.0.1", "10.1.0.2"], ["fail"]), (["10.1.0.2"], ["warn"])])
def test_diagnose_finds_a_dead_node_in_dns(tmp_path, addresses, results):
    apart = ["unshare", "--net", "--mount"]
    abilities.NAMESPACES.require()
    abilities.PROGRAMS["ip"].require()
    (tmp_path / "hosts").write_text("".join(f"{address} piko.test forward.piko.test\n" for address in addresses))
    script = f'mount --bind {tmp_path}/hosts /etc/hosts && ip link set lo up && ip address add 10.1.0.1/24 dev lo && exec "$@"'
    words = [BIN / "piko", "server", "diagnose", "--domain=piko.test", *own_certificate(), f"--server.state-dir={tmp_path}"]
    words += [f"--server.control-socket={tmp_path}/s", "--output=json"]
    done = subprocess.run([*apart, "sh", "-c", script, "sh", *words], capture_output=True, timeout=60 * SLOW)
    assert [check["result"] for check in json.loads(done.stdout)["checks"] if "which does not answer" in check["found"]] == results
