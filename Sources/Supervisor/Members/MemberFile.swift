// What a node remembers of its own membership over a restart, in `member.json`. Backups leave it out.

import PikoFeatureSeam
import PikoJSON
import PikoNodeState

/// A server that is no member and was never drained has no such file.
final class MemberFile {
    struct Contents: Equatable {
        /// The IDs under which this folder's runs may have a record. Without `cluster.node_id`, each start has another.
        var ids: [String] = []
        var isDrained = false
        /// When this node last saw each other member, in seconds since 1970.
        var seen: [String: UInt64] = [:]
    }

    var contents = Contents() { didSet { if contents != oldValue { save() } } }
    private let file: StateFile

    init(in folder: StateFolder) {
        file = StateFile(StateFormat(name: NodeFiles.member), in: folder)
        file.merge = { [unowned self] bytes in
            guard let json = JSONValue(document: bytes) else { return .incomplete("this node's file of its membership is damaged") }
            var stored = contents
            stored.ids += (json["ids"]?.allStrings ?? []).filter { !contents.ids.contains($0) }
            stored.isDrained = json["drained"] == .bool(true)
            for member in json["seen"]?.allMembers ?? [] { stored.seen[member.name] = UInt64(json["seen"]?.number(member.name) ?? 0) }
            contents = stored
            return .merged
        }
        file.refresh()
    }

    func whenSaved(_ done: @escaping () -> Void) { file.save { _ in done() } }

    /// Makes the loop wait. Only a node that starts, or gets another ID, needs it.
    func flush() { file.flush() }

    private func save() {
        let seen = contents.seen.sorted { $0.key < $1.key }.map { JSONMember($0.key, .count($0.value)) }
        let json = JSONValue(fields: ["ids": JSONValue(strings: contents.ids), "drained": .bool(contents.isDrained), "seen": .object(seen)])
        file.keep(json.documentBytes)
    }
}
