// The state of automatic certificates for people: the list, the problems and the metrics.

import PikoBase
import PikoConfig
import PikoJSON
import PikoServerSettings
import PikoTelemetry

/// A snapshot of the keeper.
struct CertificateReport {
    /// The worst first.
    enum State: Int, CaseIterable {
        case failed, renewing, ordering, valid, unused

        var word: String { ["failed", "renewing", "ordering", "valid", "unused"][rawValue] }
    }

    private struct Row {
        let name: String
        let state: State
        let notAfter: Int64?
        let nextAttempt: Int64?
        let error: String
        let since: Int64
    }

    private let keeper: CertificateKeeper
    private let now = Int64(OrderDesk.clock)
    private var rows: [Row] = []

    private static let rowsMax = 10_000
    private static let problemsMax = 20

    /// `isBrief`: only the names with an error.
    init(_ keeper: CertificateKeeper, isBrief: Bool = false) {
        self.keeper = keeper
        for (name, entry) in keeper.table?.names ?? [:] {
            let unsaved = entry.isUnsaved ? "the certificate is only in memory; free space in acme.storage or fix the folder" : ""
            let error = [entry.hindrance?.text ?? "", entry.record.error, unsaved].filter { !$0.isEmpty }.joined(separator: ". ")
            if isBrief, error.isEmpty { continue }
            let (life, isWanted) = (entry.certificate?.life, keeper.isWanted(name))
            guard isWanted || life != nil else { continue }
            let renewal = life.map { $0.directory == entry.record.directory ? entry.record.renewalTime($0) : 0 } ?? 0
            let next = renewal > now ? renewal : max(entry.next(at: now).at, entry.hindrance?.until ?? 0, now)
            let state: State =
                !isWanted ? .unused : entry.isValid(at: now) ? (renewal > now ? .valid : .renewing) : error.isEmpty ? .ordering : .failed
            let since = entry.record.failedAt > 0 ? entry.record.failedAt : now
            rows.append(
                Row(name: name, state: state, notAfter: life?.notAfter, nextAttempt: isWanted ? next : nil, error: error, since: since))
        }
    }

    private var sorted: [Row] { rows.sorted { ($0.state.rawValue, $0.name) < ($1.state.rawValue, $1.name) } }

    private static func time(_ seconds: Int64?) -> JSONValue { seconds.map { .string(Timestamp.text(unixSeconds: UInt64($0))) } ?? .null }

    var json: JSONValue {
        let list = sorted.prefix(Self.rowsMax).map { row in
            JSONValue(fields: [
                "name": .string(row.name), "state": .string(row.state.word),
                "days_left": row.notAfter.map { .integer(max($0 - now, 0) / 86_400) } ?? .null, "expires": Self.time(row.notAfter),
                "next_attempt": Self.time(row.nextAttempt), "last_error": .string(row.error),
            ])
        }
        return JSONValue(fields: [
            "enabled": .bool(keeper.table != nil), "total": .integer(Int64(rows.count)), "certificates": .array(list),
        ])
    }

    /// The text before the first parenthesis identifies each problem.
    var problems: [Problem] {
        guard let table = keeper.table else { return [] }
        var problems = sorted.filter { !$0.error.isEmpty && $0.state != .unused }.prefix(Self.problemsMax).map { row in
            let left = row.notAfter.flatMap { $0 > now ? $0 - now : nil }
            let what =
                left.map { "can't renew \(row.name) (expires in \(Diagnosis.span(UInt64($0))))" } ?? "no certificate for \(row.name) (acme)"
            return Problem(.certificate, left ?? 0 < 86_400 ? .critical : .warning, since: UInt64(row.since), "\(what): \(row.error)")
        }
        if keeper.board.gate.isStalled {
            let text = "acme.storage does not respond (\(table.storage.root)), so nothing is ordered or renewed; check the mount"
            problems.append(Problem(.certificate, .critical, since: UInt64(now - keeper.board.gate.silence.components.seconds), text))
        }
        if let failure = keeper.board.dns.failure { problems.append(Problem(.certificate, .warning, since: UInt64(now), failure)) }
        guard !keeper.config.acme.hasDNS else { return problems }
        // One token gets half of the limit, so the advice has to come before that.
        for (domain, count) in table.storage.ledger.newCertificates(now: now) where count >= OrderLedger.newPerDomainMax * 2 / 5 {
            let text =
                "\(domain) is getting close to its limit of new certificates (\(count) of \(OrderLedger.newPerDomainMax) in 7 days); "
                + "set acme.dns.bind_addr to get one wildcard instead, as docs/certificates.md explains"
            problems.append(Problem(.certificate, .warning, since: UInt64(now), text))
        }
        return problems
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.family("piko_acme_certificates", .gauge, "Names with automatic certificates, by state.")
        for state in State.allCases { metrics.value(UInt64(rows.count { $0.state == state }), [("state", state.word)]) }
    }

    /// When the first certificate in use expires.
    var firstEnd: Int64? { rows.filter { $0.state != .unused }.compactMap(\.notAfter).min() }
}
