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
    /// The highest limit that the client may still go by. A lower one binds it only once it has acknowledged our SETTINGS.
    private var binding: Int
    private var unacknowledged = 1
    var quiet: Int = 0
    private var wasFull: Bool = false

    init(_ limits: HTTP2Limits) {
        base = limits.streamsMax
        highest = base + limits.quietStreamsMax
        announced = base
        binding = base
    }

    /// Whether one more stream may join the `held` ones. A closed stream is held until its exchange ends, but only the `open` ones
    /// count against the announced limit (RFC 9113 section 5.1.2).
    func admits(beside held: Int, open: () -> Int) -> Bool {
        held < highest && held - quiet < base + Self.step && (held < binding || open() < binding)
    }

    mutating func settingsAcknowledged() {
        unacknowledged = max(0, unacknowledged - 1)
        if unacknowledged == 0 { binding = announced }
    }

    /// Follows the quiet streams. True: `announced` has changed.
    mutating func adjust() -> Bool {
        let target: Int = min(highest, base + quiet)
        guard target != announced, abs(target - announced) >= Self.step || target == highest else { return false }
        announced = target
        binding = max(binding, target)
        unacknowledged += 1
        return true
    }

    /// True once each time that the connection fills up.
    mutating func becameFull(with open: Int) -> Bool {
        defer { wasFull = open >= announced }
        return !wasFull && open >= announced
    }
}
