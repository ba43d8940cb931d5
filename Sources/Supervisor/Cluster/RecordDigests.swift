// What gossip says about records: each node's digest. It is an entry, so idle gossip does not grow.

import PikoGossip

/// Reads and publishes the note `//records DIGEST`. A node without records publishes none.
final class RecordDigests {
    private static let prefix = "//records "

    var changed: () -> Void = {}
    private var digests: [String: UInt64] = [:]
    /// Nil until the notes of an earlier program have been looked up.
    private var published: [String]?

    func digest(of node: String) -> UInt64? { digests[node] }

    func forget(_ node: String) { digests[node] = nil }

    /// Takes any note of another node.
    func take(_ note: String, of node: String, isPresent: Bool) {
        guard note.hasPrefix(Self.prefix), let digest = UInt64(note.dropFirst(Self.prefix.count), radix: 16) else { return }
        if isPresent { digests[node] = digest } else if digests[node] == digest { digests[node] = nil }
        changed()
    }

    func publish(_ digest: UInt64, in cluster: Cluster) {
        let old = published ?? cluster.machine.endpoints(of: cluster.id).map(\.endpoint).filter { $0.hasPrefix(Self.prefix) }
        let new = digest == 0 ? [] : [Self.prefix + String(digest, radix: 16)]
        published = new
        guard new != old else { return }
        for note in new { cluster.handle(.setEndpoint(note, count: 1)) }
        for note in old where !new.contains(note) { cluster.handle(.setEndpoint(note, count: 0)) }
    }
}
