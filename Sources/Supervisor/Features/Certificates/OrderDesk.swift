// Starts the orders and checks that are due, under the locks and limits that all nodes share, and stores their results.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// The runs of one table.
final class OrderDesk {
    private(set) var runs: [String: OrderRun] = [:]
    /// Nothing starts before this time: the CA is unreachable, or wants us to slow down.
    private(set) var pausedUntil = Instant(nanoseconds: 0)
    /// The same for the new names of one token or tenant, whose limits must not hold up others.
    private var pausedOwners: [String: Instant] = [:]
    /// Called after each run. The flag says whether it brought a certificate.
    var ended: (Bool) -> Void = { _ in }
    private let parts: NodeParts
    private let table: CertificateTable
    private let board: ChallengeBoard
    private let counters: Counters
    private let program: () -> HelperProcess.Program

    private static let runsMax = 4

    /// In seconds since 1970.
    static var clock: Double { Double(SystemClock.unixNanoseconds) / 1e9 }

    init(
        _ parts: NodeParts, _ table: CertificateTable, _ board: ChallengeBoard, counters: Counters,
        program: @escaping () -> HelperProcess.Program
    ) {
        self.parts = parts
        self.table = table
        self.board = board
        self.counters = counters
        self.program = program
    }

    private var storage: CertificateStorage { table.storage }
    private var now: Int64 { Int64(Self.clock) }

    /// Checks take one place at most, so that they never hold up orders.
    func hasRoom(for task: CertificateRecord.Task) -> Bool {
        runs.count < Self.runsMax && (task == .order || !runs.values.contains { $0.task == .check })
    }

    func cancelAll() {
        for run in runs.values { run.cancel() }
        runs = [:]
    }

    /// Starts what is due for the name, or holds the name back.
    func begin(_ name: String, owner: String, _ config: ACMEConfig, _ names: CertificateNames) {
        if let end = pausedOwners[owner], end > parts.loop.now, !table[name].isValid(at: now) { return table[name].heldUntil = end }
        if table[name].next(at: now).task == .order, isHindered(name, entry(for: name, owner: owner), by: storage.ledger) { return }
        do throws(SystemError) {
            try storage.prepare()
            guard let lock = try storage.lock(name) else { return hold(name, for: 2) }
            table.reload(name)
            let next = table[name].next(at: now)
            guard next.at <= now, hasRoom(for: next.task) else {
                if next.at > now + 5 { table.setOrdering(name, until: 0) }
                return
            }
            let run = OrderRun(parts, board, next.task, name: name, hook: config.dnsHook)
            run.locks = [lock]
            // Only one run at a time may create and register the account.
            if storage.account?.url.isEmpty != false {
                guard let lock = try storage.lockAccount() else { return hold(name, for: 0.25) }
                run.locks.append(lock)
                if !storage.hasAccountFile { try storage.saveAccount(key: try Self.newKey(), url: "") }
            }
            let job = try self.job(next.task, name, config, names)
            if next.task == .order, try !reserve(name, owner: owner) { return }
            let reserved = entry(for: name, owner: owner)
            let members = job + [JSONMember("key", .string(table[name].record.key))]
            try run.start(program(), .object(members)) { [unowned self] in take($0, of: name, reserved) }
            runs[name] = run
        } catch {
            cannotStart(name, error)
        }
    }

    private func hold(_ name: String, for seconds: Double) { table[name].heldUntil = parts.loop.now + .seconds(max(seconds, 0)) }

    private static func newKey() throws(SystemError) -> String {
        guard let key = ACMECrypto.newKey() else { throw SystemError(code: 12, call: "generate a key") }
        return String(decoding: key, as: UTF8.self)
    }

    private func entry(for name: String, owner: String) -> OrderLedger.Entry {
        let life = table[name].certificate?.life
        let isRenewal = life.map { $0.directory == storage.directory && $0.notAfter > now } ?? false
        return OrderLedger.Entry(time: now, name: name, owner: owner, isRenewal: isRenewal)
    }

