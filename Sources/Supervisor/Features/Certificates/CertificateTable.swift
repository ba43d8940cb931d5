// The certificates and records that this node knows, as copies of the storage, and what its workers know of them.

import PikoBase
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
    var heldUntil = Instant(nanoseconds: 0)
    /// The limit, or the fault of the storage.
    var hindrance: OrderLedger.Hindrance?
    /// Of the certificate's file, when the sweep last read it.
    var stamp: FileStamp?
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
    /// What was last found damaged or missing in the storage.
    private(set) var loss: Problem?
    private var lostFiles: Set<String> = []
    private let feed: CertificateFeed
    private let log: Logger
    /// The names that the current sweep has not reached yet.
    private var unswept: [String] = []
    private var nextSweep = Instant(nanoseconds: 0)

    /// How long a name that nobody wants stays after its certificate's end.
    private static let keepTime: Int64 = 30 * 86_400

    /// Reads the whole storage. A restart usually follows a repair, so failed orders are repeated at once.
    init(_ storage: CertificateStorage, feed: CertificateFeed, log: Logger) {
        self.storage = storage
        self.feed = feed
        self.log = log
        storage.lost = { [weak self] file in
            guard self?.noteLoss(of: file) == true else { return }
            log.error(.server, "a file in acme.storage is damaged or missing") { $0.field("file", file) }
        }
        for name in storage.names() {
            var entry = ManagedName(certificate: storage.certificate(name), record: storage.record(name) ?? CertificateRecord())
            entry.record.follow(entry.certificate?.life, directory: storage.directory)
            entry.skipsPause = true
            names[name] = entry
        }
        // After a change of the CA, the previous one's certificates serve until they are replaced.
        for other in storage.others {
            for name in other.names() where names[name]?.certificate == nil {
                guard let certificate = other.certificate(name), certificate.life.notAfter > Int64(OrderDesk.clock) else { continue }
                self[name].certificate = certificate
                self[name].record.follows = certificate.life.notAfter
            }
        }
        try? storage.prepare()
        storage.readLedger()
    }

    /// Returns whether that is news.
    @discardableResult
    private func noteLoss(of what: String) -> Bool {
        guard lostFiles.count < 1_000, lostFiles.insert(what).inserted else { return false }
        let text = "\(what) was damaged or missing; check the disk of acme.storage. Certificates are ordered again where needed"
        loss = Problem(.stateLost, .warning, since: StateFolder.now, text)
        return true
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

    /// Goes on with a slow walk over all names. It finds damaged certificates and those whose note this node has missed, and it repeats
    /// updates that a worker may have lost for want of descriptors. Returns whether a certificate has changed.
    func sweep(now: Instant, skipping isBusy: (String) -> Bool) -> Bool {
        if unswept.isEmpty, now >= nextSweep { (unswept, nextSweep) = (Array(storage.names().union(names.keys)), now + .seconds(60)) }
        var (swept, hasChanged): ([String], Bool) = ([], false)
        // OpenSSL needs a millisecond for a certificate.
        let deadline = SystemClock.now + .milliseconds(4)
        while swept.count < 100, SystemClock.now < deadline, let name = unswept.popLast() {
            guard !isBusy(name) else { continue }
            swept.append(name)
            guard let stamp = storage.stamp(name), stamp != names[name]?.stamp else { continue }
            let before = names[name]?.certificate
            if before?.isUsable == false {
                log.error(.server, "a stored certificate is damaged and will be ordered again") { $0.field("name", name) }
                noteLoss(of: "the certificate of \(name)")
                names[name] = nil
                feed.send(items(of: name))
            }
            reload(name)
            self[name].stamp = stamp
            hasChanged = hasChanged || self[name].certificate?.life != before?.life
        }
        feed.send(swept.flatMap(items))
        return hasChanged
    }

    /// Forgets a name that was wanted, if it has left nothing to keep.
    func release(_ name: String) {
        guard let entry = names[name], entry.certificate == nil else { return }
        if entry.record.failures == 0, entry.record.attempt.isEmpty { names[name] = nil } else { names[name]?.orderingUntil = 0 }
        feed.send(items(of: name))
    }

    /// Deletes a few names that have long been out of use. A wrong clock must not delete certificates.
    func prune(now: Int64, isClockConfirmed: Bool, isWanted: (String) -> Bool) {
        func isOld(_ entry: ManagedName) -> Bool {
            let (failedAt, end) = (entry.record.failedAt, entry.certificate.map { $0.life.notAfter + Self.keepTime })
            if let end { return isClockConfirmed && end < now }
            return failedAt > 0 && max(failedAt + 86_400, entry.record.blockedUntil) < now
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
