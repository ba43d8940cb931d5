// What a change does to the visitors of one endpoint: the difference between its entry points. Pure.

/// One endpoint can have several. Those that let visitors in come first.
package enum AccessEffect: String, CaseIterable, Sendable {
    /// Anyone gets in where strangers did not.
    case opened
    /// A guard admits more visitors, or there is a new guarded entry point.
    case widened
    case needsToken = "needs_token"
    case needsLogin = "needs_login"
    /// Any other guard admits fewer visitors.
    case narrowed
    case lostWay = "lost_way"
    /// No entry point is left.
    case closed
}

/// Compares the entry points of many endpoints.
package struct WayComparison {
    /// Most entry points have the same guards, and long address lists are slow to compare.
    private var known: [(before: EntryGuards, after: EntryGuards, effects: [AccessEffect])] = []

    private static let knownMax = 16

    package init() {}

    /// Each effect comes with the first address that shows it.
    package mutating func effects(from before: [EntryPoint], to after: [EntryPoint]) -> [AccessEffect: EndpointAddress] {
        if before == after { return [:] }
        let old = before.filter { $0.closure == nil }
        let new = after.filter { $0.closure == nil }
        if new.isEmpty { return old.isEmpty ? [:] : [.closed: old[0].address] }

        var left = Dictionary(old.map { (Self.identity(of: $0.address), $0.guards) }) { first, _ in first }
        var found: [AccessEffect: EndpointAddress] = [:]
        for entry in new {
            let former = left.removeValue(forKey: Self.identity(of: entry.address))
            for effect in compare(from: former, to: entry.guards) where found[effect] == nil { found[effect] = entry.address }
        }
        var lost = old.map(\.address).filter { left[Self.identity(of: $0)] != nil }
        // Every login ends `piko connect`, and opening a site restores it. Neither is news.
        if found[.needsLogin] != nil { lost.removeAll { $0.kind == .connect } }
        if found[.opened] != nil, found[.widened]?.kind == .connect { found[.widened] = nil }
        found[.lostWay] = lost.first
        return found
    }

    /// A TCP or UDP port is the same under any host name.
    private static func identity(of address: EndpointAddress) -> String {
        var bare = address
        if address.scheme == .tcp || address.scheme == .udp { bare.host = "" }
        return bare.text
    }

    private mutating func compare(from before: EntryGuards?, to after: EntryGuards) -> [AccessEffect] {
        guard let before else { return [after.barriers.isEmpty ? .opened : .widened] }
        if before == after { return [] }
        if let same = known.last(where: { $0.before == before && $0.after == after }) { return same.effects }
        var effects: [AccessEffect] = []
        if !before.keep(after) {
            if after.has(.token), !before.has(.token) { effects.append(.needsToken) }
            if after.has(.login), !before.has(.login) { effects.append(.needsLogin) }
            if effects.isEmpty { effects.append(.narrowed) }
        }
        if !after.keep(before) { effects.append(after.open(after: before) ? .opened : .widened) }
        if known.count == Self.knownMax { known.removeFirst() }
        known.append((before, after, effects))
        return effects
    }
}
