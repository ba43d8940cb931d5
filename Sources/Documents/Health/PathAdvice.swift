// What commands and problems advise when nodes can't reach each other.

package enum PathAdvice {
    /// An agent stays with a node that serves it, even if the other nodes can't reach that node.
    package static let redundancy = "agents with --connect.redundancy 2 stay reachable through their second node"

    /// How a member of a cluster changes the address that other nodes connect to.
    package static let newAddress = """
        set cluster.gossip.advertise_addr (IP:PORT) and proxy.advertise_addr (IP) in node.yaml in its state folder, and restart it. \
        Without NAT, set cluster.gossip.bind_addr too
        """
}
