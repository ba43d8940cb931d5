// This node's copy of the storage. It keeps the schedule and the workers in step with the files.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoTelemetry

/// All managed names of one storage.
final class CertificateCache {
    /// What workers know about a name beside its certificate.
    private struct Status: Equatable {
        let orderingUntil: UnixTime
        let reason: String
    }

    let storage: CertificateStorage
    var schedule: CertificateSchedule
    /// The names whose certificate is only in memory.
    private(set) var unsaved: Set<String> = []
    /// What was last found damaged or missing in the storage.
    private(set) var loss: Problem?
    private var certificates: [String: StoredCertificate] = [:]
    /// Of each certificate's file, when the sweep last read it.
    private var stamps: [String: FileStamp] = [:]
    private var published: [String: Status] = [:]
    private var lostFiles: Set<String> = []
    private let feed: CertificateFeed
    private let log: Logger
    /// The names that the current sweep has not reached yet.
    private var unswept: [String] = []
    private var nextSweep = Instant(nanoseconds: 0)

    /// Reads the whole storage. A restart usually follows a repair, so failed orders are repeated at once.
    init(_ storage: CertificateStorage, rules: CertificateNames, feed: CertificateFeed, log: Logger) {
        self.storage = storage
        self.feed = feed
        self.log = log
        schedule = CertificateSchedule(directory: storage.directory, rules: rules)
        storage.lost = { [weak self] file in
            guard self?.noteLoss(of: file) == true else { return }
            log.error(.server, "a file in acme.storage is damaged or missing") { $0.field("file", file) }
        }
        for name in storage.names() {
            certificates[name] = storage.certificate(name)
            var entry = ManagedName(life: certificates[name]?.life, record: storage.record(name) ?? CertificateRecord())
            entry.record.follow(entry.life, directory: storage.directory)
            schedule[name] = entry
        }
        // After a change of the CA, the previous one's certificates serve until they are replaced.
        for other in storage.others {
            for name in other.names() where certificates[name] == nil {
                guard let certificate = other.certificate(name), certificate.life.notAfter > .now else { continue }
                certificates[name] = certificate
                schedule[name].life = certificate.life
                schedule[name].record.follows = certificate.life.notAfter
            }
        }
        schedule.retry()
        for name in schedule.names.keys { published[name] = status(of: name) }
        storage.open()
    }

    /// Returns whether that is news.
    @discardableResult
    private func noteLoss(of what: String) -> Bool {
        guard lostFiles.count < 1_000, lostFiles.insert(what).inserted else { return false }
        let text = "\(what) was damaged or missing; check the disk of acme.storage. Certificates are ordered again where needed"
        loss = Problem(.stateLost, .warning, since: StateFolder.now, text)
        return true
    }

    // MARK: Workers

    private func status(of name: String) -> Status? {
        schedule.names[name].map { Status(orderingUntil: $0.orderingUntil, reason: $0.reasonForAgents) }
    }

    func items(of name: String) -> [CertificateFeed.Item] {
        guard let status = status(of: name) else { return [.init(kind: .forgotten, name: name)] }
        let state = CertificateFeed.Item.status(of: name, orderingUntil: status.orderingUntil.seconds, reason: status.reason)
        guard let certificate = certificates[name] else { return [state] }
        return [.init(kind: .certificate, name: name, time: certificate.life.notAfter.seconds, value: certificate.file), state]
    }

    /// Tells the workers about those of the names whose status has changed.
    func publish(_ names: some Sequence<String>) { send(names.filter { status(of: $0) != published[$0] }) }

    private func send(_ names: [String]) {
        for name in names { published[name] = status(of: name) }
        feed.send(names.flatMap(items))
    }

    func install(_ certificate: StoredCertificate, of name: String) {
        certificates[name] = certificate
        schedule[name].life = certificate.life
        schedule[name].orderingUntil = .zero
        schedule[name].deferral = nil
        send([name])
    }

    private func forget(_ name: String) {
        (schedule.names[name], certificates[name], stamps[name]) = (nil, nil, nil)
        unsaved.remove(name)
        send([name])
    }

    // MARK: Files

