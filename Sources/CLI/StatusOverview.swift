// `piko server status` alone: the cluster's nodes, endpoints and problems on one screen.

internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry

enum StatusOverview {
    private static let problemsMax = 5

    static func ask(_ config: StatusConfig) throws(CommandFailure) -> JSONValue {
        let findings = try HealthCommands.problems(config)
        let (problems, endpoints) = (findings.problems, findings.endpoints)
        // Each question to a node behind a cut path waits for its timeout.
        let summary = try ClusterSummary.ask(config, skipping: findings.silentNodes)
        let nodes = summary["nodes"]?.array ?? []
        return JSONValue(fields: [
            "nodes": counts(nodes, by: "status"), "versions": counts(nodes, by: "version"), "endpoints": counts(endpoints, by: "state"),
            "tunnels": summary["upstreams"], "requests": summary["requests"], "errors": summary["errors"], "problems": .array(problems),
        ])
    }

    /// The answer for a terminal.
    static func text(_ answer: JSONValue) -> String {
        let problems = answer["problems"]?.array ?? []
        var lines = [
            "Nodes      " + list(answer["nodes"]) { "\($1) \($0)" },
            "Versions   " + list(answer["versions"]) { version, _ in version },
            "Endpoints  " + list(answer["endpoints"]) { "\($1) \($0)" },
            "Tunnels    \(answer.number("tunnels"))",
            "Requests   \(answer.number("requests")), of which \(answer.number("errors")) failed",
            "Problems   " + (problems.isEmpty ? "none" : "\(problems.count)"),
        ]
        lines += problems.prefix(problemsMax).map { "  \($0.text("severity")): \($0.text("subject")): \($0.text("text"))" }
        lines += ["", "More: piko server status " + (problems.count > problemsMax ? "problems" : "endpoints")]
        return lines.map { Diagnosis.plain($0) + "\n" }.joined()
    }

    private static func counts(_ rows: [JSONValue], by key: String) -> JSONValue {
        let groups = Dictionary(grouping: rows.compactMap { $0[key]?.string }) { $0 }
        return .object(groups.sorted { $0.key < $1.key }.map { JSONMember($0.key, .integer(Int64($0.value.count))) })
    }

    private static func list(_ counts: JSONValue?, _ item: (String, Int64) -> String) -> String {
        guard case .object(let members)? = counts, !members.isEmpty else { return "none" }
        return members.map { item($0.name, $0.value.integer ?? 0) }.joined(separator: ", ")
    }
}
