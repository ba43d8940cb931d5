"""Growing a server with a domain into a cluster, changing its shared settings, and removing machines."""

import contextlib
import json
import resource
import signal
import socket
import ssl
import subprocess
import time
from types import SimpleNamespace

import pytest
import yaml

import abilities
from clusters import Balancer
from peer.http1 import request, wait_until
from peer.secure import SecureAddress
from programs import BIN, Program
from support.confinement import is_sanitized
from support.domain import new_site, piko, succeeds  # noqa: F401
from support.joined import DEADLINE, DOMAIN, JoinedCluster, joined  # noqa: F401
from support.load import Load
from support.login_site import logged_in, provider  # noqa: F401
from support.logins import KEY, STAFF, entry
from support.ports import free_port

CLOSED = {"access": {"deny": ["0.0.0.0/0"]}}


@pytest.fixture
def share(program, service):
    port = service().port

    def start(node, token, endpoint, *flags, url="", until="^connected"):
        agent = program("agent", "http", endpoint, port, *node.agent_flags(token, url), "--access-log.disable", *flags)
        agent.expected_errors.append("connect failed")
        agent.wait_log(until)
        return agent

    return start


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    cluster = JoinedCluster(tmp_path_factory.mktemp("pair"))
    cluster.join()
    yield cluster
    cluster.close()


class Visitors(Load):
    def connect(self, client):
        return self.address.connect(self.host)

    def ask(self, client, connection):
        self.stopping.wait(0.01)
        return super().ask(client, connection) and client == 0


def problems(node):
    return " ".join(row["text"] for row in node.status("problems")["problems"] if row["problem"] == "configuration")


def contents(node):
    return {path: path.read_bytes() for pattern in ("*.yaml", "*.key", "files/*") for path in node.state.glob(pattern)}


def applies(node, settings):
    done = node.apply(settings)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def browser_target(node):
    """The test browser names no host in its handshakes."""
    address = SecureAddress(node.address, node.cluster.ca.file)
    address.context = SimpleNamespace(
        wrap_socket=lambda plain, **_: node.cluster.context.wrap_socket(plain, server_hostname=f"login.{DOMAIN}")
    )
    return SimpleNamespace(proxy=address)


def test_one_serving_machine_grows_to_three(joined, share, provider, tmp_path):  # noqa: F811
    (tmp_path / "login.key").write_text(KEY)
    (tmp_path / "fleet.key").write_text(succeeds("token", "key"))
    (tmp_path / "enrol").write_text(succeeds("fleet", "key", "--key-file", tmp_path / "fleet.key", "--prefix", "pump"))
    config = {
        "login": {"host": f"login.{DOMAIN}", "key_files": [f"{tmp_path}/login.key"], "providers": [entry(provider)]},
        "fleet": {"key_file": [f"{tmp_path}/fleet.key"]},
    }
    cluster = joined(1, config=config, acme=True, workers=2)
    first = cluster.nodes[0]
    first.server.wait_log("certificate issued", name=DOMAIN)
    ada = first.invite("ada", "--host", "shop.example.test")
    applies(first, {"endpoints": [{"match": "ada-staff", "login": STAFF}]})
    agent = share(first, ada, "ada", "--host", "shop.example.test")
    enrolment = ("--enrol.token-file", tmp_path / "enrol", "--state-dir", tmp_path / "device")
    device = share(first, "", "{device}", *enrolment)
    name = device.wait_log("^connected")["endpoint-id"]
    for host in ("ada", "shop.example.test"):
        first.wait_status(host)

    with Visitors(first, f"ada.{DOMAIN}", clients=2) as load:
        third = cluster.join(at=cluster.join())
        load.more(20)
    assert len(agent.logged("^connected")) == 1

    cluster.ca.targets["tls-alpn-01"] = [node.address for node in cluster.nodes]
    share(third, ada, "ada-staff")
    device.stop()
    assert share(third, "", "{device}", *enrolment).wait_log("^connected")["endpoint-id"] == name
    for node in cluster.nodes:
        for host, status in (("ada", 200), ("shop.example.test", 200), ("ada-staff", 401)):
            node.wait_status(host, status)
        assert not problems(node)
    logged_in(provider, *map(browser_target, cluster.nodes), url=f"https://ada-staff.{DOMAIN}/")
    assert len(cluster.ca.ordered()) == len(set(cluster.ca.ordered()))
    assert all(path.stat().st_mode & 0o077 == 0 for path in contents(third))
    assert str(tmp_path) not in (third.state / "shared.yaml").read_text()


