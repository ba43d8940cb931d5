// Runs the jobs that the schedule finds due, under the locks that all nodes share, and stores their results.

import Glibc
import PikoBase
import PikoConfig
import PikoCrypto
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Gets the certificates of one cache.
final class Issuer {
    private(set) var jobs: [String: RunningJob] = [:]
    /// Called after each job. The flag says whether it brought a certificate.
    var ended: (Bool) -> Void = { _ in }
    /// Asked when the other nodes have answered a request for a turn.
    var mayStart: () -> Bool = { true }
    private let parts: NodeParts
    private let cache: CertificateCache
    private let solver: Solver
    private let counters: Counters
    private let program: () -> HelperProcess.Program

    init(
        _ parts: NodeParts, _ cache: CertificateCache, _ solver: Solver, counters: Counters, program: @escaping () -> HelperProcess.Program
    ) {
        self.parts = parts
        self.cache = cache
        self.solver = solver
        self.counters = counters
        self.program = program
    }

    private var storage: CertificateStorage { cache.storage }

    func cancelAll() {
        for job in jobs.values { job.cancel() }
        jobs = [:]
        cache.schedule.cancelAll()
    }

    /// Starts what is due for the name, or holds the name back.
    func begin(_ name: String, _ config: ACMEConfig, now: UnixTime) {
        let known = cache.schedule[name].deferral
        var isAdmitted = false
        reporting(name, known) { isAdmitted = cache.schedule.admit(name, by: storage.ledger, now: now) }
        guard isAdmitted else { return }
        storage.takeTurn(for: name) { [weak self] turns in
            guard let self, mayStart() else { return }
            guard let turns else { return hold(name, for: storage.isRegistered ? .seconds(2) : .milliseconds(250)) }
            reporting(name, known) { () throws(SystemError) in try start(name, config, turns, now: .now) }
        }
    }

    /// Runs a step, and reports why it has held the name back, unless that is `known`.
    private func reporting(_ name: String, _ known: Deferral?, _ step: () throws(SystemError) -> Void) {
        defer { cache.publish([name]) }
        do throws(SystemError) {
            try step()
            guard known == nil, let deferral = cache.schedule[name].deferral else { return }
            counters.count(CertificateCounter.ordersDeferred)
            parts.log.warn(.server, "an order must wait for a rate limit") {
                $0.field("name", name)
                $0.field("err", deferral.text)
                $0.field("until", deferral.until.text)
            }
        } catch {
            let advice =
                error.code == EROFS
                ? "is mounted writable; under systemd, add it to the unit's ReadWritePaths="
                : "has free space, and that only the server can write to it"
            let text = "\(error); check that acme.storage (\(storage.root)) \(advice)"
            let deferral = Deferral(until: .now + .seconds(10), text: text, cause: .other)
            if known?.text != text { report(name, text, nextAttempt: deferral.until) }
            cache.schedule.postpone(name, deferral, now: .now)
        }
    }

    private func start(_ name: String, _ config: ACMEConfig, _ turns: [OrderTurn], now: UnixTime) throws(SystemError) {
        try storage.prepare()
        guard let lock = try storage.lock(name) else { return hold(name, for: .seconds(2)) }
        cache.reload(name)
        let next = cache.schedule[name].next(at: now)
        guard next.at <= now, cache.schedule.hasRoom(for: name, now: now) else {
            if next.at > now + .seconds(5) { cache.schedule[name].orderingUntil = .zero }
            return
        }
        let running = RunningJob(parts, solver, name: name, hook: config.dnsHook)
        running.locks = [lock, turns.first]
        // Only one job at a time may create and register the account.
        if !storage.isRegistered {
            guard let lock = try storage.lockAccount() else { return hold(name, for: .milliseconds(250)) }
            running.accountLocks = [lock, turns.last]
            if !storage.hasAccount { try storage.saveAccount(key: try Self.newKey(), url: "") }
        }
        var job = try makeJob(next.task, name, config, now: now)
        if next.task == .order, try !reserve(name, now: now) { return }
        job.key = cache.schedule[name].record.key
        try running.start(program(), job) { [unowned self, key = job.accountKey] in take($0, of: name, next.task, accountKey: key) }
        jobs[name] = running
        cache.schedule.started(next.task, for: name, now: now)
        if !cache.schedule[name].isValid(at: now) { solver.announce(.ordering, name) }
    }

    private func hold(_ name: String, for length: Duration) { cache.schedule[name].hold = Pause(length, from: .now) }

    private static func newKey() throws(SystemError) -> String {
        guard let key = ACMECrypto.newKey() else { throw SystemError(code: 12, call: "generate a key") }
        return String(decoding: key, as: UTF8.self)
    }

    /// Enters the order into the ledger and stores its key. So a full disk shows before the CA issues anything.
    private func reserve(_ name: String, now: UnixTime) throws(SystemError) -> Bool {
        if cache.schedule[name].record.attempt.isEmpty {
            cache.schedule[name].record.key = try Self.newKey()
            cache.schedule[name].record.attempt = String(Random.number(), radix: 16)
        }
        try cache.save(name)
        var isAdmitted = false
        let wasLocked = try storage.changeLedger { ledger in
            isAdmitted = cache.schedule.admit(name, by: ledger, now: now)
            if isAdmitted { ledger.entries[cache.schedule[name].record.attempt] = cache.schedule.ledgerEntry(for: name, now: now) }
        }
        if !wasLocked { hold(name, for: .milliseconds(50)) }
        return isAdmitted
    }

