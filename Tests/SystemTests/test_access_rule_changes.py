"""Nodes take a changed rule one after another. Visitors whom both versions admit get through, and those whom both refuse never do."""

# ruff: noqa: F811

from support.domain import succeeds
from support.joined import DOMAIN, joined  # noqa: F401
from support.load import Load


class Visitors(Load):
    """Each client enters at its own node."""

    def __init__(self, nodes, name, status):
        self.nodes, self.status = nodes, status
        super().__init__(None, f"{name}.{DOMAIN}", clients=len(nodes))

    def connect(self, client):
        return self.nodes[client].connect(self.host)

    def ask(self, client, connection):
        answer = connection.request("POST", host=self.host, body=b"x")
        assert answer.status == self.status, answer
        return "close" not in answer.options()


def test_changes_at_either_node_fail_nobody_and_admit_no_stranger(joined, program, service):
    nodes = joined(2, workers=2).nodes
    flags = nodes[0].agent_flags(nodes[0].invite("ada"))
    for name in "ada-web", "ada-closed":
        program("agent", "http", name, service().port, *flags)
        nodes[1].wait_status(name)

    def apply(node, number):
        entries = [{"match": "ada-closed", "access": {"allow": [f"192.0.2.{number}"]}}]
        if number:
            # With more than address lists, a node cannot simply check another node's visitor again.
            entries.append({"match": "ada-web", "access": {"deny": [f"192.0.2.{number}"]}, "max_body_bytes": 100 + number})
        done = node.apply({"endpoints": entries})
        assert done.returncode == 0, done.stdout + done.stderr

    apply(nodes[0], 0)
    with Visitors(nodes, "ada-web", 200) as admitted, Visitors(nodes, "ada-closed", 403):
        for place, node in enumerate(nodes):
            apply(node, 1 + place)
            succeeds("rules", "add", "ada-web", "--allow-ip", "127.0.0.0/8", "--allow-ip", "198.51.100.1", *node.control)
            apply(node, 3 + place)
            succeeds("rules", "remove", "ada-web", *node.control)
            apply(node, 0)
            admitted.more(10)
