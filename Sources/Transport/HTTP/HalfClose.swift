// Decides when a client that has ended its side of the connection has left.
//
// Some clients end their side as soon as their request is out, and then read the response (`nc -N`). Others have closed the page.
// Both send the same FIN, so what tells them apart is whether the client goes on to acknowledge bytes of the response. It does no I/O:
// the time and the counters come in, a verdict goes out.

public import PikoBase

/// The case of one client that has ended its side.
public struct HalfClose: Sendable {
    /// How long the client may acknowledge nothing new.
    public static let timeout = Duration.seconds(1)
    /// How often the counters are read meanwhile.
    public static let interval = Duration.milliseconds(500)

    /// What moves while the client, or its request, is still being served.
    public struct Progress: Equatable, Sendable {
        /// Grows as the client acknowledges bytes of the response. May wrap around.
        public var acknowledged: UInt64
        /// Changes as the service takes the request's body, which may still be on its way when its sender has finished; 0: it is whole.
        public var requestBody: UInt64
        /// Whether bytes of the response wait for the client. One that has left answers them with a reset; one that reads slowly has the
        /// usual time for it (`proxy.http.write_timeout`).
        public var isWaitedFor: Bool

        public init(acknowledged: UInt64, requestBody: UInt64 = 0, isWaitedFor: Bool = false) {
            self.acknowledged = acknowledged
            self.requestBody = requestBody
            self.isWaitedFor = isWaitedFor
        }
    }

    public enum Verdict: Equatable, Sendable {
        case left
        /// It may still read: ask again then.
        case stays(until: Instant)
    }

    private var quietSince: Instant
    private var last: Progress

    /// The client's side ended `now`.
    public init(at now: Instant, _ progress: Progress) {
        quietSince = now
        last = progress
    }

    /// The next of several pipelined requests begins: it has its own second.
    public mutating func requestBegan(at now: Instant) { quietSince = now }

    public mutating func judge(at now: Instant, _ progress: Progress) -> Verdict {
        if Int64(bitPattern: progress.acknowledged &- last.acknowledged) > 0 {
            last.acknowledged = progress.acknowledged
            quietSince = now
        }
        if progress.requestBody != last.requestBody {
            last.requestBody = progress.requestBody
            quietSince = now
        }
        if progress.isWaitedFor { quietSince = now }
        let end = quietSince + Self.timeout
        return now >= end ? .left : .stays(until: min(end, now + Self.interval))
    }
}
