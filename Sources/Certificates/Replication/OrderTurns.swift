// Asks the other nodes for the turn to order a name, and answers them. It does for records what file locks do in a shared folder.

import PikoBase
import PikoJSON
import PikoReactor
import PikoText

/// Lasts for as long as it lives.
final class OrderTurn {
    private let release: () -> Void

    init(release: @escaping () -> Void) { self.release = release }

    deinit { release() }
}

/// Drives a `TurnTable` with calls.
final class OrderTurns {
    private(set) var isAsking = false
    private let records: CertificateRecords
    private var table = TurnTable()
    /// For each peer that does not answer: since when.
    private var silentSince: [String: Instant] = [:]
    /// For each request whose records differ between the nodes: since when.
    private var differentSince: [[String]: Instant] = [:]

    /// After this time, a second order is better than an expired certificate.
    private static let silenceTimeout = Duration.seconds(30)
    private static let differencesMax = 20_000
    private static let call = "acme-turn"

    init(_ records: CertificateRecords) {
        self.records = records
        records.answer(Self.call) { [unowned self] request, peer in
            func texts(_ member: String) -> [String] { request[member]?.array?.compactMap(\.string) ?? [] }
            let isFree = table.permits(texts("subjects"), to: peer, own: self.records.nodeID)
            return JSONValue(fields: ["free": .bool(isFree), "digest": .string(digest(texts("keys")))])
        }
    }

    private func digest(_ keys: [String]) -> String { String(FNV.hash64(keys.flatMap { records[$0] ?? [] }), radix: 36) }

    /// `done` gets a turn for each subject, or nil. All nodes must agree on the records at `keys`, because the last holder's result may
    /// still be on its way.
    func request(_ subjects: [String], keys: [String], _ done: @escaping ([OrderTurn]?) -> Void) {
        guard !isAsking, table.request(subjects) else { return done(nil) }
        let peers = records.peers
        silentSince = silentSince.filter { peers.contains($0.key) }
        if peers.isEmpty { return done(conclude(subjects, keys: keys, [])) }
        let request = JSONValue(fields: ["subjects": .array(subjects.map { .string($0) }), "keys": .array(keys.map { .string($0) })])
        var answers: [JSONValue] = []
        var open = peers.count
        isAsking = true
        for peer in peers {
            records.call(peer, Self.call, request) { [self] answer in
                silentSince[peer] = answer == nil ? silentSince[peer] ?? SystemClock.now : nil
                if let answer { answers.append(answer) }
                open -= 1
                if open == 0 { done(conclude(subjects, keys: keys, answers)) }
            }
        }
    }

    private func conclude(_ subjects: [String], keys: [String], _ answers: [JSONValue]) -> [OrderTurn]? {
        isAsking = false
        let (now, own) = (SystemClock.now, digest(keys))
        let isFree = answers.allSatisfy { $0["free"] == .bool(true) }
        let differs = isFree && answers.contains { $0.text("digest") != own }
        // With the digest in the key, a difference about an earlier order does not count.
        let matter = subjects + [own]
        if differentSince.count > Self.differencesMax { differentSince = [:] }
        differentSince[matter] = differs ? differentSince[matter] ?? now : nil
        let suspectSince = Array(silentSince.values) + [differentSince[matter]].compactMap { $0 }
        guard table.conclude(isPermitted: isFree && suspectSince.allSatisfy { now - $0 > Self.silenceTimeout }) else { return nil }
        return subjects.map { subject in OrderTurn { [self] in table.release(subject) } }
    }
}