    /// Holds the name back if a limit is reached. An order that the CA has already is always continued.
    private func isHindered(_ name: String, _ order: OrderLedger.Entry, by ledger: OrderLedger) -> Bool {
        let known = table[name]
        let isVeryShort = known.certificate?.life.isVeryShort ?? false
        let isRequested = order.isRenewal && known.record.renewAt > 0
        let found = ledger.hindrance(to: order, attempt: known.record.attempt, isVeryShort: isVeryShort, isRequested: isRequested)
        let hindrance = known.record.order.isEmpty ? found : nil
        table[name].hindrance = hindrance
        guard let hindrance else { return false }
        // An order in progress may fail and free its place sooner.
        hold(name, for: Double(min(hindrance.until - now, 600)))
        table.setOrdering(name, until: 0)
        guard known.hindrance == nil else { return true }
        counters.count(CertificateCounter.ordersDeferred)
        parts.log.warn(.server, "an order must wait for a rate limit") {
            $0.field("name", name)
            $0.field("err", hindrance.text)
            $0.field("until", Timestamp.text(unixSeconds: UInt64(hindrance.until)))
        }
        return true
    }

    /// Enters the order into the ledger and stores its key. So a full disk shows before the CA issues anything.
    private func reserve(_ name: String, owner: String) throws(SystemError) -> Bool {
        if table[name].record.attempt.isEmpty {
            table[name].record.key = try Self.newKey()
            table[name].record.attempt = String(Random.number(), radix: 16)
        }
        let order = entry(for: name, owner: owner)
        var isFree = false
        try table.save(name)
        let wasLocked = try storage.changeLedger { ledger in
            isFree = !isHindered(name, order, by: ledger)
            if isFree { ledger.entries[table[name].record.attempt] = order }
        }
        if !wasLocked { hold(name, for: 0.05) }
        guard isFree else { return false }
        table[name].skipsPause = false
        guard !table[name].isValid(at: now) else { return true }
        table.setOrdering(name, until: now + ACMEHelper.timeMax.components.seconds)
        board.announce(.ordering, name)
        return true
    }

    private func job(
        _ task: CertificateRecord.Task, _ name: String, _ config: ACMEConfig, _ names: CertificateNames
    ) throws(SystemError) -> [JSONMember] {
        let (known, account) = (table[name], storage.account)
        let roots =
            config.rootAuthorities.isEmpty ? [] : try FileContents.readFile(config.rootAuthorities, bytesMax: ACMEConfig.rootsBytesMax)
        let kinds = names.challenges(for: name, method: known.record.method, hasHook: !config.dnsHook.isEmpty)
        let current = known.certificate.flatMap { $0.life.directory == storage.directory && known.isValid(at: now) ? $0.life.id : nil }
        let texts: KeyValuePairs<String, String> = [
            "name": name, "directory": storage.directory, "roots": String(decoding: roots, as: UTF8.self), "email": config.email,
            "eab_id": config.bindingID, "eab_key": config.canonicalBindingKey, "account_key": account?.key ?? "",
            "account": account?.url ?? "", "order": known.record.order, "current": current ?? "",
        ]
        return texts.map { JSONMember($0.key, .string($0.value)) } + [
            JSONMember("check", .bool(task == .check)), JSONMember("hook", .bool(!config.dnsHook.isEmpty)),
            JSONMember("challenges", .array(kinds.map { .string($0.rawValue) })),
        ]
    }

    private func cannotStart(_ name: String, _ error: SystemError) {
        let text = "\(error); check that acme.storage (\(storage.root)) has free space, and that only the server can write to it"
        if table[name].hindrance?.text != text { report(name, text, nextAttempt: now + 10) }
        table[name].hindrance = OrderLedger.Hindrance(until: now + 10, text: text)
        hold(name, for: 10)
        table.setOrdering(name, until: 0)
    }

    // MARK: Results

    private func take(_ step: OrderRun.Step, of name: String, _ reserved: OrderLedger.Entry) {
        switch step {
        case .account(let url):
            // If this fails, the next run asks the CA again.
            if let key = storage.account?.key { try? storage.saveAccount(key: key, url: url) }
            if let run = runs[name] { run.locks = Array(run.locks.prefix(1)) }
        case .order(let url):
            table[name].record.order = url
            try? table.save(name)
        case .ended(let result):
            let isCheck = runs.removeValue(forKey: name)?.task == .check
            var order = reserved
            order.time = now
            var isIssued = false
            switch result {
            case _ where isCheck: checked(name, result)
            case .failure(let failure): failed(name, failure, order)
            case .success(let answer): isIssued = issued(name, answer, order)
            }
            ended(isIssued)
        }
    }

