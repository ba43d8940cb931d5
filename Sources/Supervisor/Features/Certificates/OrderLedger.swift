// The orders of the last seven days, and the decision whether another one stays under Let's Encrypt's limits. Pure.

import PikoBase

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
        var time: Int64
        var name: String
        /// The token or tenant that brought the name, or `OrderLedger.operatorName`.
        var owner: String
        var isRenewal = false
        var outcome = Outcome.issued
    }

    /// A limit that is reached.
    struct Hindrance: Equatable {
        var until: Int64
        var text: String
    }

    /// By the attempt's ID.
    var entries: [String: Entry] = [:]

    static let operatorName = "-"
    static let week: Int64 = 7 * 86_400
    static let newPerDomainMax = 50
    private static let ordersMax = 300
    private static let duplicatesMax = 5
    private static let failuresMax = 5
    /// Covers the time that an order takes, and clocks that differ.
    private static let margin: Int64 = 600

    /// The registered domain. Without the public suffix list this is a guess, which at worst counts several domains as one.
    static func domain(of name: String) -> String {
        let labels = name.parts(between: ".").filter { $0 != "*" }
        let secondLevels = ["ac", "co", "com", "edu", "go", "gov", "ne", "net", "or", "org"]
        let isBelowCountry = labels.count > 2 && labels[labels.count - 1].utf8.count == 2 && secondLevels.contains(labels[labels.count - 2])
        return labels.suffix(isBelowCountry ? 3 : 2).joined(separator: ".")
    }

    /// Nil if the order may be placed at `order.time`. `attempt`: its own entry, if it has one already.
    /// `isRequested`: the CA has asked for this renewal, which exempts it from the limit on orders.
    func hindrance(to order: Entry, attempt: String = "", isVeryShort: Bool = false, isRequested: Bool = false) -> Hindrance? {
        let domain = Self.domain(of: order.name)
        var (recent, new, duplicates, failures): ([Entry], [Entry], [Entry], [Entry]) = ([], [], [], [])
        for (id, entry) in entries where id != attempt && entry.time <= order.time + 86_400 {
            let age = order.time - entry.time - Self.margin
            if age < 10_800 { recent.append(entry) }
            if age < 3_600, entry.outcome == .invalid, entry.name == order.name { failures.append(entry) }
            guard age < Self.week, entry.outcome == .issued else { continue }
            if entry.name == order.name { duplicates.append(entry) }
            if !order.isRenewal, !entry.isRenewal, entry.name.hasSuffix(domain), Self.domain(of: entry.name) == domain { new.append(entry) }
        }
        let owner = order.isRenewal ? Self.operatorName : order.owner
        let found = [
            Self.limit(failures, Self.failuresMax, 3_600, "failed validations of this name in an hour"),
            isVeryShort ? nil : Self.limit(duplicates, Self.duplicatesMax, Self.week, "certificates for this name in 7 days"),
            Self.limit(new, Self.newPerDomainMax, Self.week, "new certificates for \(domain) in 7 days", for: owner),
            isVeryShort || isRequested ? nil : Self.limit(recent, Self.ordersMax, 10_800, "orders in 3 hours", for: owner),
        ]
        return found.compactMap { $0 }.max { $0.until < $1.until }
    }

    /// An owner must leave as much as it has used. So the first one gets half, and something always remains for the next.
    private static func limit(_ used: [Entry], _ most: Int, _ window: Int64, _ what: String, for owner: String = operatorName) -> Hindrance?
    {
        let own = owner == operatorName ? 0 : used.count { $0.owner == owner }
        guard own >= most - used.count else { return nil }
        let isFull = used.count >= most
        let until = used.map(\.time).sorted()[isFull ? used.count - most : 0] + window + margin
        return Hindrance(
            until: until, text: "\(isFull ? "reached" : "its token or tenant has used its share of") the limit of \(most) \(what)")
    }

    /// The number of new certificates for each domain in the last seven days.
    func newCertificates(now: Int64) -> [String: Int] {
        var counts: [String: Int] = [:]
        for entry in entries.values where !entry.isRenewal && entry.outcome == .issued && now - entry.time < Self.week {
            counts[Self.domain(of: entry.name), default: 0] += 1
        }
        return counts
    }

    mutating func prune(now: Int64) { entries = entries.filter { now - $0.value.time < Self.week + Self.margin } }
}

extension OrderLedger {
    /// One line for each entry. Damaged lines are skipped.
    init(text: [UInt8]) {
        for line in text.split(separator: 0x0A) {
            let words = line.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
            guard words.count >= 6, let time = Int64(words[1]), (0..<1 << 40).contains(time), let outcome = Outcome(rawValue: words[5])
            else {
                continue
            }
            entries[words[0]] = Entry(time: time, name: words[2], owner: words[3], isRenewal: words[4] == "renewal", outcome: outcome)
        }
    }

    var text: [UInt8] {
        entries.flatMap { "\($0) \($1.time) \($1.name) \($1.owner) \($1.isRenewal ? "renewal" : "new") \($1.outcome.rawValue)\n".utf8 }
    }
}
