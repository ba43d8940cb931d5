// Tells a dead path to another node from a busy worker at either end. Pure.
//
// A busy peer's kernel still acknowledges what it gets, and then closes its window. Sending its requests again would only add to its load.

/// Looks at one link in intervals, while bytes wait there.
struct LinkSilence {
    static let interval = Duration.seconds(1)
    private static let looksMax = 3

    private var lastAcknowledged: UInt64 = 0
    /// How often the same bytes were found under way.
    private var looks = 0

    /// `acknowledged` may wrap around. `underWay`: the bytes that TCP has sent, and that are not acknowledged.
    mutating func isSilent(acknowledged: UInt64, underWay: Int) -> Bool {
        if Int64(bitPattern: acknowledged &- lastAcknowledged) > 0 { looks = 0 }
        lastAcknowledged = acknowledged
        looks = underWay > 0 ? looks + 1 : 0
        return looks >= Self.looksMax
    }
}
