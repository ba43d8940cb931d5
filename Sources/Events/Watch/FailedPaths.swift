// The nodes between which an endpoint's requests have failed. Pure.

import PikoJSON

struct FailedPaths: Equatable {
    /// The nodes that had the visitors.
    var sources: Set<String> = []
    /// The nodes that had the agents.
    var targets: Set<String> = []

    private static let namesMax = 3

    var isEmpty: Bool { sources.isEmpty }

    mutating func add(_ other: FailedPaths) {
        sources.formUnion(other.sources)
        targets.formUnion(other.targets)
    }

    var text: String { "\(Self.list(sources)) can't reach its agent at \(Self.list(targets))" }

    private static func list(_ nodes: Set<String>) -> String {
        let names = nodes.sorted().prefix(namesMax).joined(separator: ", ")
        if nodes.count == 1 { return "node \(names)" }
        return nodes.count > namesMax ? "nodes \(names) and \(nodes.count - namesMax) more" : "nodes \(names)"
    }

    var json: JSONValue { JSONValue(fields: ["from": JSONValue(strings: sources.sorted()), "to": JSONValue(strings: targets.sorted())]) }
}

extension FailedPaths {
    init(json: JSONValue) {
        sources = Set(json["from"]?.allStrings ?? [])
        targets = Set(json["to"]?.allStrings ?? [])
    }
}
