// Runs the jobs that the schedule finds due, under the locks that all nodes share, and stores their results.
//
// Each task begins when the storage's queue is idle, so its steps don't mix with those of another one.

import Glibc
import PikoBase
import PikoConfig
import PikoCrypto
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// Gets the certificates of one cache.
final class Issuer {
    /// A job on its way through the steps before its helper starts. Dropping it releases its locks.
    private struct Start {
        let name: String
        let config: ACMEConfig
        /// Why the name was held back before.
        let known: Deferral?
        let turns: [OrderTurn]
        let running: RunningJob
    }

    private(set) var jobs: [String: RunningJob] = [:]
    /// Called after each job. The flag says whether it brought a certificate.
    var ended: (Bool) -> Void = { _ in }
    /// Asked when the other nodes have answered a request for a turn.
    var mayStart: () -> Bool = { true }
    /// Called when a name has been held back.
    var deferred: (String) -> Void = { _ in }
    private var isCancelled = false
    private let parts: any FeatureParts
    private let cache: CertificateCache
    private let solver: Solver
    private let counters: Counters
    private let program: () -> HelperProcess.Program

    init(
        _ parts: any FeatureParts, _ cache: CertificateCache, _ solver: Solver, counters: Counters,
        program: @escaping () -> HelperProcess.Program
    ) {
        self.parts = parts
        self.cache = cache
        self.solver = solver
        self.counters = counters
        self.program = program
    }

    private var storage: CertificateStorage { cache.storage }

