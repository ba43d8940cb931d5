// The tokens that this node has given out for new nodes. Pure.
//
// They live in memory and expire by the monotonic clock, so neither a copied disk nor a wrong date makes one work again.

import PikoBase

/// The latest tokens. Used and expired ones stay, so that their holders learn what happened.
struct Invitations {
    static let countMax = 64

    private var entries: [(secret: [UInt8], end: Instant, isUsed: Bool)] = []

    var secrets: [[UInt8]] { entries.map(\.secret) }

    /// False if too many are open.
    mutating func add(_ secret: [UInt8], life: Duration, now: Instant) -> Bool {
        if entries.count >= Self.countMax {
            guard let spent = entries.firstIndex(where: { $0.isUsed || $0.end <= now }) else { return false }
            entries.remove(at: spent)
        }
        entries.append((secret, now + life, false))
        return true
    }

    /// Why the token does not work; nil if it does.
    func refusal(of secret: [UInt8], now: Instant) -> String? {
        guard let entry = entries.first(where: { $0.secret == secret }) else { return "the token is unknown" }
        return entry.isUsed ? "the token has been used" : entry.end <= now ? "the token has expired" : nil
    }

    mutating func use(_ secret: [UInt8]) {
        for index in entries.indices where entries[index].secret == secret { entries[index].isUsed = true }
    }
}