    /// Takes over what the storage has last fetched. A missing or damaged file never replaces a certificate in memory.
    func reload(_ name: String) {
        guard !unsaved.contains(name) else { return }
        if let stored = storage.certificate(name), stored.life != schedule[name].life, stored.isUsable { install(stored, of: name) }
        reloadRecord(name)
    }

    private func reloadRecord(_ name: String) {
        var record = storage.record(name) ?? schedule[name].record
        record.follow(schedule[name].life, directory: storage.directory)
        schedule[name].record = record
    }

    /// Takes over what other nodes have written to the records. A new node gets thousands of names at once, so it leaves the check of
    /// a first certificate to the sweep.
    func adopt(_ names: Set<String>, now: UnixTime) {
        var added: [String] = []
        for name in names where schedule.running[name] == nil {
            if certificates[name] == nil, let stored = storage.certificate(name) {
                (certificates[name], schedule[name].life, schedule[name].deferral) = (stored, stored.life, nil)
                added.append(name)
                reloadRecord(name)
            } else {
                reload(name)
            }
            schedule.changedElsewhere(name, isOrdering: schedule[name].record.retryAt <= now, now: now)
        }
        send(added)
        publish(names)
    }

    /// Writes the record, and the certificate if it is new. After a failure, the copy in memory stays in use.
    func save(_ name: String, then done: @escaping (SystemError?) -> Void) {
        save(schedule[name].record, nil, of: name, then: done)
    }

    func save(_ record: CertificateRecord, _ certificate: StoredCertificate?, of name: String, then done: @escaping (SystemError?) -> Void)
    {
        storage.mirror.changing {
            if let certificate = certificate ?? (unsaved.contains(name) ? certificates[name] : nil) { storage.save(certificate, of: name) }
        } then: { [self] failure in
            if let failure {
                unsaved.insert(name)
                return done(failure)
            }
            unsaved.remove(name)
            storage.mirror.changing({ storage.save(record, of: name) }, then: done)
        }
    }

    /// Goes on with a slow walk over all names. It finds damaged certificates and those whose note this node has missed, and it repeats
    /// updates that a worker may have lost for want of descriptors.
    func sweep(now: Instant, ifChanged changed: @escaping () -> Void) {
        guard unswept.isEmpty else {
            let names = Array(unswept.suffix(100))
            return storage.mirror.fetch(storage.paths(of: names), trustsStamps: true) { [self] in if sweep(count: names.count) { changed() }
            }
        }
        guard now >= nextSweep else { return }
        nextSweep = now + .seconds(60)
        storage.list { [self] in
            unswept = Array(storage.namesOfFiles.union(schedule.names.keys))
            sweep(now: now, ifChanged: changed)
        }
    }

    /// Checks the names whose files were just fetched. Returns whether a certificate has changed.
    private func sweep(count: Int) -> Bool {
        let unfetched = unswept.count - count
        var (swept, hasChanged): ([String], Bool) = ([], false)
        // OpenSSL needs a millisecond for a certificate.
        let deadline = SystemClock.now + .milliseconds(4)
        while unswept.count > unfetched, SystemClock.now < deadline, let name = unswept.popLast() {
            guard schedule.running[name] == nil else { continue }
            swept.append(name)
            guard let stamp = storage.stamp(name), stamp != stamps[name] else { continue }
            let before = certificates[name]
            if before?.isUsable == false {
                log.error(.server, "a stored certificate is damaged and will be ordered again") { $0.field("name", name) }
                noteLoss(of: "the certificate of \(name)")
                forget(name)
            }
            reload(name)
            stamps[name] = stamp
            hasChanged = hasChanged || schedule[name].life != before?.life
        }
        send(swept)
        return hasChanged
    }

    /// Deletes a few names that have long been out of use.
    func prune(now: UnixTime, isClockConfirmed: Bool) {
        func isObsolete(_ name: String) -> Bool { schedule.isObsolete(name, now: now, isClockConfirmed: isClockConfirmed) }
        for name in schedule.names.keys.filter(isObsolete).prefix(16) {
            storage.lock(name) { [self] attempt in
                guard case .success(let lock?) = attempt else { return }
                reload(name)
                guard isObsolete(name) else { return }
                withExtendedLifetime(lock) { storage.remove(name) }
                forget(name)
            }
        }
    }
}
