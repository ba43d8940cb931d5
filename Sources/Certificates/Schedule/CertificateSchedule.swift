// Decides which name gets an order or a check, when, and with which challenge. Pure: events and the time go in, and `Issuer` does the I/O.

import PikoHelperJobs
import PikoText

/// The state of all names at one CA.
struct CertificateSchedule {
    /// Why an agent of this node needs a name.
    struct Demand {
        let endpoint: String
        let owner: String
        let isClaimed: Bool
    }

    let directory: String
    var rules: CertificateNames
    var names: [String: ManagedName] = [:]
    var demands: [String: Demand] = [:]
    /// Each job with the ledger entry that it would leave.
    private(set) var running: [String: (task: CertificateJob.Task, order: OrderLedger.Entry)] = [:]
    /// Nothing starts while the CA is unreachable.
    private var outage = Pause()
    /// The pauses after the CA's rate limits, by owner. The operator's holds up everyone.
    private var slowdowns: [String: Pause] = [:]

    private static let runningMax = 4

    init(directory: String, rules: CertificateNames) { (self.directory, self.rules) = (directory, rules) }

    subscript(name: String) -> ManagedName {
        get { names[name] ?? ManagedName(record: CertificateRecord(directory: directory)) }
        set { names[name] = newValue }
    }

    // MARK: Names

    /// While the wildcard has no certificate, names keep their own. If it is stuck, new names get their own too.
    func isBelowWildcard(_ name: String, now: UnixTime) -> Bool {
        let wildcard = Wildcard.oneLabel(covering: name)
        guard wildcard != name, rules.configured[wildcard] != nil else { return false }
        let entry = self[wildcard]
        return entry.isValid(at: now) || !entry.record.isStuck && entry.deferral?.cause != .rateLimit && names[name]?.life == nil
    }

    /// Whose share of the limits the name uses. Nil if it needs no certificate.
    func owner(of name: String, now: UnixTime) -> String? {
        isBelowWildcard(name, now: now) ? nil : rules.configured[name] ?? demands[name]?.owner
    }

    /// Makes handshakes wait if an order is about to start.
    mutating func expect(_ name: String, now: UnixTime) {
        let entry = self[name]
        guard !isBelowWildcard(name, now: now), !entry.isValid(at: now), entry.deferral == nil, entry.orderingUntil < now + .seconds(10),
            entry.next(at: now).at <= now + .seconds(5)
        else { return }
        self[name].orderingUntil = now + .seconds(60)
    }

    /// Another node has changed the record. Its notes of one second have no order, so the record decides.
    mutating func changedElsewhere(_ name: String, isOrdering: Bool, now: UnixTime) {
        let entry = self[name]
        let isNear = entry.record.attempt.isEmpty ? entry.next(at: now).at <= now + .seconds(2) : isOrdering || entry.record.failures == 0
        self[name].orderingUntil = isNear && !entry.isValid(at: now) ? now + .seconds(60) : .zero
    }

    /// Forgets a name that was wanted, if it has left nothing to keep.
    mutating func release(_ name: String) {
        guard let entry = names[name], entry.life == nil, running[name] == nil else { return }
        if entry.record.failures == 0, entry.record.attempt.isEmpty { names[name] = nil } else { names[name]?.orderingUntil = .zero }
    }

    /// Whether a name has long been out of use. A wrong clock must not delete certificates.
    func isObsolete(_ name: String, now: UnixTime, isClockConfirmed: Bool) -> Bool {
        guard let entry = names[name] else { return false }
        let end = entry.life.map { $0.notAfter + .days(30) } ?? max(entry.record.failedAt + .days(1), entry.record.blockedUntil)
        return end < now && (entry.life == nil ? entry.record.failedAt > .zero : isClockConfirmed) && owner(of: name, now: now) == nil
    }

    /// Repeats failed orders now. The operator may have repaired any challenge, so each gets a turn.
    mutating func retry() {
        (outage, slowdowns) = (Pause(), [:])
        for (name, entry) in names where entry.record.failures > 0 || entry.deferral != nil {
            self[name].forcedAttempts = rules.challenges(for: name).count
            self[name].hold = Pause()
        }
    }