@pytest.mark.parametrize("renews", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_everything_works_without_the_first_node(joined, share, renews):  # noqa: F811
    cluster = joined(1, acme=True)
    first, ca, old = cluster.nodes[0], cluster.ca, f"ada.{DOMAIN}"
    first.server.wait_log("certificate issued", name=DOMAIN)
    ada = first.invite("ada")
    second, third = cluster.join(), cluster.join()
    # This certificate is due for renewal within seconds. Its successor has an earlier start, because the CA backdates it.
    sign = ca.sign
    ca.sign = lambda name, key, *_, **__: sign(name, key, time.time() - 20, 36) if renews and name == old else sign(name, key)
    share(third, ada, "ada")
    third.wait_status("ada")
    ca.validates.clear()
    first.server.kill()
    ca.sign, ca.targets["tls-alpn-01"] = sign, [third.address]

    def certificate(node):
        with contextlib.suppress(ssl.SSLError), node.connect(old) as client:
            return client.socket.getpeercert(True)

    before = (None, certificate(third))
    assert second.server.stop() == 0
    second.start()
    ca.validates.set()
    cluster.settle()
    fourth = cluster.join(at=second)
    share(second, fourth.invite("bob"), "bob")
    for node in cluster.running:
        node.wait_status("bob")
        wait_until(lambda node=node: not renews or certificate(node) not in before, DEADLINE, node.server.tail, 0.2)
    assert ca.ordered().count(old) <= 3
    third.revoke("bob")
    second.wait_status("bob", 502)


def test_apply_reaches_all_nodes_and_names_differences(joined, share, tmp_path):  # noqa: F811
    cluster = joined(2, config={"endpoints": [{"match": "other", **CLOSED}]})
    first, second = cluster.nodes
    share(first, first.invite("ada"), "ada")
    second.wait_status("ada")
    done = second.apply({"endpoints": [{"match": "ada", **CLOSED}]})
    assert done.returncode == 1 and f"{second.id}: applied" in done.stdout and f"{first.id}: this node's own endpoints" in done.stdout
    assert second.get("ada").status == 403 and "endpoints" in problems(first)

    # Another invite must not spread the outdated file.
    first.invite_node()
    cluster.config.write_text("{}")
    assert first.run("reload").returncode == 0
    assert first.get("ada").status == 403
    wait_until(lambda: not problems(first), DEADLINE)

    assert second.server.stop() == 0
    page, port = tmp_path / "page", free_port()
    page.write_text("our page" + " ." * 30_000)
    proxy = {"error_page_file": str(page), "ports": [{"bind_addr": f"{first.host}:{port}", "route": "redirect"}]}
    assert "its own: acme.dns.hook" in applies(first, {"endpoints": [], "proxy": proxy, "acme": {"dns": {"hook": "/bin/true"}}})
    page.unlink()
    second.start()
    second.wait_status("ada")
    assert second.run("upgrade").returncode == 0
    assert second.get("nobody", headers=[("Accept", "text/html")]).body.startswith(b"our page")
    assert request((second.host, port), host=f"ada.{DOMAIN}").status == 308


@pytest.mark.parametrize(
    "settings, text",
    [
        ({"endpoint": []}, "unknown key"),
        ({"log": {"level": "debug"}}, "no setting that nodes share"),
        ({"server": None}, "can't be removed"),
        ({"endpoints": [{"match": "a", "login": STAFF}]}, "not in login.providers"),
        ({"proxy": {"error_page_file": "/nonexistent"}}, "No such file"),
        ({"proxy": {"error_page": "x" * 1_000_000}}, "the limit is"),
        # The first node's flag hides this mistake from it.
        ({"proxy": {"tls": {"cert": __file__}}}, "proxy.tls"),
    ],
    ids=range(7),
)
def test_wrong_settings_change_nothing(pair, settings, text):
    before = [contents(node) for node in pair.running]
    done = pair.nodes[0].apply(settings)
    assert done.returncode == 1 and text in done.stderr, done
    assert [contents(node) for node in pair.running] == before


def test_a_node_that_cannot_open_a_shared_port_keeps_its_settings(pair):
    first, second = pair.running
    second.server.expected_errors.append("not reloaded")
    before, port = contents(second), free_port()
    with socket.create_server((second.host, port)):
        done = first.apply({"proxy": {"ports": [{"bind_addr": f"this-node:{port}", "route": "redirect"}]}})
        assert done.returncode == 1 and f"{second.id}: cannot use the shared settings" in done.stdout, done
        assert contents(second) == before and "proxy.ports" in problems(second)
        applies(second, {"proxy": {"ports": None}})


def test_a_returning_node_serves_only_with_the_rules_that_it_missed(joined, share):  # noqa: F811
    first, second = joined(2).nodes
    share(first, first.invite("ada"), "ada")
    assert second.server.stop() == 0
    port = free_port()
    ports = [{"bind_addr": f"this-node:{port}", "route": "redirect"}]
    applies(first, {"endpoints": [{"match": "ada", **CLOSED}], "proxy": {"ports": ports}})
    with socket.create_server((second.host, port)):
        second.server = Program([BIN / "piko", "server", "--server.state-dir", second.state], name="returning node")
        second.server.expected_errors.append("not reloaded")
        second.server.wait_log("server ready")
        wait_until(lambda: "serves nobody" in problems(second), DEADLINE, second.server.tail, 0.1)
        assert "shared settings" in second.server.wait_log("this node serves no visitor")["err"]
        assert second.ask_admin("/ready").status == 503
        with pytest.raises(ConnectionRefusedError):
            second.get("ada")
    assert second.run("reload").returncode == 0
    wait_until(lambda: second.ask_admin("/ready").status == 200, DEADLINE, second.server.tail, 0.1)
    assert second.get("ada").status == 403


def test_join_says_when_the_node_listens_on_all_addresses(joined):  # noqa: F811
    cluster = joined(1)
    first, new = cluster.nodes[0], cluster.machine()
    words = first.invite_node()
    applies(first, {"proxy": {"bind_addr": f":{cluster.port}"}})
    # The first node has the port, so the new node ends without listening.
    assert "listens on all of its addresses" in piko("server", *words, "--address", new.host, *new.flags).stdout


def test_a_refused_join_changes_nothing(joined):  # noqa: F811
    cluster = joined(1)
    first, new, late = cluster.nodes[0], cluster.machine(), cluster.machine()
    assert "is not this machine's IP address" in first.run("invite-node", "--address", "nonsense").stderr
    assert not (first.state / "cluster.key").exists()
    expired = first.invite_node("--ttl", "1ms")[-1]
    _, address, _, token = first.invite_node()

    def refused(text, *flags, at=address, before=(), **options):
        words = [*before, BIN / "piko", "server", "join", at, "--token", token, "--address", late.host, *late.flags, *flags]
        done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=DEADLINE, check=False, **options)
        assert done.returncode == 1 and text in done.stderr and not late.state.exists(), done

    def small_disk():
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_FSIZE, (4096, 4096))

    refused("incomplete", "--token", token[:-2])
    refused("has expired", "--token", expired)
    refused("no answer", at=f"127.0.0.1:{free_port()}")
    refused("already has a node's state", "--server.state-dir", first.state)
    refused("cannot open the gossip port", "--address", first.host)
    refused("free disk space", preexec_fn=small_disk)
    # A sanitized program hangs under faketime.
    clocks = [] if is_sanitized() else ["+1h"]
    for clock in clocks:
        refused("s ahead", before=("faketime", "--exclude-monotonic", "-f", clock))
    refused("The token is used now", "--token", first.invite_node()[-1], "--proxy.tls.cert", "/nonexistent")
    new.start("join", address, "--token", token, "--address", new.host, *new.flags)
    refused("has been used")
    assert f"\npiko_cluster_joins_refused_total {2 + len(clocks)}\n".encode() in first.ask_admin("/metrics").body
    refused("does not know this token", "--token", first.invite_node()[-1], at=f"{new.host}:{cluster.gossip_port}")

    new.server.kill()
    (new.state / "shared.yaml").unlink()
    assert "shared.yaml: is missing" in piko("server", "--server.state-dir", new.state).stderr


