// How many streams a client may open.
//
// A gRPC channel has one connection, so its watches must not use up the limit. But a high fixed limit would let one client start that
// many transfers, each with its buffers. So the limit that we announce rises and falls with the number of quiet streams: gRPC calls and
// upgraded streams that hold no data. Clients queue other requests, or open another connection.

/// The limit on the streams of one client connection.
struct HTTP2StreamLimit {
    /// The announced limit is changed once it is this far off.
    private static let step: Int = 50

    private let base: Int
    private let highest: Int
    /// SETTINGS_MAX_CONCURRENT_STREAMS, as last sent.
    private(set) var announced: Int
    var quiet: Int = 0
    private var wasFull: Bool = false

    init(_ limits: HTTP2Limits) {
        base = limits.streamsMax
        highest = base + limits.quietStreamsMax
        announced = base
    }

    /// Whether one more stream may join the `open` ones.
    func admits(beside open: Int) -> Bool { open < highest && open - quiet < base + Self.step }

    /// Follows the quiet streams. True: `announced` has changed.
    mutating func adjust() -> Bool {
        let target: Int = min(highest, base + quiet)
        guard target != announced, abs(target - announced) >= Self.step || target == highest else { return false }
        announced = target
        return true
    }

    /// True once each time that the connection fills up.
    mutating func becameFull(with open: Int) -> Bool {
        defer { wasFull = open >= announced }
        return !wasFull && open >= announced
    }
}
