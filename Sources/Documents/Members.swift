// The nodes of a cluster.

package enum MemberState: String, FieldWord, Sendable {
    case active, draining, unreachable, stopped

    package var isLive: Bool { self == .active || self == .draining }
}

package struct MemberDocument: Document {
    package var id = ""
    package var host = ""
    package var state = MemberState.active
    package var gossipAddress = ""
    package var proxyAddress = ""
    package var version = ""
    package var lastSeen: DateTime?
    package var isLasting = false

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("id", &id)
        fields.map("host", &host, "The machine's host name, if it is known.")
        fields.map("state", &state)
        fields.map("gossip_addr", &gossipAddress)
        fields.map("proxy_addr", &proxyAddress)
        fields.map("version", &version)
        fields.map("last_seen", &lastSeen, "Null while it is live, or if the answering node has never seen it.")
        fields.map("lasting", &isLasting, "Whether it stays in the list until it is removed.")
    }
}