def test_an_agent_reaches_two_nodes_behind_one_url(pair, share, peers):
    first, second = pair.running
    balancer = Balancer(peers, [first.address])
    url = f"https://127.0.0.1:{balancer.address[1]}"
    agent = share(first, first.invite("twice"), "twice", "--connect.redundancy", 2, url=url, until="connect failed")
    assert "needs another node" in agent.log
    balancer.targets.append(second.address)
    wait_until(lambda: [node.status("upstream/endpoints") for node in pair.running] == [{"twice": 1}] * 2, DEADLINE, agent.tail)
    agent.stop()
    balancer.close()


def test_an_agent_reaches_each_address_of_a_name(new_node, program, service):
    port = free_port()
    abilities.IPV6.require()
    addresses = {f"127.0.0.1:{port}", f"[::1]:{port}"}
    for address in addresses:
        new_node(workers=1, arguments=["--upstream.bind-addr", address])
    agent = program("agent", "http", "web", service().port, "--connect.url", f"http://localhost:{port}", "--connect.redundancy", 2)
    wait_until(lambda: {line["addr"] for line in agent.logged("^connected")} == addresses, DEADLINE, agent.tail)


def test_new_keys_lock_a_machine_out(joined, share):  # noqa: F811
    cluster = joined(2)
    stolen, kept = cluster.nodes
    ada, unused = stolen.invite("ada"), kept.invite_node()
    agent = share(kept, ada, "ada")
    assert "--yes" in kept.run("new-keys").stderr
    done = kept.run("new-keys", "--yes")
    assert done.returncode == 0 and stolen.id in done.stdout and "proxy.tls.key" in done.stdout, done
    assert all(path.read_bytes().strip() != (stolen.state / path.name).read_bytes().strip() for path in kept.state.glob("*.key"))
    assert "401" in agent.wait_log("connect failed")["err"]
    spare = cluster.machine()
    assert "does not know this token" in piko("server", *unused, "--address", spare.host, *spare.flags).stderr
    spare.start(*kept.invite_node(), "--address", spare.host, *spare.flags)
    share(spare, kept.invite("ada"), "ada")
    kept.wait_status("ada")
    assert stolen.id not in json.dumps(spare.status("cluster/nodes")) and spare.id not in json.dumps(stolen.status("cluster/nodes"))
    assert not problems(kept) + problems(spare)


