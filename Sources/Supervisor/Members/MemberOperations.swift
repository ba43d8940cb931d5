// /api/v1/nodes: the members of the cluster.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoRecords

struct MemberOperations: OperationSource {
    let membership: Membership
    let records: RecordStore

    var operations: [Operation] {
        [
            Operation(
                "listNodes", .get("nodes"), for: .visitor, parameters: ListQuery.parameters(MemberState.self),
                "List the nodes, including those that are down.", run: list),
            Operation(
                "removeNode", .delete("nodes/{name}"), audit: "node.remove",
                "Remove a node that is down, by its ID or host name. Its usage totals and devices stay.", run: remove),
        ]
    }

    private var all: [Roster.Entry] { [membership.own] + records.roster.others.filter { $0.state.isLive || !records.isRemoved($0.id) } }

    private func list(_ call: Call<NoInput, Page<MemberDocument>>) throws {
        let query = try ListQuery(call.query, states: MemberState.words)
        let found = all.filter { query.matches([$0.id, $0.member.host, $0.member.gossipAddress], state: $0.state.rawValue) }
        call.reply(query.page(found, key: \.id, document: document))
    }

    private func remove(_ call: Call<NoInput, DoneDocument>) throws {
        let named = all.first { $0.id == call.name }.map { [$0] } ?? all.filter { $0.member.host == call.name }
        if named.isEmpty { throw Refusal(.unknown, "no node is called \(call.name); piko nodes list shows them") }
        let absent = named.filter { !$0.state.isLive }
        guard let node = absent.first else { throw Refusal(.conflict, "\(call.name) is running; stop it first") }
        guard absent.count == 1 else {
            throw Refusal(.conflict, "several nodes are called \(call.name); name one of \(absent.map(\.id).joined(separator: ", "))")
        }
        var answer = DoneDocument()
        answer.receipt.warn("the machine still has the cluster's keys; erase its disk, or else run piko server new-keys")
        // Unlike a deletion, this also marks a node that has no record.
        records.write([.restrict(node.key, nil)]) {
            call.reply(answer, audit: AuditEntry(object: node.id, detail: node.member.machine), after: $0)
        }
    }

    private func document(_ entry: Roster.Entry) -> MemberDocument {
        var document = MemberDocument()
        document.id = entry.id
        document.host = entry.member.host
        document.state = entry.state
        document.gossipAddress = entry.member.gossipAddress
        document.proxyAddress = entry.member.proxyAddress
        document.version = String(entry.member.version.prefix { $0 != "+" })
        document.lastSeen = membership.lastSeen(entry).map(DateTime.init(unixSeconds:))
        document.isLasting = entry.hasRecord
        return document
    }
}
