// A tenant's usage, totalled over all nodes.

import PikoGossip
import PikoJSON
import PikoMemory
import PikoTelemetry

/// Asks every node for its share.
struct ClusterUsage {
    private let question: ClusterQuestion

    init(_ parts: NodeParts, _ memory: UsageMemory, cluster: @escaping () -> Cluster?) {
        question = ClusterQuestion("tenant-usage", parts, cluster: cluster) { question in
            let name = question.text("tenant")
            return JSONValue.object(Self.figures(memory.totals.first { $0.tenant == name })).documentBytes
        }
    }

    /// The figures that users see.
    static func figures(_ usage: TenantUsage?) -> [JSONMember] {
        let values: KeyValuePairs<String, UInt64?> = [
            "requests": usage?.requests, "errors": usage?[.status5xx], "refused": usage?[.refusedByQuota],
            "connections": usage?[.connections], "bytes_in": usage?[.bytesIn], "bytes_out": usage?[.bytesOut],
            "tunnel_seconds": usage.map { $0[.tunnelMilliseconds] / 1_000 },
        ]
        return values.map { JSONMember($0.key, JSONValue(unsigned: $0.value ?? 0)) }
    }

    /// Fails if a member does not answer, because nobody should bill incomplete totals.
    func total(of tenant: String, _ reply: @escaping (APIAnswer) -> Void) {
        let asked = JSONValue(fields: ["tenant": .string(tenant)])
        question.ask(asked, of: question.liveNodes + question.nodes(.unreachable)) { answers, failures in
            if let (node, reason) = failures.min(by: { $0.key < $1.key }) {
                return reply(APIAnswer(APIError(502, "node \(node): \(reason); without it the totals are incomplete")))
            }
            let shares = answers.values.compactMap(JSONValue.init(document:))
            let sums = Self.figures(nil).map(\.name).map { name in
                JSONMember(name, .integer(shares.reduce(0) { $0 &+ ($1[name]?.integer ?? 0) }))
            }
            let total = asked.updating(sums).updating(fields: [
                "counted_nodes": JSONValue(strings: answers.keys.sorted()), "stopped_nodes": JSONValue(strings: question.nodes(.left)),
            ])
            reply(APIAnswer(total))
        }
    }
}