def test_one_key_turns_on_the_proxy_protocol_for_all_public_ports(tmp_path):
    flags = ("--domain", DOMAIN, "--acme.accept-terms", "--server.state-dir", tmp_path, "--trusted-proxies", "10.0.0.9")
    config = yaml.safe_load(succeeds("server", "check", *flags, "--proxy.proxy-protocol"))
    assert config["upstream"]["proxy_protocol"] and config["proxy.ports"][0]["proxy_protocol"]


def test_a_deleted_key_does_not_come_back_from_the_cluster_key(new_site):  # noqa: F811
    site = new_site("--cluster.gossip.secret-keys", KEY)
    site.invite("ada")
    site.stop()
    keys = {path: path.read_bytes() for path in (site.state / "agents.key", site.state / "clients.key")}
    for path in keys:
        path.unlink()
    site.start()
    site.server.expected_errors.append("stored state was lost")
    assert all(path.read_bytes() != old for path, old in keys.items())


@pytest.mark.parametrize("is_shared", [True, False])
@pytest.mark.parametrize("setting", ["keys", "key_files"])
def test_a_new_login_key_ends_logins_on_all_nodes(joined, share, provider, tmp_path, setting, is_shared):  # noqa: F811
    """The steps after a theft in docs/owners.md."""
    (tmp_path / "old.key").write_text(KEY)
    (tmp_path / "new.key").write_text(succeeds("token", "key"))
    login = {"host": f"login.{DOMAIN}", "providers": [entry(provider)]}
    old = {"login": {**login, setting: [KEY if setting == "keys" else f"{tmp_path}/old.key"]}}
    cluster = joined(2, config={} if is_shared else old)
    first, second = cluster.nodes
    if is_shared:
        applies(first, old)
    share(first, first.invite("ada"), "ada")
    second.wait_status("ada")
    applies(first, {"endpoints": [{"match": "ada", "login": STAFF}]})
    host = f"ada.{DOMAIN}"

    def log_in():
        return logged_in(provider, *map(browser_target, cluster.nodes), url=f"https://{host}/").cookies(host)

    def statuses(cookies):
        return {node.get(host, headers=cookies).status for node in cluster.nodes}

    stolen = log_in()
    assert statuses(stolen) == {200}
    done = second.apply({"login": {"key_files": [f"{tmp_path}/new.key"], "keys": None}})
    assert done.returncode == (0 if is_shared else 1), done
    if not is_shared:
        assert f"login.{setting}" in done.stdout + done.stderr
        cluster.config.write_text(json.dumps({**yaml.safe_load(cluster.config.read_text()), "login": login}))
        succeeds("server", "reload", *first.control)
    assert statuses(stolen) == {401}
    fresh = log_in()

    (tmp_path / "new.key").unlink()
    assert second.server.stop() == 0
    second.start()
    wait_until(lambda: statuses(fresh) == {200}, DEADLINE, second.server.tail, 0.1)
    assert statuses(stolen) == {401}
