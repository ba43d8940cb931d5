// The open challenges of the whole cluster, and the notes by which nodes tell each other about them and about new certificates.
//
// A note is a small file in the shared storage, which anyone may delete after six minutes. A node confirms that it can answer
// a challenge by creating NOTE.NODE beside it. Nodes without a shared folder exchange their challenges as `SharedChallenges`.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// One challenge of the CA.
struct Challenge {
    let kind: ChallengeKind
    let host: String
    /// The key authorization: the token, a dot and the account's thumbprint.
    let answer: String

    /// The value of the TXT record.
    var digest: String { String(decoding: Base64.url.encode(SHA256.hash(answer)), as: UTF8.self) }

    /// What workers need for it. Each node makes its own key for tls-alpn-01.
    var item: CertificateFeed.Item? {
        switch kind {
        case .http:
            var bytes = Array(answer.utf8)
            return .init(kind: .httpChallenge, name: "\(host)/\(answer.prefix { $0 != "." })", value: SecretBytes(taking: &bytes))
        case .tls:
            guard var pem = ACMECrypto.challengeCertificate(for: host, authorization: answer) else { return nil }
            return .init(kind: .tlsChallenge, name: host, value: SecretBytes(taking: &pem))
        case .dns: return nil
        }
    }

    init?(_ kind: ChallengeKind?, host: String, answer: String) {
        guard let kind, (1...512).contains(answer.utf8.count), host.utf8.count <= DomainName.bytesMax else { return nil }
        (self.kind, self.host, self.answer) = (kind, host, answer)
    }

    init?(note: JSONValue) {
        guard let host = ACMEConfig.certificateName(note.text("name")) else { return nil }
        self.init(ChallengeKind(rawValue: note.text("challenge")), host: host, answer: note.text("answer"))
    }
}

/// Publishes challenges on this node and reads those of the others.
final class Solver {
    enum News: String {
        case ordering, changed
    }

    let dns: DNSSolver
    /// For all work on the storage.
    let queue: DiskQueue
    /// Of the notes. Empty while ACME is off.
    var folder = ""
    /// Called with another node's news about a name.
    var heard: (News, String) -> Void = { _, _ in }
    /// Nil with `acme.storage`.
    var shared: SharedChallenges? { didSet { shared?.canAnswer = { [unowned self] in canAnswer($0) } } }
    private let feed: CertificateFeed
    private let parts: any FeatureParts
    private var zones: [String] = []
    private var server = ""
    private var open: [String: (challenge: Challenge, item: CertificateFeed.Item?)] = [:]
    private var own: Set<String> = []
    private var recorded: Set<String> = []
    private var seen: Set<String> = []
    /// False until the notes were read. After an upgrade, the workers keep the challenges that they have until then.
    private var isInformed = false
    /// When each file first appeared. Nodes' clocks may differ, so the files' own times don't count.
    private var appeared: [String: Instant] = [:]

    private static let noteLife = ACMEHelper.timeMax + .seconds(60)

    init(_ dns: DNSSolver, queue: DiskQueue, feed: CertificateFeed, parts: any FeatureParts) {
        self.dns = dns
        self.queue = queue
        self.feed = feed
        self.parts = parts
    }

    var peers: [String] { parts.routes.activeNodes }

    /// The later of two challenges for one name wins.
    var items: [CertificateFeed.Item] {
        (isInformed ? [.init(kind: .noChallenges)] : []) + open.sorted { $0.key < $1.key }.compactMap(\.value.item)
    }

    var hasDNSChallenge: Bool { open.values.contains { $0.challenge.kind == .dns } }

    func configure(zones: [String], server: String) {
        (self.zones, self.server) = (zones, server)
        serveDNS()
    }

    private func serveDNS() {
        var values = Dictionary(uniqueKeysWithValues: zones.map { ($0, [String]()) })
        for (challenge, _) in open.values where challenge.kind == .dns && values[challenge.host]?.contains(challenge.digest) != true {
            values[challenge.host, default: []].append(challenge.digest)
        }
        dns.serve(values.mapValues { $0.sorted() }, server: server)
    }

    private func publish() {
        feed.send(items)
        serveDNS()
    }

    /// If the note can't be written, the other nodes find out when they next read the name's files.
    @discardableResult
    private func write(_ note: JSONValue) -> String {
        let id = "\(UnixTime.now.seconds)-\(String(Random.number(), radix: 16))"
        seen.insert(id)
        create(id, holding: note.documentBytes)
        return id
    }

