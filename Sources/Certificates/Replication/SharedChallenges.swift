// Open challenges as records, so that also a node which starts during a validation can answer it.

import PikoBase
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor

/// Holds one challenge for each name. A node that continues an order replaces that of the dead node.
final class SharedChallenges {
    /// Whether this node can answer the challenge with that ID.
    var canAnswer: (String) -> Bool = { _ in false }
    private let records: CertificateRecords
    /// When this node first saw each record. Nodes' clocks may differ, so the record has no time.
    private var appeared: [String: Instant] = [:]
    private var own: [String: (key: String, asked: Set<String>, confirmed: Set<String>)] = [:]

    static let prefix = "challenges/"
    private static let call = "acme-challenge"

    init(_ records: CertificateRecords) {
        self.records = records
        changed(records.keys(under: Self.prefix))
        records.answer(Self.call) { [weak self] request, _ in
            JSONValue(fields: ["ready": .bool(self?.canAnswer(request.text("id")) ?? false)])
        }
    }

    private func note(_ key: String) -> JSONValue? { records[key].flatMap { JSONValue(document: $0) } }

    /// By ID.
    var notes: [String: JSONValue] { Dictionary(appeared.keys.compactMap(note).map { ($0.text("id"), $0) }) { first, _ in first } }

    func changed(_ keys: [String]) { for key in keys { appeared[key] = records[key] == nil ? nil : SystemClock.now } }

    /// Removes what dead nodes have left.
    func expire(after life: Duration) {
        for (key, time) in appeared where SystemClock.now - time > life {
            records.put(key, nil)
            appeared[key] = nil
        }
    }

    func post(_ note: JSONValue, id: String, for name: String) {
        let key = Self.prefix + name
        (own[id], appeared[key]) = ((key, [], []), nil)
        records.put(key, note.updating([JSONMember("id", .string(id))]).documentBytes, expires: .now + .days(2))
    }

    func withdraw(_ id: String) {
        if let key = own.removeValue(forKey: id)?.key, note(key)?.text("id") == id { records.put(key, nil) }
    }

    /// The peers that can answer one of this node's challenges. Asks the others again.
    func confirmers(of id: String) -> Set<String> {
        for peer in records.peers where own[id]?.asked.insert(peer).inserted == true {
            records.call(peer, Self.call, JSONValue(fields: ["id": .string(id)])) { [self] answer in
                if answer?["ready"] == .bool(true) { own[id]?.confirmed.insert(peer) } else { own[id]?.asked.remove(peer) }
            }
        }
        return own[id]?.confirmed ?? []
    }
}