    // MARK: Starts

    /// The names that are due: renewals first, then new names, then checks. `wake` is the time to ask again.
    func plan(now: UnixTime) -> (due: [String], wake: UnixTime) {
        var wake = now + .seconds(30)
        var due: [(rank: Int, at: UnixTime, name: String)] = []
        for name in [Array(rules.configured.keys), demands.keys.filter { rules.configured[$0] == nil }].joined() where running[name] == nil
        {
            let entry = self[name]
            let next = entry.next(at: now)
            let start = max(next.at, entry.hold.end(at: now), outage.end(at: now))
            if start > now {
                wake = min(wake, start)
            } else if hasRoom(for: name, now: now) {
                // Visitors may be waiting for an agent's name.
                let rank = entry.isValid(at: now) || name == rules.main ? 0 : demands[name] != nil ? 1 : 2
                due.append((next.task == .check ? 3 : rank, next.at, name))
            }
        }
        return (due.sorted(by: <).map(\.name), wake)
    }

    /// Checks take one place at most, so that they never hold up orders. A tenant can make validations slow, so it never gets all places.
    func hasRoom(for name: String, now: UnixTime) -> Bool {
        guard running.count < Self.runningMax, let owner = owner(of: name, now: now) else { return false }
        if self[name].next(at: now).task == .check { return !running.values.contains { $0.task == .check } }
        return owner == OrderLedger.operatorName || running.values.count { $0.order.owner == owner } < Self.runningMax - 1
    }

    func ledgerEntry(for name: String, now: UnixTime) -> OrderLedger.Entry {
        let owner = owner(of: name, now: now) ?? OrderLedger.operatorName
        return OrderLedger.Entry(time: now, name: name, owner: owner, isRenewal: self[name].isRenewal(at: now))
    }

    /// Returns whether the rate limits permit the name's next job, and holds the name back if not.
    mutating func admit(_ name: String, by ledger: OrderLedger, now: UnixTime) -> Bool {
        let (entry, order) = (self[name], ledgerEntry(for: name, now: now))
        let payers = entry.isValid(at: now) ? [OrderLedger.operatorName] : [OrderLedger.operatorName, order.owner]
        if let end = payers.compactMap({ slowdowns[$0]?.end(at: now) }).max(), end > now {
            self[name].hold = Pause(end - now, from: now)
            if demands[name] != nil, !entry.isValid(at: now), end > now + .seconds(5) {
                postpone(name, Deferral(until: end, text: "waiting after the CA's rate limit for another name"), now: now)
            }
            return false
        }
        self[name].deferral = nil
        // An order that the CA has already is always continued.
        guard entry.next(at: now).task == .order, entry.record.order.isEmpty else { return true }
        // A certificate that is shorter than any of Let's Encrypt's would expire under that CA's limits.
        let isVeryShort = entry.life.map { $0.length < .hours(159) } ?? false
        let isRequested = order.isRenewal && entry.record.renewAt > .zero
        let limits = OrderLedger.Limits(
            perDomain: rules.weeklyLimit, countsDuplicates: !isVeryShort, countsOrders: !isVeryShort && !isRequested)
        guard let deferral = ledger.deferral(of: order, attempt: entry.record.attempt, limits) else { return true }
        postpone(name, deferral, now: now)
        return false
    }

    mutating func postpone(_ name: String, _ deferral: Deferral, now: UnixTime) {
        self[name].deferral = deferral
        self[name].orderingUntil = .zero
        // An order in progress may fail and free its place sooner.
        self[name].hold = Pause(min(deferral.until - now, .seconds(600)), from: now)
    }