    /// Without an answer, the time to renew stays as it was.
    private func checked(_ name: String, _ result: Result<JSONValue, OrderFailure>) {
        let answer = (try? result.get()) ?? .null
        let (start, end) = (answer.number("start"), answer.number("end"))
        var retryAfter = answer.number("retry_after")
        if case .failure(let failure) = result {
            retryAfter = max(failure.retryAfter, 3_600)
            pause(after: failure, owner: OrderLedger.operatorName)
            parts.log.info(.server, "the CA did not say when to renew a certificate") {
                $0.field("name", name)
                $0.field("err", failure.text)
            }
        }
        table[name].record.checked(
            window: start > 0 && start < end ? start..<end : nil, retryAfter: retryAfter, now: now, random: Random.number())
        // An older record on disk would make the check due again at once.
        if (try? table.save(name)) == nil { hold(name, for: 3_600) }
    }

    private func issued(_ name: String, _ answer: JSONValue, _ order: OrderLedger.Entry) -> Bool {
        var life = CertificateLife(answer)
        life.directory = storage.directory
        let certificate = StoredCertificate(life, key: table[name].record.key, chain: answer.text("chain"))
        guard life.notAfter > now, certificate.isUsable else {
            failed(name, OrderFailure(text: "the CA's certificate can't be used", isIssued: true), order)
            return false
        }
        storage.settle(table[name].record.attempt, order, confirmed: now)
        table.install(certificate, of: name)
        table[name].record.issued(life, isRenewal: order.isRenewal, now: now)
        // A CA may backdate a short certificate so far that it is due at once.
        if table[name].record.renewalTime(life) <= now { hold(name, for: Double(life.notAfter - now) / 2) }
        store(name, withCertificate: true)
        counters.count(CertificateCounter.ordersIssued)
        parts.log.info(.server, "certificate issued") {
            $0.field("name", name)
            $0.field("expires", Timestamp.text(unixSeconds: UInt64(life.notAfter)))
        }
        return true
    }

    private func failed(_ name: String, _ failure: OrderFailure, _ order: OrderLedger.Entry) {
        let attempt = table[name].record.attempt
        var entry = order
        let outcome = table[name].record.failed(failure, now: now)
        entry.outcome = outcome ?? .abandoned
        // Names that the CA refuses cost their token its share too. Otherwise it could bring them without end.
        let isCharged = order.owner != OrderLedger.operatorName && failure.hasReachedCA && storage.account?.url.isEmpty == false
        storage.settle(attempt, outcome != nil || isCharged ? entry : nil)
        if failure.fault == .account, let key = storage.account?.key { try? storage.saveAccount(key: key, url: "") }
        pause(after: failure, owner: order.isRenewal ? OrderLedger.operatorName : order.owner)
        let next = table[name].next(at: now).at
        table.setOrdering(name, until: next <= now + 2 ? now + 10 : 0)
        store(name)
        counters.count(CertificateCounter.ordersFailed)
        report(name, failure.text, nextAttempt: next)
    }

    private func pause(after failure: OrderFailure, owner: String) {
        guard failure.fault == .unreachable || failure.fault == .rateLimit else { return }
        // A limit may concern only this name, so the others wait for a minute at most.
        let end = parts.loop.now + .seconds(min(max(failure.retryAfter, 1), 60))
        guard failure.fault == .rateLimit, owner != OrderLedger.operatorName else { return pausedUntil = end }
        pausedOwners = pausedOwners.filter { $0.value > parts.loop.now }
        pausedOwners[owner] = end
    }

    private func store(_ name: String, withCertificate: Bool = false) {
        do throws(SystemError) {
            try table.save(name, withCertificate: withCertificate)
            board.announce(.changed, name)
        } catch {
            // The record on disk is older, and must not cut the pause short.
            if !table[name].isUnsaved { hold(name, for: Double(table[name].next(at: now).at - now)) }
            parts.log.error(.server, "cannot write to acme.storage; free some space or fix the folder") {
                $0.field("err", error.description)
            }
        }
    }

    /// Writes what an earlier failure has left unwritten.
    func catchUp() {
        storage.flushLedger()
        for name in table.names.filter(\.value.isUnsaved).keys where runs[name] == nil {
            guard (try? storage.prepare()) != nil, let lock = try? storage.lock(name), (try? table.save(name)) != nil else { return }
            withExtendedLifetime(lock) { board.announce(.changed, name) }
        }
    }

    private func report(_ name: String, _ text: String, nextAttempt: Int64) {
        parts.log.warn(.server, "cannot get a certificate") {
            $0.field("name", name)
            $0.field("err", text)
            $0.field("next_attempt", Timestamp.text(unixSeconds: UInt64(max(nextAttempt, now))))
        }
    }
}
