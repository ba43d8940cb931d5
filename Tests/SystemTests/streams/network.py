"""A network namespace in which the agents' link, or a whole node, can go silent."""

import contextlib

from streams.site import NODE_HOSTS

# Agents reach the nodes under these addresses, which tell their packets from the visitors'.
LINK_HOSTS = ["127.0.1.1", "127.0.1.2"]
OLD_ADDRESS, NEW_ADDRESS = "10.89.0.1", "10.89.0.2"
ON_LINK = ["-m", "conntrack", "--ctorigdst", "127.0.1.0/24"]


class Network:
    def __init__(self, host):
        self.host = host
        for link, node in zip(LINK_HOSTS, NODE_HOSTS):
            host.run("iptables", "-t", "nat", "-A", "OUTPUT", "-d", link, "-j", "DNAT", "--to-destination", node)
        self._give_agents("127.0.2.1")

    def _give_agents(self, address):
        self.host.run("iptables", "-t", "nat", "-I", "POSTROUTING", *ON_LINK, "-j", "SNAT", "--to-source", address)

    @contextlib.contextmanager
    def dropping(self, *match):
        self.host.run("iptables", "-I", "INPUT", *match, "-j", "DROP")
        yield
        self.host.run("iptables", "-D", "INPUT", *match, "-j", "DROP")

    def silent_link(self):
        return self.dropping(*ON_LINK)

    def forget_mappings(self):
        """The agents' router gets a new address. Their old connections draw resets, and the nodes hear nothing."""
        self._give_agents("127.0.2.2")
        old = ["iptables", "-I", "INPUT", "-p", "tcp", "-m", "conntrack", "--ctrepldst", "127.0.2.1"]
        self.host.run(*old, "--ctdir", "ORIGINAL", "-j", "REJECT", "--reject-with", "tcp-reset")
        self.host.run(*old, "--ctdir", "REPLY", "!", "--tcp-flags", "RST", "RST", "-j", "DROP")

    def prefer_address(self, address):
        """The agents' machine gets a further address, and uses it for new connections."""
        self.host.run("ip", "address", "add", f"{address}/32", "dev", "lo")
        self.host.run("ip", "route", "replace", "local", "127.0.1.0/24", "dev", "lo", "src", address, "table", "local")

    def remove_address(self, address):
        self.host.run("ip", "address", "delete", f"{address}/32", "dev", "lo")

    def unplug(self, node):
        """Nothing reaches the node's main port any more, and nothing comes from it."""
        host, port = node.address
        self.host.run("iptables", "-I", "INPUT", "-p", "tcp", "-m", "conntrack", "--ctreplsrc", host, "--ctreplsrcport", port, "-j", "DROP")