    private func makeJob(_ task: CertificateJob.Task, _ name: String, _ config: ACMEConfig, now: UnixTime) throws(SystemError)
        -> CertificateJob
    {
        let entry = cache.schedule[name]
        var job = CertificateJob(task, name: name, directory: storage.directory)
        if !config.rootAuthorities.isEmpty {
            job.roots = String(
                decoding: try FileContents.readFile(config.rootAuthorities, bytesMax: ACMEConfig.rootsBytesMax), as: UTF8.self)
        }
        (job.email, job.bindingID, job.bindingKey) = (config.email, config.bindingID, config.canonicalBindingKey)
        if let account = storage.account { (job.accountKey, job.accountURL) = (account.key, account.url) }
        if entry.isRenewal(at: now) { job.currentID = entry.life?.id ?? "" }
        (job.orderURL, job.hasHook) = (entry.record.order, !config.dnsHook.isEmpty)
        job.challenges = cache.schedule.chooseChallenges(for: name, now: now)
        return job
    }

    // MARK: Operators

    /// The next job registers the new key.
    func replaceAccount() throws(SystemError) { try storage.saveAccount(key: try Self.newKey(), url: "") }

    /// Makes a certificate due, also at the other nodes. Every order has a new key.
    func renew(_ name: String) throws(SystemError) {
        guard let lock = try storage.lock(name) else { throw SystemError(code: EBUSY, call: "lock \(name)") }
        cache.reload(name)
        cache.schedule[name].record.renewAt = .now
        try cache.save(name)
        withExtendedLifetime(lock) { solver.announce(.changed, name) }
    }

    // MARK: Results

    private func take(_ message: OrderMessage, of name: String, _ task: CertificateJob.Task, accountKey: String) {
        var isIssued = false
        switch (message, task) {
        case (.account(let url), _):
            // If this fails, the next job asks the CA again. Meanwhile, the operator or a healed partition may have replaced the key.
            if storage.account?.key == accountKey { try? storage.saveAccount(key: accountKey, url: url) }
            jobs[name]?.accountLocks = []
            return
        case (.order(let url), _):
            cache.schedule[name].record.order = url
            try? cache.save(name)
            return
        case (.window(let window, let retryAfter), .check):
            cache.schedule.checked(name, window: window, retryAfter: retryAfter, now: .now, random: Random.number())
        case (.issued(let chain, let life), .order): isIssued = issued(name, chain: chain, life)
        case (.failed(let failure), _): failed(name, task, failure)
        default: failed(name, task, OrderFailure("the helper's result does not fit its job"))
        }
        // An older record on disk would make the check due again at once.
        if task == .check, (try? cache.save(name)) == nil { hold(name, for: .hours(1)) }
        jobs[name] = nil
        cache.publish([name])
        ended(isIssued)
    }

    private func issued(_ name: String, chain: String, _ reported: CertificateLife) -> Bool {
        let (record, now) = (cache.schedule[name].record, UnixTime.now)
        var life = reported
        life.directory = storage.directory
        let certificate = StoredCertificate(life, key: record.key, chain: chain)
        guard life.notAfter > now, certificate.isUsable else {
            var failure = OrderFailure("the CA's certificate can't be used")
            failure.isIssued = true
            failed(name, .order, failure)
            return false
        }
        // The CA has just confirmed our clock, so old entries can go.
        let order = cache.schedule.issued(name, life, now: now)
        storage.settle(record.attempt, order) { $0.prune(now: now, perDomain: cache.schedule.rules.weeklyLimit) }
        cache.install(certificate, of: name)
        store(name, withCertificate: true)
        counters.count(CertificateCounter.ordersIssued)
        parts.log.info(.server, "certificate issued") {
            $0.field("name", name)
            $0.field("expires", life.notAfter.text)
        }
        return true
    }

    private func failed(_ name: String, _ task: CertificateJob.Task, _ failure: OrderFailure) {
        let now = UnixTime.now
        guard task == .order else {
            cache.schedule.checkFailed(name, failure, now: now)
            return parts.log.info(.server, "the CA did not say when to renew a certificate") {
                $0.field("name", name)
                $0.field("err", failure.text)
            }
        }
        let (attempt, account) = (cache.schedule[name].record.attempt, storage.account)
        storage.settle(attempt, cache.schedule.failed(name, failure, hasAccount: account?.url.isEmpty == false, now: now))
        if failure.fault == .account, let account { try? storage.saveAccount(key: account.key, url: "") }
        store(name)
        counters.count(CertificateCounter.ordersFailed)
        report(name, failure.text, nextAttempt: max(cache.schedule[name].next(at: now).at, now))
    }

    private func store(_ name: String, withCertificate: Bool = false) {
        do throws(SystemError) {
            try cache.save(name, withCertificate: withCertificate)
            solver.announce(.changed, name)
        } catch {
            // The record on disk is older, and must not cut the pause short.
            if !cache.unsaved.contains(name) { hold(name, for: cache.schedule[name].next(at: .now).at - UnixTime.now) }
            parts.log.error(.server, "cannot write to acme.storage; free some space or fix the folder") {
                $0.field("err", error.description)
            }
        }
    }

    /// Writes what an earlier failure has left unwritten.
    func catchUp() {
        storage.catchUp()
        for name in cache.unsaved where jobs[name] == nil {
            guard (try? storage.prepare()) != nil, let lock = try? storage.lock(name), (try? cache.save(name)) != nil else { return }
            withExtendedLifetime(lock) { solver.announce(.changed, name) }
        }
    }

    private func report(_ name: String, _ text: String, nextAttempt: UnixTime) {
        parts.log.warn(.server, "cannot get a certificate") {
            $0.field("name", name)
            $0.field("err", text)
            $0.field("next_attempt", nextAttempt.text)
        }
    }
}

extension UnixTime {
    static var now: UnixTime { UnixTime(nanoseconds: SystemClock.unixNanoseconds) }
}
