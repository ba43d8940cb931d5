// /status/health and /status/cluster/health: collects the reports that `ClusterHealth` judges.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoRecords

/// Gives verdicts on the endpoints that are neither serving nor idle.
final class HealthOperations: OperationSource {
    /// Asks all workers, and reports their answers as the named list.
    typealias WorkerQuestion = (StatusRoute, _ list: String, _ reply: @escaping (Report) -> Void) -> Void

    private let parts: NodeParts
    private let registry: Registry
    private let endpoints: () -> [EndpointEntry]
    private let askWorkers: WorkerQuestion
    /// These requests share one round of calls to the other nodes.
    private var waiting: [(Report) -> Void] = []

    private static let service = "health"
    private static let waitingMax = 64

    init(_ parts: NodeParts, registry: Registry, endpoints: @escaping () -> [EndpointEntry], askWorkers: @escaping WorkerQuestion) {
        self.parts = parts
        self.registry = registry
        self.endpoints = endpoints
        self.askWorkers = askWorkers
        parts.calls.serve(Self.service) { [unowned self] _, _, reply in collect { reply($0?.json.documentBytes ?? []) } }
    }

    var operations: [Operation] {
        [
            Operation(status: .health) { [self] _, reply in judgeNode(reply) },
            Operation(status: .clusterHealth) { [self] _, reply in judgeCluster(reply) },
        ]
    }

    private func judgeNode(_ reply: @escaping (Report) -> Void) {
        collect { [self] reports in
            guard let reports else { return reply(.busy) }
            reply(Report(verdicts(by: [reports]).json))
        }
    }

    private func judgeCluster(_ reply: @escaping (Report) -> Void) {
        guard waiting.count < Self.waitingMax else { return reply(.busy) }
        waiting.append(reply)
        guard waiting.count == 1 else { return }
        let nodes = [parts.records.nodeID] + parts.records.peers
        Gathering.ask(nodes, { parts.calls.call($0, Self.service, [], timeout: .seconds(3), done: $1) }) { [self] gathering in
            let reports = gathering.answers.values.compactMap(Self.parse).map { NodeReports($0) }.sorted { $0.node < $1.node }
            let report = Report(ClusterVerdicts(verdicts(by: reports), by: reports, at: .now).json)
            for reply in exchange(&waiting, with: []) { reply(report) }
        }
    }

    /// This node's reports, or nil if it is too busy. They leave out quiet, healthy endpoints, so that they stay small.
    private func collect(_ done: @escaping (NodeReports?) -> Void) {
        var reports = NodeReports()
        reports.endpoints = endpoints().filter { entry in
            entry.state == .offline || entry.state == .failing || entry.failingSince != nil || entry.recentRequests != nil
        }
        var questions: [(StatusRoute, list: String)] = [(.failures, "failures"), (.problems, "problems"), (.impairedTunnels, "tunnels")]
        func askNext() {
            guard let (route, list) = questions.popLast() else {
                reports.failures.removeAll { !$0.isOngoing && !$0.isOfAgent }
                return done(reports)
            }
            askWorkers(route, list) { report in
                guard report.status == 200, let json = Self.parse(report.body) else { return done(nil) }
                reports.read(json)
                askNext()
            }
        }
        askNext()
    }

    private static func parse(_ bytes: [UInt8]) -> JSONValue? { try? JSONValue.parse(bytes.span, bytesMax: Report.bodyBytesMax) }

    private func verdicts(by reports: [NodeReports]) -> [Verdict] {
        let routes = registry.routes
        var agents: [String: UInt64] = [:]
        for (name, count) in routes.localCounts where count > 0 { agents[name, default: 0] += UInt64(count) }
        for name in routes.remote.reachableEndpoints { agents[name, default: 0] += UInt64(routes.remote.listeners(of: name)) }
        let judged = ClusterHealth(reports, agents: agents).endpoints
        return judged.filter { $0.state != .serving && $0.state != .idle }.map { $0.verdict(at: .now) }
    }
}
