"""What newcomers and operators are told at a start: open ports, mistakes in a file, services that are not there; and the state of the whole cluster."""

import subprocess


import abilities
from clusters import status_command, wait_all_active
from peer import agent as agents
from peer.http1 import request, wait_until
from programs import BIN, SLOW
from support.confinement import with_hosts
from support.terminal import Terminal


def test_open_ports_are_named(new_node):
    """Each with what anyone can do there. Those of this machine alone are no risk."""
    node = new_node(host="0.0.0.0", config="upstream: {auth: {hmac_secret_key: 'a secret that is long enough, and rather random'}}\n")
    line = node.wait_log("ports are open to the network without a token")
    assert line["level"] == "warn" and line["proxy"].endswith("anyone can send requests to every endpoint") and "admin" in line and "upstream" not in line, line
    assert not new_node().logged("ports are open")


def test_two_services_with_one_name(node, program, tmp_path, endpoint):
    path = tmp_path / "agent.yaml"
    path.write_text(f"connect: {{url: '{node.upstream_url}'}}\nlisteners:\n- {{endpoint_id: {endpoint}, addr: 1}}\n- {{endpoint_id: {endpoint}, addr: 2}}\n"
                    f"- {{endpoint_id: {endpoint}-other, addr: 1}}\n")
    done = subprocess.run([BIN / "piko", "agent", "check", "--config.path", path], capture_output=True, text=True)
    assert done.returncode == 0 and done.stdout.count("# Warning:") == 1 and f'both serve "{endpoint}"' in done.stdout, done
    agent = program("agent", "start", "--config.path", path)
    assert agent.wait_log("probably a mistake in the configuration")["key"] == "listeners.1.endpoint_id"


def test_at_a_terminal(node, service, endpoint):
    """A request is a short line, whatever its headers; and the agent says at once that nothing listens at the service's port."""
    target = service(agents.Recorder())
    agent = Terminal("agent", "http", endpoint, target.port, "--connect.url", node.upstream_url)
    try:
        agent.wait("connected")
        assert request(node.proxy, target="/cart?secret=1", host="shop.example.com", headers=[("x-piko-endpoint", endpoint), ("X-Long", "x" * 900)]).status == 200
        line = agent.wait(rf"[^\n]* request 200 GET shop\.example\.com/cart [^\n]*endpoint-id={endpoint}[^\n]*\n").group()
        assert len(line) < 160 and "secret" not in line, line
        assert "does not answer" not in agent.text
    finally:
        agent.end()
    agent = Terminal("agent", "http", endpoint, 1, "--connect.url", node.upstream_url)
    try:
        agent.wait("the service does not answer yet")
        wait_until(lambda: request(node.proxy, host=f"{endpoint}.example.com").get("x-piko-cause") == "service_unreachable", 20 * SLOW, "the agent")
        agent.wait(r"request 502 GET [^\n]*cause=service_unreachable")
    finally:
        agent.end()


def test_status_of_the_whole_cluster(clusters, tunnel, real_agent, endpoint, host):
    """One command, asked of any node: failing endpoints first, nothing counted twice, endpoints without agents still there."""
    first = clusters.node()
    second = clusters.node(join=[first])
    wait_all_active([first, second])

    def endpoints(node, *words):
        return status_command(node, "endpoints", *words)[0]
    tunnel(second, name="a-good-one")
    agent = real_agent(second.upstream, "http", endpoint, 1)
    wait_until(lambda: request(first.proxy, host=host).get("x-piko-cause") == "service_unreachable", 20 * SLOW, "the agent through the other node")
    for node in (first, second):
        wait_until(lambda: [(one["endpoint"], one["state"], one["agents"], one["nodes"]) for one in endpoints(node)]
                   == [(endpoint, "failing", 1, second.id), ("a-good-one", "serving", 1, second.id)], 10 * SLOW, lambda: endpoints(node))
    assert endpoints(first)[0]["cause"] == "service_unreachable" and endpoints(first)[0]["errors"] == endpoints(first)[0]["requests"]
    agent.stop()
    wait_until(lambda: endpoints(first)[0]["state"] == "offline" and endpoints(first)[0]["offline_since"], 10 * SLOW, lambda: endpoints(first))
    assert endpoints(first, "--forward", second.id)[0]["endpoint"] == endpoint
    done = subprocess.run([BIN / "piko", "server", "status", "cluster", "node", "foo", "--server.url", f"http://{first.admin[0]}:{first.admin[1]}"], capture_output=True, text=True)
    assert done.returncode == 1 and 'no such node "foo" in this cluster' in done.stderr


def test_a_name_under_localhost(node, tunnel, endpoint):
    tunnel(node)
    assert request(node.proxy, host=f"{endpoint}.localhost:{node.proxy[1]}").status == 200


@abilities.NAMESPACES.needed
def test_one_name_for_several_nodes(new_node, real_agent, service, endpoint, host, tmp_path):
    """When its node dies, the agent moves to another address of the name."""
    first = new_node(workers=1, host="127.0.0.2")
    nodes = [first, new_node(workers=1, host="127.0.0.3", ports=(0, first.upstream[1], 0))]
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.2 piko.test\n127.0.0.3 piko.test\n")
    real_agent(f"http://piko.test:{first.upstream[1]}", "http", endpoint, f"127.0.0.1:{service().port}", "--connect.proxy-url", "none",
               before_exec=lambda: with_hosts(hosts))
    used, other = sorted(nodes, key=lambda one: request(one.proxy, host=host).status)
    used.kill()
    wait_until(lambda: request(other.proxy, host=host).status == 200, 20 * SLOW, "the agent at the other node")
