// The state of automatic certificates for people: the list, the problems and the metrics.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoHelperJobs
import PikoServerSettings
import PikoTelemetry
import PikoJSON

/// A snapshot of the keeper.
struct CertificateReport {
    /// The worst first.
    enum State: Int, CaseIterable {
        case failed, renewing, ordering, valid, unused

        var word: String { ["failed", "renewing", "ordering", "valid", "unused"][rawValue] }
    }

    private struct Row {
        let name: String
        var state = State.failed
        var notAfter: UnixTime?
        var nextAttempt: UnixTime?
        let error: String
        var since: UnixTime?
    }

    private let keeper: CertificateKeeper
    private let now = UnixTime.now
    private var rows: [Row] = []

    private static let rowsMax = 10_000
    private static let problemsMax = 20

    /// `isBrief`: only the names with an error that the operator can mend.
    init(_ keeper: CertificateKeeper, isBrief: Bool = false) {
        self.keeper = keeper
        guard let cache = keeper.cache else { return }
        rows = keeper.names.uncertifiable.map { Row(name: $0.key, error: $0.value) }
        for (name, demand) in isBrief ? [:] : keeper.uncertifiable
        where keeper.isPresent(name, demand) && !cache.schedule.isBelowWildcard(name, now: now) {
            rows.append(Row(name: name, error: ACMEConfig.invalidNameAdvice))
        }
        for (name, entry) in cache.schedule.names {
            let unsaved =
                cache.unsaved.contains(name) ? "the certificate is only in memory; free space in acme.storage or fix the folder" : ""
            let error = [entry.deferral?.text ?? "", entry.record.error, unsaved].filter { !$0.isEmpty }.joined(separator: ". ")
            if isBrief, error.isEmpty { continue }
            let (life, isWanted) = (entry.life, keeper.isWanted(name))
            guard isWanted || life != nil else { continue }
            let renewal = life.flatMap { $0.directory == entry.record.directory ? entry.record.renewalTime($0) : nil } ?? .zero
            let next = renewal > now ? renewal : max(entry.next(at: now).at, entry.deferral?.until ?? .zero, now)
            let state: State =
                !isWanted ? .unused : entry.isValid(at: now) ? (renewal > now ? .valid : .renewing) : error.isEmpty ? .ordering : .failed
            let since = entry.record.failedAt > .zero ? entry.record.failedAt : nil
            rows.append(
                Row(name: name, state: state, notAfter: life?.notAfter, nextAttempt: isWanted ? next : nil, error: error, since: since))
        }
    }

    private var sorted: [Row] { rows.sorted { ($0.state.rawValue, $0.name) < ($1.state.rawValue, $1.name) } }

    private static func time(_ time: UnixTime?) -> JSONValue { time.map { .string($0.text) } ?? .null }

    private func secondsLeft(_ row: Row) -> Int64? { row.notAfter.map { max($0.seconds - now.seconds, 0) } }

    var json: JSONValue {
        let list = sorted.prefix(Self.rowsMax).map { row in
            JSONValue(fields: [
                "name": .string(row.name), "state": .string(row.state.word),
                "days_left": secondsLeft(row).map { .integer($0 / 86_400) } ?? .null, "expires": Self.time(row.notAfter),
                "next_attempt": Self.time(row.nextAttempt), "last_error": .string(row.error),
            ])
        }
        return JSONValue(fields: [
            "enabled": .bool(keeper.cache != nil), "total": .integer(Int64(rows.count)), "certificates": .array(list),
        ])
    }

    /// The text before the first parenthesis identifies each problem.
    var problems: [Problem] {
        guard let cache = keeper.cache else { return [] }
        var problems: [Problem] = []
        func add(_ severity: Problem.Severity, since: UnixTime? = nil, _ text: String) {
            problems.append(Problem(.certificate, severity, since: UInt64((since ?? now).seconds), text))
        }
        for row in sorted.filter({ !$0.error.isEmpty && $0.state != .unused }).prefix(Self.problemsMax) {
            let left = UInt64(secondsLeft(row) ?? 0)
            let what = left > 0 ? "can't renew \(row.name) (expires in \(Diagnosis.span(left)))" : "no certificate for \(row.name) (acme)"
            // A name that is never ordered has never worked, so it is no outage.
            add(left < 86_400 && row.nextAttempt != nil ? .critical : .warning, since: row.since, "\(what): \(row.error)")
        }
        if keeper.solver.queue.isStalled {
            let text = "acme.storage does not respond (\(cache.storage.root)), so nothing is ordered or renewed; check the mount"
            add(.critical, since: now - keeper.solver.queue.silence, text)
        }
        if let count = (cache.storage as? ReplicatedStorage)?.unshared.count, count > 0 {
            add(
                .warning, "the records have no room for more certificates (\(count) files are only on this node); set a shared acme.storage"
            )
        }
        if let failure = keeper.solver.dns.failure { add(.warning, failure) }
        guard !keeper.config.acme.hasDNS, let limit = keeper.names.weeklyLimit else { return problems }
        // One token gets half of the limit, so the advice has to come before that.
        for (domain, count) in cache.storage.ledger.weeklyCounts(now: now) where count * 5 >= limit * 2 {
            let advice = "set acme.dns.bind_addr to get one wildcard instead, as docs/certificates.md explains"
            add(.warning, "\(domain) is getting close to its limit of new certificates (\(count) of \(limit) in 7 days); \(advice)")
        }
        return problems
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.family("piko_acme_certificates", .gauge, "Names with automatic certificates, by state.")
        for state in State.allCases { metrics.value(UInt64(rows.count { $0.state == state }), [("state", state.word)]) }
    }

    /// When the first certificate in use expires, in seconds since 1970.
    var firstEnd: Int64? { rows.filter { $0.state != .unused }.compactMap(\.notAfter).min()?.seconds }
}
