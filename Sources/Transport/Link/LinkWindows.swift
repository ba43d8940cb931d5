// How many bytes the exchanges of a link may have in flight. Pure.

/// The sizes for one link.
struct LinkWindows: Equatable {
    /// The window of a new channel.
    static let firstBytes = 262_144
    /// While a link's channels together have this much beyond their first windows, no window counts for more than `scarceBytes`.
    static let excessBytesMax = 33_554_432
    static let scarceBytes = 1_048_576
    static let siblings = LinkWindows(grownBytes: firstBytes, unreadBytesMax: .max)

    /// A window grows by what the reader takes, up to this size. So an unread download holds little.
    let grownBytes: Int
    /// A paused reader that gets more is reset. Beyond its window, an honest writer sends only what its own source had in flight.
    let unreadBytesMax: Int
}

extension LinkWindows {
    /// For a link between nodes: enough for 256 MiB a second, but at most 8 MiB.
    init(roundTrip: Duration) {
        let factor = min(max(roundTrip / Duration.milliseconds(1), 1), 32)
        self.init(grownBytes: Self.firstBytes * Int(factor), unreadBytesMax: 134_217_728)
    }
}
