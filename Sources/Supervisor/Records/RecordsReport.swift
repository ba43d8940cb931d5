// What operators see of the records: a status route, problems and metrics. None of it shows a name or a value.

import PikoBase
import PikoFeatureSeam
import PikoJSON
import PikoRecords
import PikoTelemetry

/// Describes a `RecordStore`.
final class RecordsReport {
    private let store: RecordStore
    private let calls: NodeCalls
    private let log: Logger
    private let state: StateFolder
    /// When each current fault was first seen, in seconds since 1970.
    private var since: [String: UInt64] = [:]
    private var hasMentionedKey = false

    /// Gossip notices a dead node sooner, and reports it itself.
    private static let peerGraceSeconds: UInt64 = 5

    init(_ parts: NodeParts) {
        (store, calls, log) = (parts.records, parts.calls, parts.log)
        state = parts.state
    }

    func progressChanged() {
        guard store.isCaughtUp, store.hasMetPeer else { return }
        log.info(.cluster, "caught up with the cluster's records") { $0.field("records", store.count) }
    }

    func lossChanged() {
        guard store.log.areRulesLost else { return log.info(.server, "visitors are admitted again") }
        log.error(.server, "the access rules are lost; refusing all visitors") { $0.field("hint", recoverySteps) }
    }

    private var recoverySteps: String {
        if store.log.isUnreadable {
            return "check the owner, mode and disk of \(store.log.path) and its folder; if it stays unusable, move it away"
        }
        if store.syncState.lacksFirstCopy { return "start a node that has them, or restore a backup (docs/guides/backup.md)" }
        let folder = state.path()
        return """
            start a node that has them; or stop the server, move \(folder) away, and run `piko server restore FILE --server.state-dir \
            \(folder)`; or invite your users again, add the rules with piko rules add, repeat your revocations, suspensions and tenants' \
            guards, run `piko server apply shared.yaml` in \(folder) if it has that file, and then run `rm \(store.log.markerPath)`
            """
    }

    /// Why a node without the cluster's records serves nobody, and what to do.
    func advice(for syncState: RecordStore.SyncState) -> String? {
        let neverHad = "this node has never had the cluster's records, so it serves nobody"
        switch syncState.verdict {
        case .open, .undecided:
            return nil
        case .waiting(.searching):
            return "\(neverHad); wait until it has reached another node"
        case .waiting(.noAnswer(let address)):
            return """
                \(neverHad); \(address) in cluster.join has not answered; start that node, or correct the list and reload; \
                to begin a new cluster, list only running nodes, by the addresses that they advertise
                """
        case .waiting(.promisedCopy(let obstacle)):
            return "\(neverHad); \(remedy(for: obstacle))"
        case .waiting(.oldMember(let advice)):
            let after = store.startedUnconfigured ? "; if it has stopped for good, restart this node" : ""
            return "this node serves nobody, because \(advice)\(after)"
        case .closed(let closure):
            return """
                this node lacks the records of node \(syncState.roster.label(closure.peer)), so it serves nobody; \
                \(remedy(for: closure.obstacle)); if that node does not belong here, stop it instead, and restart this node
                """
        }
    }

    private func remedy(for obstacle: ServingRule.Obstacle) -> String {
        switch obstacle {
        case .noTransfer:
            return "let it reach another node's gossip port by TCP and UDP, or restore a backup"
        case .otherKeys:
            let keyPath = store.keyring.path ?? RecordsKey.fileName
            return "copy the records key of a running node to \(keyPath), readable by the server's user, or restore a backup"
        }
    }

    func whyNobodyIsServed(_ syncState: RecordStore.SyncState) -> String? {
        if syncState.areRulesLost { return "this node has lost records with access rules; see piko server status problems" }
        return syncState.verdict == .waiting(.searching) ? nil : advice(for: syncState)
    }

    /// Notes when faults begin.
    func refresh() {
        _ = problems
        // A cluster that uses no records gets one line in the log, and no alert.
        guard !hasMentionedKey, !store.isInUse, let advice = keyAdvice else { return }
        hasMentionedKey = true
        log.info(.cluster, "the cluster has no records key") { $0.field("hint", advice) }
    }

    /// How to get a records key, once all members could use one. A node that only lacks its peers' key has another problem.
    private var keyAdvice: String? {
        guard store.key == nil, store.keyring.failure == nil, store.syncState.tooOld.isEmpty,
            store.replica.peers.contains(where: { $0.wasPulled && $0.failure == nil })
        else { return nil }
        guard store.whyWritesWouldNotLast != nil else { return "run piko server records-key on one node, while all nodes are up" }
        return "give all nodes one output of piko token key through \(RecordsKeyring.fileVariable) (Helm: gossip.recordsKey)"
    }