    /// The challenges of the next order, the preferred one first. A new name and a retry begin with the one that the main name has passed.
    mutating func chooseChallenges(for name: String, now: UnixTime) -> [ChallengeKind] {
        let (kinds, entry, main) = (rules.challenges(for: name), self[name], self[rules.main])
        let isFirst = entry.life == nil && entry.record.failedValidations == 0 || entry.forcedAttempts == kinds.count
        if isFirst, entry.record.order.isEmpty, main.isValid(at: now), main.record.failures == 0, rules.challenges(for: rules.main) == kinds
        {
            self[name].record.method = main.record.method
        }
        let first = Int(self[name].record.method) % kinds.count
        return Array(kinds[first...] + kinds[..<first])
    }

    mutating func started(_ task: CertificateJob.Task, for name: String, now: UnixTime) {
        running[name] = (task, ledgerEntry(for: name, now: now))
        guard task == .order else { return }
        self[name].forcedAttempts = max(self[name].forcedAttempts - 1, 0)
        if !self[name].isValid(at: now) { self[name].orderingUntil = now + ACMEHelper.timeMax }
    }

    // MARK: Results

    mutating func cancelAll() { running = [:] }

    private mutating func finish(_ name: String, now: UnixTime) -> OrderLedger.Entry {
        var order = running.removeValue(forKey: name)?.order ?? ledgerEntry(for: name, now: now)
        order.time = now
        return order
    }

    mutating func checked(_ name: String, window: Range<UnixTime>?, retryAfter: Duration, now: UnixTime, random: UInt64) {
        running[name] = nil
        self[name].record.checked(window: window, retryAfter: retryAfter, now: now, random: random)
    }

    /// The time to renew stays as it was.
    mutating func checkFailed(_ name: String, _ failure: OrderFailure, now: UnixTime) {
        slowDown(after: failure, owner: OrderLedger.operatorName, now: now)
        checked(name, window: nil, retryAfter: max(failure.retryAfter, .hours(1)), now: now, random: 0)
    }

    /// Returns the attempt's final entry in the ledger.
    mutating func issued(_ name: String, _ life: CertificateLife, now: UnixTime) -> OrderLedger.Entry {
        let order = finish(name, now: now)
        var entry = ManagedName(life: life, record: self[name].record)
        entry.record.issued(life, isRenewal: order.isRenewal, now: now)
        // A CA may backdate a short certificate so far that it is due at once.
        if entry.record.renewalTime(life) <= now { entry.hold = Pause((life.notAfter - now) / 2, from: now) }
        names[name] = entry
        return order
    }

    /// Returns the attempt's entry in the ledger; nil if it costs nothing.
    mutating func failed(_ name: String, _ failure: OrderFailure, hasAccount: Bool, now: UnixTime) -> OrderLedger.Entry? {
        var order = finish(name, now: now)
        let outcome = self[name].record.failed(failure, now: now)
        order.outcome = outcome ?? .abandoned
        // Another challenge helps only after a failed validation. A retry that came during this order still gets its turn.
        if failure.fault != .validation, self[name].forcedAttempts < rules.challenges(for: name).count { self[name].forcedAttempts = 0 }
        self[name].orderingUntil = self[name].next(at: now).at <= now + .seconds(2) ? now + .seconds(10) : .zero
        slowDown(after: failure, owner: order.isRenewal ? OrderLedger.operatorName : order.owner, now: now)
        // Names that the CA refuses cost their token its share too. Otherwise it could ask for them without end.
        let isCharged = order.owner != OrderLedger.operatorName && failure.hasReachedCA && hasAccount
        return outcome != nil || isCharged ? order : nil
    }

    private mutating func slowDown(after failure: OrderFailure, owner: String, now: UnixTime) {
        let length = min(max(failure.retryAfter, .seconds(1)), .seconds(60))
        if failure.fault == .unreachable { outage = Pause(length, from: now) }
        guard failure.fault == .rateLimit else { return }
        // An account's limit refills within a minute. A longer one concerns a name or a domain, and must not hold up everyone.
        let isNarrow = owner == OrderLedger.operatorName && failure.retryAfter > length
        slowdowns = slowdowns.filter { $0.value.end(at: now) > now }
        slowdowns[owner] = Pause(isNarrow ? .seconds(2) : length, from: now)
    }
}
