// The bounds of one yamux session. The defaults suit a peer that runs the reference implementation; that one's own
// constants are the window, the unacknowledged streams and the four times.

public import PikoMemory

/// The bounds of one yamux session.
public struct YamuxLimits: Sendable {
    /// The window each stream starts with in either direction, which the protocol fixes.
    public static let initialWindowBytes = 262_144

    /// Streams that live at once, whoever opened them. Further opens are refused. A token can make this 0.
    public var streamsMax = 16_384
    /// Whether a server accepts streams that its client opens.
    public var acceptsCalls = false
    /// Streams of ours that the peer has not accepted yet.
    public var unacknowledgedStreamsMax = 256
    /// The receive window of a stream: what the peer may send before we consume. At least the initial window; what is
    /// above it is granted with the frame that opens or accepts the stream.
    public var windowBytesMax = YamuxLimits.initialWindowBytes
    /// What the frame that opens or accepts a stream grants.
    var extraWindowBytes: UInt32 { UInt32(windowBytesMax - Self.initialWindowBytes) }
    /// What windows may grow by on long paths, where the first window would be the limit of a transfer; nil: they don't grow.
    public var growth: ByteBudget?
    /// The largest window that a stream can grow to.
    public static let grownWindowBytesMax = 8_388_608
    /// When the first ping goes out if windows can grow.
    static let firstPingTime = Duration.seconds(1)
    /// The shortest round trip of a long path.
    static let longRoundTrip = Duration.milliseconds(5)
    /// The time between two pings of ours.
    public var keepAliveInterval = Duration.seconds(30)
    /// Whether our pings say how often they come. A peer that knows of that sends none of its own as long as they do.
    public var announcesPings = false
    /// The time the peer has to answer a ping, or to send anything else.
    public var answerTimeMax = Duration.seconds(10)
    /// Whether the session may go on after that time, for the sake of its open streams.
    public var outlastsAbsence = false
    /// How long open streams wait for a peer that does not answer. Linux retransmits for about as long.
    public static let absenceMax = Duration.seconds(900)
    /// How long the peer of a session that is in use may be silent before it is asked for an answer; nil: until the next ping.
    public var silenceMax: Duration?
    /// The longest time that a session counts as in use after a request.
    public static let useTime = Duration.seconds(60)
    /// How late an answer may be before the peer counts as silent; on a long path, four round trips if that is more.
    public var patience = Duration.seconds(1)
    /// The time the peer has to accept or refuse a stream; after it the session is over. A stream whose half we ended counts as accepted
    /// then.
    public var openTimeMax = Duration.seconds(75)
    /// The time a stream whose half we ended may go on without a byte from the peer.
    public var halfClosedTimeMax = Duration.seconds(300)

    /// The interval in which the three budgets below may be drawn.
    public var budgetInterval = Duration.seconds(10)
    /// Useless frames an interval: empty ones, such for streams that do not exist, refused opens.
    public var oddFramesMax = 256
    /// Pings of the peer an interval.
    public var pingsMax = 128
    /// Streams an interval that the peer opens and resets, or opens beyond `streamsMax` or after our go-away.
    public var churnMax = 8_192
    /// Bytes, summed over the session's life, that may still come for streams that we dropped and that are discarded
    /// without drawing on a budget. Each dropped stream adds what its window still allowed.
    public var discardBytesMax = 67_108_864

    /// The defaults.
    public init() {}

    /// Whether the session lives after `answerTimeMax` has passed this many times.
    func outlasts(_ absences: UInt16) -> Bool { outlastsAbsence && absences < .max - 1 && answerTimeMax * absences < Self.absenceMax }

    /// Relations that must hold, checked once when a session is made.
    var areConsistent: Bool {
        streamsMax >= 0 && streamsMax <= 1 << 24
            && unacknowledgedStreamsMax > 0
            && windowBytesMax >= YamuxLimits.initialWindowBytes && windowBytesMax <= 1 << 30
            && answerTimeMax > .zero && keepAliveInterval > answerTimeMax && patience > .zero && silenceMax ?? patience > .zero
            && openTimeMax >= keepAliveInterval && halfClosedTimeMax >= keepAliveInterval && budgetInterval > .zero
            && oddFramesMax >= 0 && pingsMax >= 0 && churnMax >= 0 && discardBytesMax >= 0
    }
}
