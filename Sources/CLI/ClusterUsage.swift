// `piko server usage`: what each tenant has used of all nodes of the cluster.
internal import PikoConfig
internal import PikoHelpers
internal import PikoJSON
internal import PikoTelemetry

enum ClusterUsage {
    private static let numbers = ["requests", "errors", "refused", "connections", "bytes_in", "bytes_out", "tunnel_seconds"]

    /// Adds up the totals of every node, or returns those of the node that `--forward` names. A node that doesn't answer is an error: nobody should
    /// bill incomplete totals.
    static func ask(_ config: StatusConfig, warnings: inout String) throws(CommandFailure) -> JSONValue {
        if !config.forward.isEmpty { return try StatusCommand.get("/status/usage", config) }
        var answers: [JSONValue] = []
        let nodes: [(name: String, isReachable: Bool)] = try ClusterNodes.list(config) {
            warnings += "warning: node \(Diagnosis.plain($0)) has stopped; its usage is missing unless it restarted with its state_dir\n"
        }
        for (name, _) in nodes {
            do throws(CommandFailure) {
                answers.append(try ClusterNodes.get("/status/usage", from: name, config))
            } catch {
                throw CommandFailure(
                    "node \(name): \(error.message); without it the totals are incomplete. Use --forward NODE for a single node")
            }
        }
        return sum(answers)
    }

    /// Adds the nodes' lists, sorted by tenant.
    static func sum(_ answers: [JSONValue]) -> JSONValue {
        var totals: [String: [Int64]] = [:]
        for tenant in answers.flatMap({ $0.array ?? [] }) {
            guard let name = tenant["tenant"]?.string else { continue }
            let values = numbers.map { tenant[$0]?.integer ?? 0 }
            totals[name] = zip(totals[name] ?? numbers.map { _ in 0 }, values).map { $0 &+ $1 }
        }
        return .array(
            totals.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }.map { name, values in
                .object([JSONMember("tenant", .string(name))] + zip(numbers, values).map { JSONMember($0, .integer($1)) })
            })
    }
}
