// `piko server status failures`: the last failures of all nodes and workers, one row for each endpoint and cause.
internal import PikoJSON
internal import PikoTelemetry

enum ClusterFailures {
    static let path: String = "/status/failures"
    private static let rowsMax: Int = 100

    /// Adds up the entries of one kind, the latest first. Past failures stay apart from ongoing ones, so that `since` is right.
    static func merge(_ answers: [ClusterNodes.Answer]) -> [JSONValue] {
        let entries: [JSONValue] = answers.flatMap { $0.value["failures"]?.array ?? [] }.sorted { $0.text("last") > $1.text("last") }
        let kinds: [[String]: [JSONValue]] = Dictionary(grouping: entries) {
            [$0.endpointName, $0.text("port"), $0.text("cause"), "\($0["ongoing"] == .bool(true))"]
        }
        return kinds.values.sorted { $0[0].text("last") > $1[0].text("last") }.prefix(rowsMax).map(row)
    }

    /// `entries`: of one kind, the latest first.
    private static func row(_ entries: [JSONValue]) -> JSONValue {
        let latest: JSONValue = entries[0]
        let isAgent: Bool = latest.text("port") == "upstream"
        let count: Int64 = entries.reduce(0) { $0 &+ ($1["count"]?.integer ?? 0) }
        return .object([
            JSONMember("endpoint", .string(latest.endpointName)), JSONMember("cause", .string(latest.text("cause"))),
            JSONMember("count", .integer(count)), JSONMember("ongoing", latest["ongoing"] ?? .null),
            JSONMember("since", .string(entries.map { $0.text("since") }.min() ?? "")), JSONMember("last", .string(latest.text("last"))),
            JSONMember("from", .string(latest.text(isAgent ? "agent_addr" : "client_addr"))),
            JSONMember("text", .string((isAgent ? "agent rejected: " : "") + latest.text("text"))),
        ])
    }
}
