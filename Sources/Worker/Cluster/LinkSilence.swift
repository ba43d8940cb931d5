// Tells a dead path to another node from a busy worker at either end. Pure.
//
// A busy peer's kernel still acknowledges what it gets, and then closes its window. Sending its requests again would only add to its load.

import PikoReactor

/// Looks at one link in intervals, while bytes wait there.
struct LinkSilence {
    static let interval = Duration.seconds(1)
    private static let looksMax = 3

    private var lastAcknowledged: UInt64 = 0
    /// How often the same bytes were found under way.
    private var looks = 0

    /// The bytes that the peer would soon acknowledge on a working path.
    static func bytesUnderWay(_ state: SendState) -> Int {
        // Bytes stay unsent despite an open window if this machine has lost its route, or its own firewall drops them.
        state.peerWindow > 0 ? state.unacknowledged : state.unacknowledged - state.unsent
    }

    /// `acknowledged` may wrap around.
    mutating func isSilent(acknowledged: UInt64, underWay: Int) -> Bool {
        if Int64(bitPattern: acknowledged &- lastAcknowledged) > 0 { looks = 0 }
        lastAcknowledged = acknowledged
        looks = underWay > 0 ? looks + 1 : 0
        return looks >= Self.looksMax
    }
}
