// Which lines a full store drops. Pure.

/// The groups get equal room. Within a group, the largest shares are cut first, and then the oldest lines of all.
struct EventCuts {
    /// The group that loses most.
    let largestGroup: String?
    /// The bytes that are still to be dropped.
    private var ofShares: [String: Int] = [:]
    private var ofGroups: [String: Int]

    /// Without this floor, many small shares would each lose their first line, however new it is.
    private static let smallShareBytes = 16_384

    init(sizes: [String: Int], room: Int) {
        var groupSizes: [String: Int] = [:]
        var surpluses: [String: [String: Int]] = [:]
        for (share, size) in sizes {
            let group = EventShare.group(of: share)
            groupSizes[group, default: 0] += size
            if size > Self.smallShareBytes { surpluses[group, default: [:]][share] = size - Self.smallShareBytes }
        }
        let excess = EventShare.excess(of: groupSizes, room: room)
        largestGroup = excess.max { $0.value < $1.value }?.key
        ofGroups = excess
        for (group, bytes) in excess {
            let surplus = surpluses[group] ?? [:]
            let cuts = EventShare.excess(of: surplus, room: max(surplus.values.reduce(0, +) - bytes, 0))
            ofShares.merge(cuts) { $1 }
            let rest = bytes - cuts.values.reduce(0, +)
            ofGroups[group] = rest > 0 ? rest : nil
        }
    }

    var isDone: Bool { ofShares.isEmpty && ofGroups.isEmpty }

    /// Call it for each line, the oldest first.
    mutating func drops(lineOf share: String, bytes: Int) -> Bool {
        if Self.take(bytes, of: share, from: &ofShares) { return true }
        return !ofGroups.isEmpty && Self.take(bytes, of: EventShare.group(of: share), from: &ofGroups)
    }

    private static func take(_ bytes: Int, of name: String, from debts: inout [String: Int]) -> Bool {
        guard let debt = debts[name] else { return false }
        debts[name] = debt > bytes ? debt - bytes : nil
        return true
    }
}
