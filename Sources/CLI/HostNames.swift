// Names nodes for people: "ID (HOST)". Fields that programs read keep the bare ID.

internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry

/// Asks the server at the first use. If that fails, nodes keep their IDs.
final class HostNames {
    private let fetch: () -> [JSONValue]?
    private lazy var hosts = Dictionary((fetch() ?? []).map { ($0.text("id"), Self.host(of: $0)) }) { $1 }

    init(_ config: StatusConfig) { fetch = { (try? ClusterNodes.get("/status/cluster/nodes", from: "", config))?.array } }

    init(_ client: APIClient?) { fetch = { try? client?.list("nodes", []).filter { $0["lasting"] == .bool(true) } } }

    /// A member that died before it wrote its record has only an address.
    private static func host(of node: JSONValue) -> String {
        Diagnosis.plain(node.text(node["host"] == .string("") ? "proxy_addr" : "host"))
    }

    /// Nil if it is unknown, or the same as the ID.
    subscript(node: String) -> String? { hosts[node].flatMap { ["", node].contains($0) ? nil : $0 } }

    func label(_ node: String) -> String { self[node].map { "\(node) (\($0))" } ?? node }

    func list(_ nodes: [String]) -> String { nodes.map(label).joined(separator: ", ") }

    /// The end of a line that begins with the bare ID.
    func suffix(_ node: String) -> String { self[node].map { " (host \($0))" } ?? "" }
}