    private func create(_ name: String, holding bytes: [UInt8]) {
        guard !folder.isEmpty else { return }
        let path = "\(folder)/\(name)"
        queue.add(at: path) { try? FileContents.replace(path, with: bytes, isDurable: false) }
    }

    private func remove(_ names: [String]) {
        guard !names.isEmpty, !folder.isEmpty else { return }
        queue.add(at: folder) { [folder] in for name in names { FileContents.remove("\(folder)/\(name)") } }
    }

    func announce(_ news: News, _ name: String) {
        write(JSONValue(fields: ["news": .string(news.rawValue), "name": .string(name)]))
    }

    /// Returns the challenge's ID.
    func post(_ challenge: Challenge, for name: String) -> String {
        let note = JSONValue(fields: [
            "challenge": .string(challenge.kind.rawValue), "name": .string(challenge.host), "answer": .string(challenge.answer),
        ])
        let id = write(note)
        own.insert(id)
        shared?.post(note, id: id, for: name)
        open[id] = (challenge, challenge.item)
        publish()
        return id
    }

    func withdraw(_ id: String) {
        own.remove(id)
        shared?.withdraw(id)
        open[id] = nil
        remove([id] + peers.map { "\(id).\($0)" })
        publish()
    }

    /// `done` gets the nodes that can't answer the challenge yet.
    func findUnconfirmed(_ id: String, then done: @escaping ([String]) -> Void) {
        queue.run(at: folder) { [folder] in
            // Unlike a failed look-up of a name, a listing is not cached by NFS clients.
            Set((try? FileContents.names(in: folder)) ?? [])
        } then: { [self] files in
            let confirmers = shared?.confirmers(of: id) ?? []
            done(peers.filter { !confirmers.contains($0) && !files.contains("\(id).\($0)") })
        }
    }

    private func canAnswer(_ id: String) -> Bool { open[id].map { $0.challenge.kind != .dns || dns.isCurrent } ?? false }

    /// Opens and closes the challenges that other nodes have put into the records.
    func adoptShared() {
        shared?.expire(after: Self.noteLife)
        let notes = shared?.notes.filter { !own.contains($0.key) } ?? [:]
        guard Set(notes.keys) != recorded else { return }
        for id in recorded where notes[id] == nil { open[id] = nil }
        for (id, note) in notes where open[id] == nil { open[id] = Challenge(note: note).map { ($0, $0.item) } }
        recorded = Set(notes.keys)
        publish()
    }

    /// Reads the other nodes' notes.
    func poll(now: Instant) {
        queue.run(at: folder) { [folder, seen] () -> (listing: [String], notes: FileSnapshot)? in
            guard let listing = try? FileContents.names(in: folder) else { return nil }
            let unseen = listing.filter { !$0.contains(".") && !seen.contains($0) }
            return (listing, FileSnapshot(reading: unseen.map { "\(folder)/\($0)" }, bytesMax: 4_096))
        } then: { [self, asked = folder] found in
            if let found, asked == folder { follow(found.listing, found.notes, now: now) }
        }
    }

    private func follow(_ listing: [String], _ notes: FileSnapshot, now: Instant) {
        let files = Set(listing)
        let gone = open.keys.filter { !files.contains($0) && !own.contains($0) && !recorded.contains($0) }
        var hasChanged = !gone.isEmpty || !isInformed
        isInformed = true
        for id in gone { open[id] = nil }
        seen.formIntersection(files)
        appeared = Dictionary(uniqueKeysWithValues: files.map { ($0, appeared[$0] ?? now) })
        var news: [(News, String)] = []
        remove(listing.filter { now - (appeared[$0] ?? now) > Self.noteLife })
        for id in listing {
            guard let bytes = try? notes.files["\(folder)/\(id)"]?.contents(),
                let note = try? JSONValue.parse(bytes.span), let name = ACMEConfig.certificateName(note.text("name"))
            else { continue }
            seen.insert(id)
            if let kind = News(rawValue: note.text("news")) { news.append((kind, name)) }
            guard let challenge = Challenge(note: note) else { continue }
            open[id] = (challenge, challenge.item)
            hasChanged = true
        }
        if hasChanged { publish() }
        for (kind, name) in news { heard(kind, name) }
        for id in open.keys where files.contains(id) && !own.contains(id) && !files.contains("\(id).\(parts.nodeID)") && canAnswer(id) {
            create("\(id).\(parts.nodeID)", holding: [])
        }
    }
}
