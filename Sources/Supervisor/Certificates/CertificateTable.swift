// The certificates and records that this node knows, as copies of the storage, and what its workers know of them.

import PikoConfig
import PikoControl
import PikoReactor
import PikoTelemetry

/// One name.
struct ManagedName {
    var certificate: StoredCertificate?
    var record = CertificateRecord()
    /// Until then, handshakes wait for the certificate.
    var orderingUntil: Int64 = 0
    /// This node leaves the name alone until then: another node has it, or a limit is reached.
    var heldUntil = 0.0
    /// The limit.
    var hindrance: String?
    var skipsPause = false
    /// The storage is behind this copy.
    var isUnsaved = false

    func isValid(at now: Int64) -> Bool { certificate.map { $0.life.notAfter > now } ?? false }

    func next(at now: Int64) -> (task: CertificateRecord.Task, at: Int64) {
        record.next(certificate?.life, now: now, skipsPause: skipsPause)
    }
}

/// All managed names of one storage.
final class CertificateTable {
    let storage: CertificateStorage
    var names: [String: ManagedName] = [:]
    private let feed: CertificateFeed
    private let log: Logger
    /// Certificates from the start that OpenSSL has not looked at yet. That takes a millisecond each, so it is spread out.
    private var unverified: [String] = []

    /// How long a name that nobody wants stays after its certificate's end or its last failure.
    private static let keepTime: Int64 = 30 * 86_400

    /// Reads the whole storage. A restart usually follows a repair, so failed orders are repeated at once.
    init(_ storage: CertificateStorage, feed: CertificateFeed, log: Logger) {
        self.storage = storage
        self.feed = feed
        self.log = log
        for name in storage.names() {
            var entry = ManagedName(certificate: storage.certificate(name), record: storage.record(name) ?? CertificateRecord())
            entry.record.follow(entry.certificate?.life, directory: storage.directory)
            entry.skipsPause = true
            names[name] = entry
        }
        unverified = Array(names.keys)
        storage.readLedger()
    }

    subscript(name: String) -> ManagedName {
        get { names[name] ?? ManagedName(record: CertificateRecord(directory: storage.directory)) }
        set { names[name] = newValue }
    }

    func items(of name: String) -> [CertificateFeed.Item] {
        guard let entry = names[name] else { return [.init(kind: .forgotten, name: name)] }
        let state = CertificateFeed.Item(kind: .ordering, name: name, time: entry.orderingUntil)
        guard let certificate = entry.certificate else { return [state] }
        let item = CertificateFeed.Item(kind: .certificate, name: name, time: certificate.life.notAfter, value: certificate.file)
        return entry.orderingUntil == 0 ? [item] : [item, state]
    }

    /// Tells the workers how long handshakes for the name should wait.
    func setOrdering(_ name: String, until time: Int64) {
        guard names[name]?.orderingUntil != time else { return }
        self[name].orderingUntil = time
        feed.send([.init(kind: .ordering, name: name, time: time)])
    }

    func install(_ certificate: StoredCertificate, of name: String) {
        self[name].certificate = certificate
        self[name].orderingUntil = 0
        self[name].hindrance = nil
        feed.send(items(of: name))
    }

    /// Takes over what another node may have written. A missing or damaged file never replaces a certificate in memory.
    func reload(_ name: String) {
        guard !self[name].isUnsaved else { return }
        if let stored = storage.certificate(name), stored.life != self[name].certificate?.life, stored.isUsable {
            install(stored, of: name)
        }
        var record = storage.record(name) ?? self[name].record
        record.follow(self[name].certificate?.life, directory: storage.directory)
        self[name].record = record
    }

    /// Writes the record, and the certificate if it is new. After a failure, the copy in memory stays in use.
    func save(_ name: String, withCertificate: Bool = false) throws(SystemError) {
        let entry = self[name]
        self[name].isUnsaved = entry.isUnsaved || withCertificate
        if self[name].isUnsaved, let certificate = entry.certificate { try storage.save(certificate, of: name) }
        self[name].isUnsaved = false
        try storage.save(entry.record, of: name)
    }

    /// Verifies a few stored certificates. Returns whether one was damaged.
    func verifySome() -> Bool {
        var foundDamage = false
        for _ in 0..<4 {
            guard let name = unverified.popLast(), names[name]?.certificate?.isUsable == false else { continue }
            log.error(.server, "a stored certificate is damaged and will be ordered again") { $0.field("name", name) }
            names[name] = nil
            feed.send(items(of: name))
            foundDamage = true
        }
        return foundDamage
    }

    /// Forgets a name that was wanted, if it has left nothing to keep.
    func release(_ name: String) {
        guard let entry = names[name], entry.certificate == nil else { return }
        if entry.record.failures == 0, entry.record.attempt.isEmpty { names[name] = nil } else { names[name]?.orderingUntil = 0 }
        feed.send(items(of: name))
    }

    /// Deletes a few names that have long been out of use. Call it only when the CA has confirmed our clock.
    func prune(now: Int64, isWanted: (String) -> Bool) {
        func isOld(_ entry: ManagedName) -> Bool {
            let end = max(entry.certificate?.life.notAfter ?? 0, entry.record.failedAt)
            return end > 0 && end + Self.keepTime < now
        }
        for name in names.filter({ isOld($0.value) && !isWanted($0.key) }).keys.prefix(16) {
            guard let lock = try? storage.lock(name) else { continue }
            reload(name)
            guard isOld(self[name]) else { continue }
            withExtendedLifetime(lock) { storage.remove(name) }
            names[name] = nil
            feed.send(items(of: name))
        }
    }
}
