// The larger first window of a client that has uploaded before.
//
// A WINDOW_UPDATE reaches the client a round trip after its stream began. Only SETTINGS_INITIAL_WINDOW_SIZE comes in time, but it
// applies to all streams. A few stalled ones could then fill the connection and hold up the others, so it is taken back at the first backlog.

/// What every stream of one client connection may send beyond its own window.
struct HTTP2HeadStart {
    private static let bytesMax: Int = 2_097_152

    private var earned: Int = 0
    /// As last sent to the client.
    private(set) var announced: Int = 0
    /// The most that was ever announced. Bytes sent under it may arrive after it was taken back.
    private(set) var tolerated: Int = 0

    /// A stream has ended, whose window had grown by this much.
    mutating func earn(_ growth: Int) { earned = max(earned, min(growth, Self.bytesMax)) }

    /// True: `announced` has changed. `heldBytes`: what the streams have received and not passed on.
    mutating func adjust(heldBytes: Int, isShortOfMemory: Bool) -> Bool {
        if isShortOfMemory || heldBytes > HTTP2Limits.connectionWindow { earned = 0 }
        guard earned != announced else { return false }
        announced = earned
        tolerated = max(tolerated, earned)
        return true
    }
}
