// The cluster's other nodes: those with a record, and those that only gossip knows. Pure.

package import PikoDocuments
package import PikoGossip
package import PikoRecords

/// The one answer to "who should be here, and who is?".
package struct Roster: Equatable {
    package struct Entry: Equatable {
        package var member: MemberRecord
        package var state: MemberState
        /// Without a record, the node is forgotten a minute after it has gone.
        package var hasRecord: Bool

        package init(member: MemberRecord, state: MemberState, hasRecord: Bool) {
            self.member = member
            self.state = state
            self.hasRecord = hasRecord
        }

        package var id: String { member.id }
        package var key: RecordKey { member.key }
    }

    /// Sorted by ID.
    package private(set) var others: [Entry] = []

    package init() {}

    /// `isRemoved`: whether a node's record was deleted.
    package init(own: String, records: [String: MemberRecord], gossip: [String: GossipNode], isRemoved: (String) -> Bool) {
        for id in Set(records.keys).union(gossip.keys).sorted() where id != own {
            let record = records[id]
            let state = Self.state(gossip[id]?.status, hasStopped: record?.stopped != nil)
            if !state.isLive, isRemoved(id) { continue }
            let heard = gossip[id].map { MemberRecord($0, host: record?.host ?? "") }
            guard let member = state.isLive ? heard : record ?? heard else { continue }
            others.append(Entry(member: member, state: state, hasRecord: record != nil))
        }
    }

    private static func state(_ status: GossipNodeStatus?, hasStopped: Bool) -> MemberState {
        switch status {
        case .active: .active
        case .draining: .draining
        case .left: .stopped
        case .unreachable, nil: hasStopped ? .stopped : .unreachable
        }
    }

    package subscript(id: String) -> Entry? { others.first { $0.id == id } }

    package var live: [Entry] { others.filter(\.state.isLive) }

    package func ids(_ state: MemberState) -> [String] { others.filter { $0.state == state }.map(\.id) }

    /// The node's ID and its machine, for messages.
    package func label(_ id: String) -> String { self[id].map { "\(id) (\($0.member.machine))" } ?? id }

    /// Whether this node does the chores that one node should do for all. In a partition, each side has such a node.
    package func isFirst(_ own: String) -> Bool { live.allSatisfy { own < $0.id } }
}
