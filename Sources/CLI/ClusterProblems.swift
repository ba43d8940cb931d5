// `piko server status problems`: everything in the cluster that needs attention, like the top of the status page.
internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry

enum ClusterProblems {
    static let path: String = "/status/problems"

    struct Row: Equatable {
        var isCritical: Bool
        /// A node's or an endpoint's name.
        var subject: String
        var isOfEndpoint: Bool = false
        var kind: String
        var since: String = ""
        var text: String

        var json: JSONValue {
            .object([
                JSONMember("severity", .string(isCritical ? "critical" : "warning")),
                JSONMember("subject", .string("\(isOfEndpoint ? "endpoint" : "node") \(subject)")), JSONMember("problem", .string(kind)),
                JSONMember("since", .string(since)), JSONMember("text", .string(text)),
            ])
        }
    }

    /// The nodes' problems come first, because they often cause those of endpoints.
    static func look(_ config: StatusConfig) throws(CommandFailure) -> (problems: [JSONValue], endpoints: [JSONValue]) {
        var rows: [Row] = []
        var ignored: String = ""
        let view: ClusterEndpoints.View = try ClusterEndpoints.look(config, warnings: &ignored) { node, reason in
            let text: String = "this node doesn't answer (\(reason)); check its machine and network"
            rows.append(Row(isCritical: true, subject: node, kind: Problem.Kind.nodeUnreachable.rawValue, text: text))
        }
        rows += view.nodeProblems + view.endpointProblems
        return ((rows.filter(\.isCritical) + rows.filter { !$0.isCritical }).map(\.json), view.endpoints)
    }

    /// Several workers and nodes may report the same about an endpoint or another node. The earliest report stands for all.
    static func merge(_ answers: [ClusterNodes.Answer]) -> [Row] {
        var rows: [Row] = []
        var seen: Set<[String]> = []
        let entries: [(node: String, entry: JSONValue)] = answers.flatMap { answer in
            (answer.value["problems"]?.array ?? []).map { (answer.node, $0) }
        }
        for (node, entry) in entries.sorted(by: { $0.entry.text("since") < $1.entry.text("since") }) {
            let other: String = entry.endpointName + entry.text("other_node")
            guard other.isEmpty || seen.insert([entry.text("problem"), other]).inserted else { continue }
            rows.append(
                Row(
                    isCritical: entry.text("severity") == "critical", subject: other.isEmpty ? node : other,
                    isOfEndpoint: entry["endpoint"] != nil, kind: entry.text("problem"), since: entry.text("since"),
                    text: entry.text("text")))
        }
        return rows
    }
}