    func cancelAll() {
        isCancelled = true
        // A result that is being stored must not get lost.
        storage.queue.finishIfPermitted()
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
            let running = RunningJob(parts, solver, name: name, hook: config.dnsHook)
            let start = Start(name: name, config: config, known: known, turns: turns, running: running)
            storage.queue.whenIdle { [weak self] in self?.lock(start) }
        }
    }

    /// Runs a step, and reports why it has held the name back, unless that is `known`.
    private func reporting(_ name: String, _ known: Deferral?, _ step: () throws(SystemError) -> Void) {
        defer {
            cache.publish([name])
            if cache.schedule[name].deferral != nil { deferred(name) }
        }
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

    // MARK: Starting

    /// Goes on after a wait for the disk, unless the node has stopped ordering meanwhile.
    private func resume(_ start: Start, _ step: () throws(SystemError) -> Void) {
        guard !isCancelled, mayStart() else { return }
        reporting(start.name, start.known, step)
    }

    private func lock(_ start: Start) {
        let name = start.name
        guard cache.schedule.hasRoom(for: name, now: .now) else { return }
        storage.lock(name) { [self] attempt in
            resume(start) { () throws(SystemError) in
                guard let lock = try attempt.get() else { return hold(name, for: .seconds(2)) }
                cache.reload(name)
                let now = UnixTime.now
                let next = cache.schedule[name].next(at: now)
                guard next.at <= now, cache.schedule.hasRoom(for: name, now: now) else {
                    if next.at > now + .seconds(5) { cache.schedule[name].orderingUntil = .zero }
                    return
                }
                start.running.locks = [lock, start.turns.first]
                if storage.isRegistered { readRoots(start, next.task) } else { createAccount(start, next.task) }
            }
        }
    }

    /// Only one job at a time may create and register the account.
    private func createAccount(_ start: Start, _ task: CertificateJob.Task) {
        storage.lockAccount { [self] attempt in
            resume(start) { () throws(SystemError) in
                guard let lock = try attempt.get() else { return hold(start.name, for: .milliseconds(250)) }
                start.running.accountLocks = [lock, start.turns.last]
                if storage.hasAccount { return readRoots(start, task) }
                replaceAccount { [self] failure in
                    resume(start) { () throws(SystemError) in
                        if let failure { throw failure }
                        readRoots(start, task)
                    }
                }
            }
        }
    }

    private func readRoots(_ start: Start, _ task: CertificateJob.Task) {
        let path = start.config.rootAuthorities
        storage.queue.run(at: path) {
            path.isEmpty ? FileCopy(holding: []) : FileCopy(reading: path, bytesMax: ACMEConfig.rootsBytesMax)
        } then: { [self] roots in
            resume(start) { () throws(SystemError) in
                var job = makeJob(task, start.name, start.config, now: .now)
                job.roots = String(decoding: try roots.contents(), as: UTF8.self)
                if task == .order { try reserve(start, job) } else { try launch(start, job) }
            }
        }
    }

    /// Stores the order's key, and enters it into the ledger. So a full disk shows before the CA issues anything.
    private func reserve(_ start: Start, _ job: CertificateJob) throws(SystemError) {
        if cache.schedule[start.name].record.attempt.isEmpty {
            cache.schedule[start.name].record.key = try Self.newKey()
            cache.schedule[start.name].record.attempt = String(Random.number(), radix: 16)
        }
        cache.save(start.name) { [self, attempt = cache.schedule[start.name].record.attempt] failure in
            resume(start) { () throws(SystemError) in
                if let failure { throw failure }
                enter(attempt, start, job)
            }
        }
    }

    private func enter(_ attempt: String, _ start: Start, _ job: CertificateJob) {
        let name = start.name
        var isAdmitted = false
        storage.changeLedger { [cache] ledger in
            isAdmitted = cache.schedule.admit(name, by: ledger, now: .now)
            if isAdmitted { ledger.entries[attempt] = cache.schedule.ledgerEntry(for: name, now: .now) }
        } then: { [self] wasLocked in
            resume(start) { () throws(SystemError) in
                guard try wasLocked.get() else { return hold(name, for: .milliseconds(50)) }
                // The agent may have left meanwhile, or another node's result may have arrived.
                if isAdmitted, cache.schedule[name].record.attempt == attempt { try launch(start, job) }
            }
        }
    }

    private func launch(_ start: Start, _ draft: CertificateJob) throws(SystemError) {
        let name = start.name
        var job = draft
        job.key = cache.schedule[name].record.key
        try start.running.start(program(), job) { [unowned self] message in
            storage.fetch { [self] in take(message, of: name, draft.task, accountKey: draft.accountKey) }
        }
        jobs[name] = start.running
        cache.schedule.started(job.task, for: name, now: .now)
        if !cache.schedule[name].isValid(at: .now) { solver.announce(.ordering, name) }
    }

    private func hold(_ name: String, for length: Duration) { cache.schedule[name].hold = Pause(length, from: .now) }

    private static func newKey() throws(SystemError) -> String {
        guard let key = ACMECrypto.newKey() else { throw SystemError(code: 12, call: "generate a key") }
        return String(decoding: key, as: UTF8.self)
    }

    private func makeJob(_ task: CertificateJob.Task, _ name: String, _ config: ACMEConfig, now: UnixTime) -> CertificateJob {
        let entry = cache.schedule[name]
        var job = CertificateJob(task, name: name, directory: storage.directory)
        (job.email, job.bindingID, job.bindingKey) = (config.email, config.bindingID, config.canonicalBindingKey)
        if let account = storage.account { (job.accountKey, job.accountURL) = (account.key, account.url) }
        if entry.isRenewal(at: now) { job.currentID = entry.life?.id ?? "" }
        (job.orderURL, job.hasHook) = (entry.record.order, !config.dnsHook.isEmpty)
        job.challenges = cache.schedule.chooseChallenges(for: name, now: now)
        return job
    }

    // MARK: Operators

    /// The next job registers the new key.
    func replaceAccount(then done: @escaping (SystemError?) -> Void) {
        do throws(SystemError) {
            let key = try Self.newKey()
            storage.mirror.changing({ storage.saveAccount(key: key, url: "") }, then: done)
        } catch {
            done(error)
        }
    }

    /// Makes a certificate due, also at the other nodes. Every order has a new key.
    func renew(_ name: String, then done: @escaping (SystemError?) -> Void) {
        storage.lock(name) { [self] attempt in
            guard case .success(let lock?) = attempt else { return done(attempt.failure ?? SystemError(code: EBUSY, call: "lock \(name)")) }
            cache.reload(name)
            cache.schedule[name].record.renewAt = .now
            saveAndAnnounce(name, under: lock, then: done)
        }
    }

    private func saveAndAnnounce(_ name: String, under lock: HeldLock, then done: @escaping (SystemError?) -> Void) {
        cache.save(name) { [solver] failure in
            withExtendedLifetime(lock) { if failure == nil { solver.announce(.changed, name) } }
            done(failure)
        }
    }

    // MARK: Results

    private func take(_ message: OrderMessage, of name: String, _ task: CertificateJob.Task, accountKey: String) {
        guard jobs[name] != nil else { return }
        switch (message, task) {
        case (.account(let url), _):
            // If this fails, the next job asks the CA again. Meanwhile, the operator or a healed partition may have replaced the key.
            if storage.account?.key == accountKey { storage.saveAccount(key: accountKey, url: url) }
            jobs[name]?.accountLocks = []
        case (.order(let url), _):
            cache.schedule[name].record.order = url
            cache.save(name) { _ in }
        case (.window(let window, let retryAfter), .check):
            cache.schedule.checked(name, window: window, retryAfter: retryAfter, now: .now, random: Random.number())
            endCheck(name)
        case (.issued(let chain, let life), .order): issued(name, chain: chain, life)
        case (.failed(let failure), _): failed(name, task, failure)
        default: failed(name, task, OrderFailure("the helper's result does not fit its job"))
        }
    }

    private func endCheck(_ name: String) {
        cache.save(name) { [self] failure in
            // An older record on disk would make the check due again at once.
            if failure != nil { hold(name, for: .hours(1)) }
            end(name, isIssued: false)
        }
    }

    private func end(_ name: String, isIssued: Bool) {
        guard let job = jobs.removeValue(forKey: name) else { return }
        job.releaseLocks()
        cache.publish([name])
        ended(isIssued)
    }

    private func issued(_ name: String, chain: String, _ reported: CertificateLife) {
        let (record, now) = (cache.schedule[name].record, UnixTime.now)
        var life = reported
        life.directory = storage.directory
        let certificate = StoredCertificate(life, key: record.key, chain: chain)
        guard life.notAfter > now, certificate.isUsable else {
            var failure = OrderFailure("the CA's certificate can't be used")
            failure.isIssued = true
            return failed(name, .order, failure)
        }
        // The result goes to the disk first. Until then, the order counts as running.
        var next = cache.schedule
        let order = next.issued(name, life, now: now)
        let limit = next.rules.weeklyLimit
        // The CA has just confirmed our clock, so old entries can go.
        store(name, next[name].record, certificate, ending: record.attempt, as: order) { ledger in
            ledger.prune(now: now, perDomain: limit)
        } then: { [self] in
            _ = cache.schedule.issued(name, certificate.life, now: now)
            cache.install(certificate, of: name)
            counters.count(CertificateCounter.ordersIssued)
            parts.log.info(.server, "certificate issued") {
                $0.field("name", name)
                $0.field("expires", certificate.life.notAfter.text)
            }
        }
    }

    private func failed(_ name: String, _ task: CertificateJob.Task, _ failure: OrderFailure) {
        let now = UnixTime.now
        guard task == .order else {
            cache.schedule.checkFailed(name, failure, now: now)
            parts.log.info(.server, "the CA did not say when to renew a certificate") {
                $0.field("name", name)
                $0.field("err", failure.text)
            }
            return endCheck(name)
        }
        let (attempt, account) = (cache.schedule[name].record.attempt, storage.account)
        let hasAccount = account?.url.isEmpty == false
        var next = cache.schedule
        let order = next.failed(name, failure, hasAccount: hasAccount, now: now)
        if failure.fault == .account, let account { storage.saveAccount(key: account.key, url: "") }
        store(name, next[name].record, nil, ending: attempt, as: order, changing: { _ in }) { [self] in
            _ = cache.schedule.failed(name, failure, hasAccount: hasAccount, now: now)
            counters.count(CertificateCounter.ordersFailed)
            report(name, failure.text, nextAttempt: max(cache.schedule[name].next(at: now).at, now))
        }
    }

    /// Writes an order's result, and ends its job. `apply` takes the result into memory, also if the disk has failed.
    private func store(
        _ name: String, _ record: CertificateRecord, _ certificate: StoredCertificate?, ending attempt: String,
        as order: OrderLedger.Entry?,
        changing change: @escaping (inout OrderLedger) -> Void, then apply: @escaping () -> Void
    ) {
        storage.settle(attempt, order, changing: change) { [self] in
            cache.save(record, certificate, of: name) { [self] failure in
                guard jobs[name] != nil else { return }
                apply()
                defer { end(name, isIssued: certificate != nil) }
                guard let failure else { return solver.announce(.changed, name) }
                // The record on disk is older, and must not cut the pause short.
                if !cache.unsaved.contains(name) { hold(name, for: cache.schedule[name].next(at: .now).at - UnixTime.now) }
                parts.log.error(.server, "cannot write to acme.storage; free some space or fix the folder") {
                    $0.field("err", failure.description)
                }
            }
        }
    }

    /// Writes what an earlier failure has left unwritten.
    func catchUp() {
        storage.catchUp()
        saveAgain(cache.unsaved.filter { jobs[$0] == nil }.sorted()[...])
    }

    /// Stops at the first failure.
    private func saveAgain(_ names: ArraySlice<String>) {
        guard let name = names.first else { return }
        storage.lock(name) { [self] attempt in
            guard case .success(let lock?) = attempt else { return }
            saveAndAnnounce(name, under: lock) { [self] failure in if failure == nil { saveAgain(names.dropFirst()) } }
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
