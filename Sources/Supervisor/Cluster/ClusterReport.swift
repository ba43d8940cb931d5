// What the node says of its cluster on the admin port: documents and metrics, made here because only the supervisor knows, and
// served by a worker.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoReactor
import PikoTelemetry

struct ClusterReport {
    let cluster: Cluster
    let records: RecordStore

    private var machine: GossipMachine { cluster.machine }
    private var loop: Loop { cluster.loop }

    func report(_ path: String) -> Report {
        let parts = path.split(separator: "/", maxSplits: 2, omittingEmptySubsequences: false).map { String($0) }
        switch parts.count {
        case 1 where path == "metrics": return ClusterMetrics(cluster: cluster, nodes: members).report
        case 2 where path == "cluster/nodes": return Report(.array(members.map(summary)))
        case 2 where path == "gossip/nodes": return Report(.array(sortedNodes.map { .object(gossipMembers($0)) }))
        case 3 where parts[0] == "cluster" && parts[1] == "nodes":
            guard let view = view(parts[2]) ?? members.first(where: { $0.node.id == parts[2] }) else { return Report(status: 404) }
            return view.endpoints > Report.entriesMax ? .tooLong : Report(.object(detail(view)))
        case 3 where parts[0] == "gossip" && parts[1] == "nodes":
            guard let view = view(parts[2]) else { return Report(status: 404) }
            guard view.endpoints + view.removedEntries <= Report.entriesMax else { return .tooLong }
            return Report(.object(gossipMembers(view) + [JSONMember("Entries", entries(of: view))]))
        default: return Report(status: 404)
        }
    }

    private var sortedNodes: [GossipNodeView] {
        machine.nodes(now: loop.now).sorted { $0.node.id < $1.node.id }
    }

    /// Gossip's nodes without the removed ones, and the unreachable members that gossip has forgotten.
    private var members: [GossipNodeView] {
        var views = sortedNodes.filter { $0.node.status != .unreachable || !records.isRemoved($0.node.id) }
        for entry in records.roster.others where entry.hasRecord && entry.state == .unreachable && !cluster.knows(entry.id) {
            var node = GossipNode(id: entry.id, incarnation: 0, address: GossipAddress(entry.member.gossipAddress), status: .unreachable)
            node.proxyAddress = entry.member.proxyAddress
            views.append(GossipNodeView(node: node, entryVersion: 0, endpoints: 0, listeners: 0, removedEntries: 0, expiresIn: nil))
        }
        return views.sorted { $0.node.id < $1.node.id }
    }

    /// A cluster without records of members knows no host names.
    private func host(_ view: GossipNodeView) -> [JSONMember] {
        records.members.isEmpty ? [] : [JSONMember("host", .string(records.members[view.node.id]?.host ?? ""))]
    }

    private func view(_ name: String) -> GossipNodeView? {
        machine.node(name == "local" ? cluster.id : name, now: loop.now)
    }

    // MARK: cluster

    private func head(_ view: GossipNodeView) -> [JSONMember] {
        [
            JSONMember("id", .string(view.node.id)), JSONMember("status", .string(view.node.status.rawValue)),
            JSONMember("proxy_addr", .string(view.node.proxyAddress)), JSONMember("admin_addr", .string(view.node.adminAddress)),
        ]
    }

    private func summary(_ view: GossipNodeView) -> JSONValue {
        .object(
            head(view) + [
                JSONMember("endpoints", .integer(Int64(view.endpoints))), JSONMember("upstreams", .integer(Int64(view.listeners))),
            ] + host(view))
    }

    private func detail(_ view: GossipNodeView) -> [JSONMember] {
        let endpoints = machine.endpoints(of: view.node.id).filter { !GossipNote.isNote($0.endpoint) }.sorted { $0.endpoint < $1.endpoint }
        return head(view) + host(view) + [
            JSONMember("endpoints", .object(endpoints.map { JSONMember($0.endpoint, .integer(Int64($0.count))) }))
        ]
    }

    // MARK: gossip

    private func gossipMembers(_ view: GossipNodeView) -> [JSONMember] {
        [
            JSONMember("id", .string(view.node.id)), JSONMember("addr", .string(view.node.address.text)),
            JSONMember("version", .integer(Int64(clamping: view.entryVersion))),
            JSONMember("left", .bool(view.node.status == .left)),
            JSONMember("unreachable", .bool(view.node.status == .unreachable)),
            JSONMember("expiry", .string(expiry(view))),
        ]
    }

    /// When the node is forgotten, as a time of day; the year 1 when that is not to be.
    private func expiry(_ view: GossipNodeView) -> String {
        guard let left = view.expiresIn else { return "0001-01-01T00:00:00Z" }
        return Timestamp.text(unixNanoseconds: SystemClock.unixNanoseconds &+ left.clampedNanoseconds)
    }

    private func entries(of view: GossipNodeView) -> JSONValue {
        .array(
            machine.entries(of: view.node.id).map { entry in
                .object([
                    JSONMember("key", .string(entry.key)), JSONMember("value", .string(entry.value)),
                    JSONMember("version", .integer(Int64(clamping: entry.version))),
                    JSONMember("internal", .bool(entry.key == GossipAttribute.status.key)),
                    JSONMember("deleted", .bool(entry.isRemoved)),
                ])
            })
    }
}
