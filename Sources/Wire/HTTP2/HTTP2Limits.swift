// The bounds of one HTTP/2 connection. docs/limits.md lists them with their outcomes.

internal import PikoBase

/// What a peer may do.
public struct HTTP2Limits: Sendable {
    /// Streams that are open, or whose exchange has not ended yet.
    public var streamsMax: Int = 100
    /// Quiet streams that a client may have in addition (`HTTP2StreamLimit`). One that stalls later holds its buffers too.
    public var quietStreamsMax: Int = 0
    /// A decoded header list: names, values and 32 bytes for each field.
    public var headerListBytesMax: Int = 65_536
    /// Whether each stream has a window of one frame, which never grows. Only for clients: their settings arrive before any content is sent.
    public var savesMemory = false

    /// The window that our streams start with.
    var firstWindow: Int { savesMemory ? HTTP2Frame.payloadBytesMax : Self.streamWindow }
    /// What the windows of a connection's streams may grow by in all.
    var growthBytesMax: Int { savesMemory ? 0 : 4_194_304 }

    /// The header lists of all open streams.
    var headBytesMax: Int { streamsMax * headerListBytesMax }
    /// Content that all streams have received and not passed on, beside what their windows have grown by.
    var heldBytesMax: Int { streamsMax * Self.streamWindow }
    /// CONTINUATION frames of one field block.
    var continuationsMax: Int { max(8, headerListBytesMax / HTTP2Frame.payloadBytesMax) }
    /// Answers to PING and SETTINGS, and resets, that wait for a peer that doesn't read.
    static let answersMax: Int = 1_000
    static let settingsMax: Int = 32
    /// Frames in a row that carry nothing and end nothing.
    static let emptyFramesMax: Int = 1
    /// The protocol's first window.
    static let streamWindow: Int = 65_535
    static let connectionWindow: Int = 1_048_576

    public init() {}
}

/// A token bucket.
struct HTTP2Budget {
    /// Streams that the peer resets, or makes us reset.
    static let resets: HTTP2Budget = HTTP2Budget(burst: 1_000, perSecond: 33)
    /// Frames that carry no part of a message.
    static let controlFrames: HTTP2Budget = HTTP2Budget(burst: 10_000, perSecond: 1_000)

    private let burst: UInt64
    private let cost: UInt64
    /// When the bucket is full again, in nanoseconds.
    private var fullAt: UInt64 = 0

    private init(burst: UInt64, perSecond: UInt64) {
        self.burst = burst
        cost = 1_000_000_000 / perSecond
    }

    /// Takes a token; false if there is none.
    mutating func draw(at now: Instant) -> Bool {
        let next: UInt64 = max(fullAt, now.nanoseconds) + cost
        guard next - now.nanoseconds <= burst * cost else { return false }
        fullAt = next
        return true
    }

    mutating func refund(_ tokens: UInt64) { fullAt -= min(fullAt, tokens * cost) }
}
