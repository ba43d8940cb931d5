// What gossip says about records: each node's digest and level. They are entries, so idle gossip does not grow.

import PikoGossip

/// Reads and publishes the notes `//records DIGEST` and `//holds LEVEL`.
final class RecordDigests {
    var changed: () -> Void = {}
    private let digests = NumberNote(prefix: "//records ")
    private let levels = NumberNote(prefix: "//holds ")

    func digest(of node: String) -> UInt64? { digests.numbers[node] }

    /// A note outlasts a rollback, so check the node's version first.
    func level(of node: String) -> RecordLevel? { levels.numbers[node].map(RecordLevel.init(announced:)) }

    func forget(_ node: String) {
        digests.numbers[node] = nil
        levels.numbers[node] = nil
    }

    /// Takes any note of another node.
    func take(_ note: String, of node: String, isPresent: Bool) {
        if digests.take(note, of: node, isPresent: isPresent) || levels.take(note, of: node, isPresent: isPresent) { changed() }
    }

    /// A node without records publishes no digest.
    func publish(_ digest: UInt64, level: RecordLevel?, in cluster: Cluster) {
        levels.publish(level?.rawValue, in: cluster)
        digests.publish(digest == 0 ? nil : digest, in: cluster)
    }
}

/// A note with one hexadecimal number for each node.
private final class NumberNote {
    var numbers: [String: UInt64] = [:]
    private let prefix: String
    /// Nil until the notes of an earlier program have been looked up.
    private var published: [String]?

    init(prefix: String) { self.prefix = prefix }

    /// Returns false for any other note.
    func take(_ note: String, of node: String, isPresent: Bool) -> Bool {
        guard note.hasPrefix(prefix), let number = UInt64(note.dropFirst(prefix.count), radix: 16) else { return false }
        if isPresent { numbers[node] = number } else if numbers[node] == number { numbers[node] = nil }
        return true
    }

    func publish(_ number: UInt64?, in cluster: Cluster) {
        let old = published ?? cluster.machine.endpoints(of: cluster.id).map(\.endpoint).filter { $0.hasPrefix(prefix) }
        let new = number.map { [prefix + String($0, radix: 16)] } ?? []
        published = new
        guard new != old else { return }
        for note in new { cluster.handle(.setEndpoint(note, count: 1)) }
        for note in old where !new.contains(note) { cluster.handle(.setEndpoint(note, count: 0)) }
    }
}
