// The recent orders at one CA, and the decision whether another one stays under the rate limits. Pure.

import PikoBase
import PikoHelperJobs

/// Why an order has to wait.
struct Deferral: Equatable {
    var until: UnixTime
    /// For the operator.
    var text: String
    var cause = OrderCause.rateLimit
}

/// All orders at one CA.
struct OrderLedger: Equatable {
    enum Outcome: String {
        /// Or in progress: an order counts from its start, so that several at once can't exceed a limit.
        case issued
        /// The validation failed.
        case invalid
        case abandoned
    }

    struct Entry: Equatable {
        var time: UnixTime
        var name: String
        /// The token or tenant that asked for the name, or `OrderLedger.operatorName`.
        var owner: String
        var isRenewal = false
        var outcome = Outcome.issued

        var isNewCertificate: Bool { !isRenewal && outcome == .issued }
    }

    /// The limits that apply to one order.
    struct Limits {
        /// New certificates for each registered domain in a week. Nil: the CA has no such limit.
        var perDomain: Int?
        var countsDuplicates = true
        var countsOrders = true
    }

    /// By the attempt's ID.
    var entries: [String: Entry] = [:]

    static let operatorName = "-"
    private static let week = Duration.days(7)

    /// The registered domain. Without the public suffix list this is a guess, which at worst counts several domains as one.
    static func domain(of name: String) -> String {
        let labels = name.parts(between: ".").filter { $0 != "*" }
        let secondLevels = ["ac", "co", "com", "edu", "go", "gov", "ne", "net", "or", "org"]
        let isBelowCountry = labels.count > 2 && labels[labels.count - 1].utf8.count == 2 && secondLevels.contains(labels[labels.count - 2])
        return labels.suffix(isBelowCountry ? 3 : 2).joined(separator: ".")
    }

    /// Nil if the order may be placed at `order.time`. `attempt`: its own entry, if it has one already.
    func deferral(of order: Entry, attempt: String = "", _ limits: Limits) -> Deferral? {
        // Entries far in the future come from a wrong clock.
        let (domain, latest) = (Self.domain(of: order.name), order.time + .days(1))
        let all = entries.compactMap { $0.key != attempt && $0.value.time <= latest ? $0.value : nil }
        let same = all.filter { $0.name == order.name }
        var found: [Deferral] = []
        func apply(_ capacity: Int, _ period: Duration, _ what: String, to used: [Entry], isShared: Bool = false) {
            let (limit, times) = (RateLimit(capacity: capacity, period: period), used.map(\.time))
            let hasShare = isShared && !order.isRenewal && order.owner != Self.operatorName
            let until = limit.nextUse(after: times, own: hasShare ? used.filter { $0.owner == order.owner }.map(\.time) : [])
            guard until > order.time else { return }
            let verb = limit.nextUse(after: times) > order.time ? "reached" : "its token or tenant has used its share of"
            found.append(Deferral(until: until, text: "\(verb) the limit of \(capacity) \(what)"))
        }
        apply(5, .hours(1), "failed validations of this name in an hour", to: same.filter { $0.outcome == .invalid })
        if limits.countsDuplicates {
            apply(5, Self.week, "certificates for this name in 7 days", to: same.filter { $0.outcome == .issued })
        }
        if limits.countsOrders { apply(300, .hours(3), "orders in 3 hours", to: all, isShared: true) }
        if let capacity = limits.perDomain, !order.isRenewal {
            let new = all.filter { $0.isNewCertificate && $0.name.hasSuffix(domain) && Self.domain(of: $0.name) == domain }
            apply(capacity, Self.week, "new certificates for \(domain) in 7 days (acme.weekly_limit)", to: new, isShared: true)
        }
        return found.max { $0.until < $1.until }
    }

    private var newCertificates: [String: [UnixTime]] {
        var times: [String: [UnixTime]] = [:]
        for entry in entries.values where entry.isNewCertificate { times[Self.domain(of: entry.name), default: []].append(entry.time) }
        return times
    }

    /// The number of new certificates for each domain in the last seven days.
    func weeklyCounts(now: UnixTime) -> [String: Int] { newCertificates.mapValues { $0.count { $0 + Self.week > now } } }

    /// Keeps a week, and up to 90 days for a domain whose bucket has not been full since.
    mutating func prune(now: UnixTime, perDomain: Int?) {
        let drained = perDomain.map { newCertificates.mapValues(RateLimit(capacity: $0, period: Self.week).drained) } ?? [:]
        entries = entries.filter { _, entry in
            if entry.time + Self.week > now { return true }
            guard entry.isNewCertificate, let stretch = drained[Self.domain(of: entry.name)] else { return false }
            return stretch.contains(now) && stretch.contains(entry.time) && entry.time + .days(90) > now
        }
    }
}

extension OrderLedger {
    /// One line for each entry. Damaged lines are skipped.
    init(text: [UInt8]) {
        for line in text.split(separator: 0x0A) {
            let words = line.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
            guard words.count >= 6, let time = Int64(words[1]), (0..<1 << 40).contains(time), let outcome = Outcome(rawValue: words[5])
            else { continue }
            entries[words[0]] = Entry(
                time: UnixTime(seconds: time), name: words[2], owner: words[3], isRenewal: words[4] == "renewal", outcome: outcome)
        }
    }

    var text: [UInt8] {
        entries.flatMap {
            "\($0) \($1.time.seconds) \($1.name) \($1.owner) \($1.isRenewal ? "renewal" : "new") \($1.outcome.rawValue)\n".utf8
        }
    }
}
