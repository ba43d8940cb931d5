// Tells the supervisor who uses which endpoint: a new visit at once, and again every five seconds while it is in use.
//
// No report says that a visit has ended, so a worker that is killed leaves nothing open.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoReactor
import PikoTelemetry
import PikoTransport

/// A connection's last visit. It spares the next request of the same visitor a lookup.
struct LastVisit {
    private var entry: VisitReporter.Entry?
    private var isRunning = false

    /// The request leaves for its agent. Only the worker that has admitted it knows its visitor.
    @inline(__always)
    mutating func begin(_ client: ProxyConnection) {
        guard client.request.token != nil || client.request.visit != nil else { return }
        beginNamed(client)
    }

    @inline(never)
    private mutating func beginNamed(_ client: ProxyConnection) {
        guard let key = VisitReporter.Key(client.request) else { return }
        if entry?.key != key { entry = client.port.visits.entry(for: key, of: client.request) }
        isRunning = entry != nil
        keepOpen(client.port)
    }

    /// Counts this moment as a use, if the request or stream still runs.
    @inline(__always)
    mutating func keepOpen(_ port: ProxyPort) {
        guard isRunning, let known = entry else { return }
        if known.isListed { known.lastUse = port.context.loop.now } else { entry = port.visits.resume(known) }
    }

    @inline(__always)
    mutating func end(_ port: ProxyPort) {
        keepOpen(port)
        isRunning = false
    }
}

/// Holds the visits that were in use since the previous round.
final class VisitReporter {
    struct Key: Hashable {
        /// Digests of the token's key, holder and ID, and of the login's name.
        private var tokenKey: UInt64 = 0
        private var holder: UInt64 = 0
        private var tokenID: UInt64 = 0
        private var login: UInt64 = 0
        private let endpoint: ObjectIdentifier
        fileprivate var address: IPAddress?
        private let isUserLogin: Bool
        fileprivate var isRefused = false

        @inline(__always)
        init?(_ request: borrowing RequestPhases) {
            guard request.origin.needsAdmission, let target = request.target.serving else { return nil }
            endpoint = ObjectIdentifier(target)
            address = request.address
            isUserLogin = request.userLogin != nil
            if let digests = request.token?.permission.identity.digests {
                tokenKey = digests.key
                holder = digests.subject
                tokenID = digests.id
            }
            if let visitor = request.visit?.visitor { login = visitor.digests[0].subject }
            if holder == 0, tokenID == 0, login == 0, !isUserLogin { return nil }
        }
    }

    final class Entry {
        fileprivate let key: Key
        /// Keeps the key's identifier from being reused.
        fileprivate let endpoint: Endpoint
        fileprivate let report: VisitReport
        /// The end of the previous report, or the start of the visit.
        fileprivate var reportedUse = Instant(nanoseconds: 0)
        fileprivate var lastUse = Instant(nanoseconds: 0)
        fileprivate var isListed = false

        fileprivate init(_ key: Key, _ endpoint: Endpoint, visitor: String, from address: IPAddress?) {
            self.key = key
            self.endpoint = endpoint
            report = VisitReport(visitor: visitor, endpoint: endpoint.name, address: address?.description ?? "unknown")
        }
    }

    private let loop: Loop
    private let log: Logger
    private let supervisor: SupervisorLink
    private var entries: [Key: Entry] = [:]
    /// Each HTTP/2 stream has a last visit of its own, and those of one page load arrive together.
    private var latest: Entry?
    private var unsent: [VisitReport] = []
    private var nextSend = Instant(nanoseconds: 0)
    private var lossWarning = WarningLimit()
    private lazy var sendTimer: CallbackTimer = CallbackTimer(loop) { [unowned self] in send() }

    /// Many new visits share a message.
    private static let sendPause = Duration.milliseconds(50)
    private static let entriesMax = 32_768
    private static let unsentMax = 65_536

    init(_ loop: Loop, log: Logger, supervisor: SupervisorLink) {
        self.loop = loop
        self.log = log
        self.supervisor = supervisor
    }

    /// Counts a request that was refused because its user has no reach.
    func noteRefusal(of request: borrowing RequestPhases, from address: IPAddress?) {
        guard var key = Key(request), let endpoint = request.target.endpoint, case .user(let name)? = request.principal else { return }
        key.isRefused = true
        key.address = address
        _ = resume(entries[key] ?? Entry(key, endpoint, visitor: VisitReport.refusedPrefix + name, from: address))
    }

    /// Nil if the visitor has no name.
    fileprivate func entry(for key: Key, of request: borrowing RequestPhases) -> Entry? {
        if let latest, latest.isListed, latest.key == key { return latest }
        latest = entries[key] ?? newEntry(for: key, of: request)
        return latest
    }

    @inline(never)
    private func newEntry(for key: Key, of request: borrowing RequestPhases) -> Entry? {
        guard let endpoint = request.target.serving, let visitor = request.principal?.text else { return nil }
        return resume(Entry(key, endpoint, visitor: visitor, from: request.address))
    }

    /// Lists and reports a visit, unless another connection has done so.
    fileprivate func resume(_ entry: Entry) -> Entry {
        if let known = entries[entry.key] {
            known.lastUse = loop.now
            return known
        }
        if entries.count >= Self.entriesMax { reportUses(keepsEntries: false) }
        entries[entry.key] = entry
        entry.isListed = true
        entry.reportedUse = loop.now
        entry.lastUse = loop.now
        report(entry)
        return entry
    }

    /// Call it every five seconds, after `keepOpen` for all connections.
    func finishRound() { reportUses(keepsEntries: true) }

    /// Sends everything at once, because the worker ends.
    func finish() {
        reportUses(keepsEntries: false)
        sendTimer.cancel()
        if !unsent.isEmpty { supervisor.send(FeatureRequest.visits(exchange(&unsent, with: []))) }
    }

    /// Forgets the visits that nobody has used since their last report.
    private func reportUses(keepsEntries: Bool) {
        latest = nil
        entries = entries.filter { _, entry in
            let wasUsed = entry.lastUse > entry.reportedUse
            if wasUsed { report(entry) }
            entry.isListed = wasUsed && keepsEntries
            return entry.isListed
        }
    }

    private func report(_ entry: Entry) {
        guard unsent.count < Self.unsentMax else {
            if lossWarning.isDue(loop.now) { log.warn(.proxy, "visits are not recorded, because the supervisor does not answer") }
            return
        }
        var report = entry.report
        report.first = unixMilliseconds(entry.reportedUse)
        report.last = max(report.first, unixMilliseconds(entry.lastUse))
        entry.reportedUse = entry.lastUse
        unsent.append(report)
        if !sendTimer.isScheduled { sendTimer.schedule(at: max(nextSend, loop.now)) }
    }

    private func unixMilliseconds(_ time: Instant) -> UInt64 {
        (SystemClock.unixNanoseconds &- (SystemClock.now.nanoseconds &- time.nanoseconds)) / 1_000_000
    }

    private func send() {
        nextSend = loop.now + Self.sendPause
        if supervisor.isBehind { return sendTimer.schedule(at: nextSend) }
        supervisor.send(FeatureRequest.visits(exchange(&unsent, with: [])))
    }
}
