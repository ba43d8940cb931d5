// Tenants' usage, totalled over all nodes. Nobody should bill incomplete totals, so a member that does not answer fails the question.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoRecords
import PikoTelemetry
import PikoText

/// Adds up the shards. Without a cluster key, it adds up each live node's own totals instead.
struct ClusterUsage: OperationSource {
    private let parts: NodeParts
    private let shards: UsageExchange

    private static let ownCall = "tenant-usage"

    init(_ parts: NodeParts, _ shards: UsageExchange) {
        self.parts = parts
        self.shards = shards
        parts.calls.serve(Self.ownCall) { request, _, reply in
            let name = JSONValue(document: request)?.text("tenant")
            let own = shards.totals.memory.totals.first { $0.tenant == name }
            reply((own.map { TenantFigures(usage: $0).figures } ?? UsageFigures()).json.documentBytes)
        }
    }

    var operations: [Operation] { [Operation(status: .clusterUsage) { _, reply in list { reply($0.report) } }] }

    private var roster: Roster { parts.records.roster }
    private var liveNodes: [String] { ([parts.records.nodeID] + roster.live.map(\.id)).sorted() }

    /// Nil unless all live nodes share their shards.
    private var store: UsageStore? { parts.records.peers.count == roster.live.count ? shards.store : nil }

    private func refusal(_ failures: [String: CallFailure] = [:]) -> Refusal? {
        var reasons = failures.mapValues(\.description)
        for node in roster.ids(.unreachable) { reasons[node] = "it is unreachable (if it is permanently gone, use piko nodes remove)" }
        let records = parts.records
        if records.syncState.lacksFirstCopy { reasons[records.nodeID] = "it has not reached its cluster yet" }
        for node in roster.tooOld { reasons[node.id] = CallFailure.tooOld.description }
        if reasons.isEmpty { return nil }
        let lines = reasons.sorted { $0.key < $1.key }.map { "node \(roster.label($0.key)): \($0.value)" }
        return Refusal(.incomplete, lines.joined(separator: "; ") + "; without it the totals are incomplete")
    }

    func total(of tenant: String, _ reply: @escaping (Reply) -> Void) {
        var document = UsageDocument()
        document.tenant = tenant
        document.countedNodes = liveNodes
        document.stoppedNodes = roster.ids(.stopped)
        func finish(_ failures: [String: CallFailure]) { reply(refusal(failures).map { Reply($0) } ?? Reply(document.json)) }
        guard let store else {
            let question = document.json.documentBytes
            return Gathering.ask(liveNodes, { parts.calls.callWithRetries($0, Self.ownCall, question, done: $1) }) { shares in
                for share in shares.answers.values { document.figures.add(UsageFigures(JSONValue(document: share) ?? .null)) }
                finish(shares.failures)
            }
        }
        store.count()
        let owner = store.owners.id(tenant)
        var ledger = store.account.ledger.only(owner)
        let request = ledger.request(owner: owner)
        Gathering.ask(parts.records.peers, { shards.ask($0, request, done: $1) }) { pages in
            for shard in pages.answers.values.flatMap(\.shards) { ledger.merge(shard) }
            document.figures = UsageFigures(row: ledger.total(of: owner))
            finish(pages.failures)
        }
    }

    /// Without shards, the command asks each node's admin port, which needs no cluster key.
    private func list(_ reply: @escaping (Reply) -> Void) {
        if !roster.tooOld.isEmpty, let refusal = refusal() { return reply(Reply(refusal)) }
        guard let store else {
            return reply(Reply(Refusal(.unknown, "not all nodes share their totals; add up each node's /status/usage")))
        }
        shards.pullAll { failures in
            if let refusal = refusal(failures) { return reply(Reply(refusal)) }
            store.count()
            let ledger = store.account.ledger
            let lines = ledger.owners.map { TenantFigures(tenant: store.owners.name($0), UsageFigures(row: ledger.total(of: $0))) }
            var list = UsageList()
            list.tenants = TenantFigures.sum(lines)
            reply(Reply(list.json))
        }
    }
}

extension TenantFigures {
    init(usage: TenantUsage) { self.init(tenant: usage.tenant, UsageFigures(row: UsageRow(usage))) }

    init(closed usage: TenantUsage) { self.init(tenant: ClosedUsage.rowName(of: usage.tenant), UsageFigures(row: UsageRow(usage))) }
}

extension UsageFigures {
    fileprivate init(row: UsageRow) {
        self.init()
        requests = row[.requests]
        errors = row[.errors]
        refused = row[.refused]
        connections = row[.connections]
        bytesIn = row[.bytesIn]
        bytesOut = row[.bytesOut]
        tunnelSeconds = row[.tunnelMilliseconds] / 1_000
        noAgent = row[.noAgent]
    }
}
