// Asks several supervisors the same question, and collects their answers.

import PikoDocuments
import PikoFeatureSeam
import PikoJSON

/// One kind of question, which this node also answers.
struct ClusterQuestion {
    private let parts: NodeParts
    private let name: String
    private let cluster: () -> Cluster?

    init(_ name: String, _ parts: NodeParts, cluster: @escaping () -> Cluster?, answer: @escaping (JSONValue) -> [UInt8]) {
        self.init(name, parts, cluster: cluster, later: { question, reply in reply(answer(question)) })
    }

    /// For an answer that takes time.
    init(
        _ name: String, _ parts: NodeParts, cluster: @escaping () -> Cluster?,
        later answer: @escaping (JSONValue, _ reply: @escaping ([UInt8]) -> Void) -> Void
    ) {
        (self.name, self.parts, self.cluster) = (name, parts, cluster)
        parts.calls.serve(name) { request, _, reply in answer(JSONValue(document: request) ?? .null, reply) }
    }

    var liveNodes: [String] { ([parts.records.nodeID] + (cluster()?.activeNodes ?? [])).sorted() }

    func nodes(_ state: MemberState) -> [String] { parts.records.roster.ids(state) }

    /// `done` gets the answers by node, and why each other node gave none.
    func ask(_ question: JSONValue, of nodes: [String], done: @escaping ([String: [UInt8]], _ failures: [String: String]) -> Void) {
        Gathering.ask(nodes, { parts.calls.call($0, name, question.documentBytes, timeout: .seconds(3), done: $1) }) {
            done($0.answers, $0.failures.mapValues { "\($0)" })
        }
    }
}
