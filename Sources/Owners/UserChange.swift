// The records that a change of a user writes. Pure.

package import PikoAuthentication
import PikoBase
import PikoConfig
package import PikoDocuments
package import PikoRecords
import PikoText

/// A list of things that a user may do. The raw value is its field.
public enum Grant: String, CaseIterable, Sendable {
    case hosts, ports, reach

    /// The items of one list.
    public static let countMax = 64

    /// The item as it is stored, or nil if it is invalid.
    func normalised(_ text: String) -> String? {
        switch self {
        case .hosts: return ClaimScope.hostPattern(text)
        case .ports: return ClaimScope(hosts: [], ports: [text]).portTexts.first
        case .reach:
            let rest = text.hasPrefix("*/") ? String(text.dropFirst(2)) : text
            let isPlain = (Wildcard.prefix(of: rest) ?? rest).utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-._/:@") }
            return isPlain && (1...255).contains(text.utf8.count) ? text : nil
        }
    }

    public func problem(of text: String) -> String? {
        switch self {
        case .hosts: ClaimRule.hostPattern(text)
        case .ports: ClaimRule.ports(text)
        case .reach where text.contains("/"):
            TenantGrant.isValid(text) ? nil : "is not TENANT/NAME, or */NAME for every tenant (for example acme/box-*, */box-*)"
        case .reach: normalised(text) == nil ? "is not an endpoint's name or a prefix (for example ada-db, pump-*)" : nil
        }
    }
}

extension UserChange {
    package subscript(limit: VisitorLimit) -> Int? {
        get { self[keyPath: Self.property(of: limit)] }
        set { self[keyPath: Self.property(of: limit)] = newValue }
    }

    private static func property(of limit: VisitorLimit) -> WritableKeyPath<UserChange, Int?> {
        switch limit {
        case .streams: \.streamsMax
        case .requestRate: \.requestRateMax
        case .byteRate: \.byteRateMax
        }
    }

    private subscript(grant: Grant) -> [String]? {
        switch grant {
        case .hosts: hosts
        case .ports: ports
        case .reach: reach
        }
    }

    /// A sentence for each of the user's lists that loses items.
    package func removals(from user: User) -> [String] {
        Grant.allCases.compactMap { grant in
            guard !adds, let items = self[grant] else { return nil }
            let timed = grant == .reach && replacesTimedReach ? user.timedReach.map(\.item) : []
            let removed = Set((user.grants[grant] ?? []) + timed).subtracting(items.compactMap(grant.normalised))
            return removed.isEmpty ? nil : "removed from \(grant.rawValue): \(removed.sorted().joined(separator: ", "))"
        }
    }

    /// Each grant is a record of its own. Whatever takes something away wins over a concurrent write.
    package func records(for user: User) throws(Refusal) -> [RecordChange] {
        _ = try UserChange(checking: json)
        var changes: [RecordChange] = []
        for grant in Grant.allCases {
            if let items = self[grant] { changes += try records(grant, items, user) }
        }
        if reach != nil, replacesTimedReach { changes += user.timedReach.map { .restrict($0.fact.key(of: user.id), nil) } }
        if let endpointsMax, endpointsMax != user.chosenEndpointsMax {
            let (key, value) = (UserFact.endpointsMax.key(of: user.id), Array("\(endpointsMax)".utf8))
            changes.append(endpointsMax < user.endpointsMax ? .restrict(key, value) : .set(key, value))
        }
        changes += VisitorLimit.allCases.compactMap { record($0, user) }
        if let change = try emailRecord(for: user) { changes.append(change) }
        if let note, note != user.note {
            changes.append(.set(UserFact.note.key(of: user.id), Array(note.utf8)))
        }
        // A repeated suspension counts too: another node may have resumed the user meanwhile.
        if let isSuspended, isSuspended || user.isSuspended {
            let key = UserFact.suspended.key(of: user.id)
            changes.append(isSuspended ? .restrict(key, OwnerRecords.yes) : .delete(key))
        }
        return changes
    }

    /// The address as it is stored, if it differs from the user's. Empty removes it.
    package func newEmail(for user: User) -> String? {
        guard let email else { return nil }
        let address = String(decoding: ASCII.lowercased(email.utf8), as: UTF8.self)
        return address == user.email ? nil : address
    }

    private func emailRecord(for user: User) throws(Refusal) -> RecordChange? {
        guard let address = newEmail(for: user) else { return nil }
        let key = UserFact.email.key(of: user.id)
        if address.isEmpty { return .restrict(key, nil) }
        if let problem = VisitorRule.email(address) {
            throw Refusal(field: "email", "\"\(VisibleText.escaping(String(address.prefix(100))))\" \(problem)")
        }
        return .set(key, Array(address.utf8))
    }

    private func record(_ limit: VisitorLimit, _ user: User) -> RecordChange? {
        let before = user.limits[limit].map { Int($0) }
        guard let after = self[limit], after != before ?? 0 else { return nil }
        let key = UserFact.limit(limit).key(of: user.id)
        if after == 0 { return .delete(key) }
        let value = Array("\(after)".utf8)
        return after < before ?? .max ? .restrict(key, value) : .set(key, value)
    }

    /// The new end replaces an item's earlier one, whether that is sooner or later.
    private func records(reaching items: Set<String>, until end: UInt64, _ user: User) throws(Refusal) -> [RecordChange] {
        if let lasting = user.reach.first(where: items.contains) {
            throw Refusal(.conflict, field: "reach", "\(user.name) already has reach to \"\(lasting)\" without an end; remove that first")
        }
        let replaced = user.timedReach.filter { items.contains($0.item) && $0.end != end }
        let added: [RecordChange] = items.sorted().map { .set(UserFact.timedReach($0, end: end).key(of: user.id), OwnerRecords.yes) }
        return added + replaced.map { .restrict($0.fact.key(of: user.id), nil) }
    }

    private func records(_ grant: Grant, _ items: [String], _ user: User) throws(Refusal) -> [RecordChange] {
        let before = Set(user.grants[grant] ?? [])
        for item in items where !before.contains(item) {
            guard let problem = grant.problem(of: item) else { continue }
            throw Refusal(field: grant.rawValue, "\"\(VisibleText.escaping(String(item.prefix(100))))\" \(problem)")
        }
        let after = Set(items.compactMap(grant.normalised)).union(adds ? before : [])
        let timed = grant == .reach && !replacesTimedReach ? user.timedReach.map(\.item) : []
        guard after.union(timed).count <= Grant.countMax else {
            throw Refusal(field: grant.rawValue, "has more than \(Grant.countMax) items; use wildcards or ranges")
        }
        if grant == .reach, let reachEnd { return try records(reaching: Set(items), until: reachEnd, user) }
        func key(_ item: String) -> RecordKey { UserFact.grant(grant, item).key(of: user.id) }
        var changes: [RecordChange] = after.subtracting(before).sorted().map { .set(key($0), OwnerRecords.yes) }
        changes += before.subtracting(after).sorted().map { .restrict(key($0), nil) }
        if !adds, grant != .reach, !user.replaced.contains(grant), user.hasOldInvites || !after.isSuperset(of: before) {
            changes.append(.set(UserFact.replaced(grant).key(of: user.id), OwnerRecords.yes))
        }
        return changes
    }
}
