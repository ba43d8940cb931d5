// Asks several supervisors the same question, and collects their answers.

import PikoGossip
import PikoJSON

/// One kind of question, which this node also answers.
struct ClusterQuestion {
    private let parts: NodeParts
    private let name: String
    private let cluster: () -> Cluster?

    init(_ name: String, _ parts: NodeParts, cluster: @escaping () -> Cluster?, answer: @escaping (JSONValue) -> [UInt8]) {
        (self.name, self.parts, self.cluster) = (name, parts, cluster)
        parts.calls.serve(name) { request, _, reply in reply(answer(JSONValue(document: request) ?? .null)) }
    }

    var liveNodes: [String] { ([parts.records.nodeID] + (cluster()?.activeNodes ?? [])).sorted() }

    func nodes(_ status: GossipNodeStatus) -> [String] { cluster()?.known.values.filter { $0.status == status }.map(\.id).sorted() ?? [] }

    /// `done` gets the answers by node, and why each other node gave none.
    func ask(_ question: JSONValue, of nodes: [String], done: @escaping ([String: [UInt8]], _ failures: [String: String]) -> Void) {
        var answers: [String: [UInt8]] = [:]
        var failures: [String: String] = [:]
        if nodes.isEmpty { return done(answers, failures) }
        for node in nodes {
            parts.calls.call(node, name, question.documentBytes, timeout: .seconds(3)) { result in
                switch result {
                case .success(let bytes): answers[node] = bytes
                case .failure(let failure): failures[node] = "\(failure)"
                }
                if answers.count + failures.count == nodes.count { done(answers, failures) }
            }
        }
    }
}
