// Looks at a tunnel's open streams once a second. A download, a TCP connection or a lane of datagrams is one request, however long it
// runs, and the kernel may carry its bytes. Without this watch, such a tunnel would ping as rarely as an idle one.

internal import PikoReactor

/// Watches one session and the data connections beside it.
final class TrafficWatch: Timer {
    struct Sample {
        /// The bytes that the session's streams have carried.
        var sessionBytes: UInt64
        var connections: [TCPActivity]
    }

    enum Finding {
        case steadyTraffic
        /// A data connection gets no acknowledgements.
        case loss
        /// The loss has lasted longer than it takes to find a silent session.
        case stuckConnection
    }

    private static let interval = Duration.seconds(1)
    /// One short request can touch two intervals.
    private static let steadyIntervals = 3
    private static let lossTimeouts = 3
    private static let stuckTimeouts = 5

    private let sample: () -> Sample?
    private let found: (Finding) -> Void
    private var sessionBytes: UInt64 = 0
    private var busyIntervals = 0

    /// `sample` returns nil if nothing is open. The watch then sleeps until `wake`.
    init(_ loop: Loop, sample: @escaping () -> Sample?, found: @escaping (Finding) -> Void) {
        self.sample = sample
        self.found = found
        super.init(loop)
    }

    func wake() { if !isScheduled { schedule(after: Self.interval) } }

    override func fired() {
        guard let now = sample() else { return busyIntervals = 0 }
        wake()
        let hasCarried = exchange(&sessionBytes, with: now.sessionBytes) != now.sessionBytes
        let isBusy = hasCarried || now.connections.contains { $0.quietTime < Self.interval }
        busyIntervals = isBusy ? busyIntervals + 1 : 0
        if busyIntervals >= Self.steadyIntervals { found(.steadyTraffic) }
        let timeouts = now.connections.map(\.timeouts)
        if timeouts.contains(Self.lossTimeouts) { found(.loss) }
        if timeouts.contains(Self.stuckTimeouts) { found(.stuckConnection) }
    }
}