    var problems: [Problem] {
        var (found, current) = ([Problem](), [String: UInt64]())
        func add(_ fault: String, _ severity: Problem.Severity, of subject: Problem.Subject = .thisNode, _ text: String) {
            let start = since[fault] ?? StateFolder.now
            current[fault] = start
            guard subject == .thisNode || start + Self.peerGraceSeconds <= StateFolder.now else { return }
            found.append(Problem(.records, severity, of: subject, since: start, VisibleText.escaping(text)))
        }
        let map = store.map
        if store.syncState.areRulesLost {
            add("rules", .critical, "this node refuses all visitors, because it has lost records with access rules; \(recoverySteps)")
        }
        if let failure = store.log.failure { add("disk", .critical, "cannot store records: \(failure)") }
        if let failure = store.keyring.failure { add("key", .critical, "cannot use the records key: \(failure)") }
        if let advice = keyAdvice, store.isInUse {
            add("no key", .warning, "only the cluster key, which workers also hold, protects the cluster's records; \(advice)")
        }
        if store.syncState.verdict != .waiting(.searching), let advice = advice(for: store.syncState) {
            // Nodes that boot together wait for each other, and that wait ends by itself.
            let awaitsAnswer = if case .waiting(.noAnswer) = store.syncState.verdict { true } else { false }
            add("first copy", awaitsAnswer ? .warning : .critical, advice)
        }
        if store.progress == .isolated {
            var advice = "check cluster.join"
            if !store.syncState.unreachable.isEmpty { advice = "if the others are permanently gone, use piko nodes remove" }
            add("isolated", .warning, "this node got no other node's records, so it may lack recent changes and revocations; \(advice)")
        }
        if map.count >= map.limits.recordsMax / 10 * 9 || map.bytes >= map.limits.bytesMax / 10 * 9 {
            add("room", .warning, "the records use over 90% of their limit; remove users or domains that you no longer need")
        }
        if !store.syncState.unshared.isEmpty, store.isInUse {
            add("unshared", .warning, "other nodes don't get this node's records: \(CallFailure.noClusterKey)")
        }
        for peer in store.replica.peers {
            guard let failure = peer.failure else { continue }
            let severity: Problem.Severity = peer.digest == map.digest ? .warning : .critical
            add("node \(peer.name)", severity, of: .node(peer.name), "cannot share records: \(failure)")
        }
        since = current
        return found
    }

    var json: JSONValue {
        .object([
            JSONMember("state", .string(store.progress.rawValue)),
            JSONMember("records", .integer(Int64(store.count))),
            JSONMember("bytes", .integer(Int64(store.map.bytes))),
            JSONMember("digest", .string(String(store.map.digest, radix: 16))),
            JSONMember("key_fingerprint", store.key.map { .string($0.clusterID) } ?? .null),
            JSONMember("peers", .array(store.peers.map { .string($0) })),
            JSONMember("older_nodes", .array(store.syncState.tooOld.map { .string($0) })),
        ])
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.gauge("piko_records", "Shared records that have a value.", UInt64(store.count))
        metrics.gauge("piko_records_bytes", "Size of the shared records, as it counts towards their limit.", UInt64(store.map.bytes))
        metrics.gauge("piko_records_caught_up", "1 if the node has caught up with the cluster's records.", store.isCaughtUp ? 1 : 0)
        metrics.family("piko_records_writes_total", .counter, "Writes of records at this node. Complete: every live node confirmed it.")
        let writes = store.writes
        for (outcome, count) in [("complete", writes.complete), ("incomplete", writes.incomplete), ("refused", writes.refused)] {
            metrics.value(count, [("outcome", outcome)])
        }
        metrics.counter(
            "piko_records_dropped_total", "Records of other nodes that were dropped because the records were full.",
            store.replica.recordsDropped)
        metrics.counter("piko_cluster_calls_total", "Calls to other nodes' supervisors.", calls.made)
        metrics.counter("piko_cluster_calls_failed_total", "Calls to other nodes' supervisors that got no answer.", calls.failed)
        metrics.counter("piko_cluster_calls_refused_total", "Incoming calls that proved no key or exceeded a limit.", calls.refused)
    }
}
