// A request as one short line for a person at a terminal: what was asked, what came of it, and why it failed. The full line, with its headers, is
// for machines.

public import PikoBase

/// What the short line of a request says, beside its head.
public struct BriefRequest: Sendable {
    public var status: Int
    public var duration: Duration
    public var endpoint: String
    public var cause: FailureCause?

    public init(status: Int, duration: Duration, endpoint: String, cause: FailureCause?) {
        self.status = status
        self.duration = duration
        self.endpoint = endpoint
        self.cause = cause
    }

    /// The duration with three digits at most.
    var roundedDuration: Duration {
        let nanoseconds = duration.clampedNanoseconds
        var unit: UInt64 = 1
        while nanoseconds / unit >= 1_000 { unit *= 10 }
        return .nanoseconds(Int64(clamping: (nanoseconds + unit / 2) / unit * unit))
    }
}

extension LogLine {
    /// Adds the short form of a request.
    mutating func brief(_ request: BriefRequest, method: Span<UInt8>, host: Span<UInt8>, target: Span<UInt8>) {
        word("\(request.status)".utf8Span.span)
        word(method)
        word(host)
        word(target.extracting(LoggedPath.range(in: target)), isJoined: true)
        let duration = GoDuration.text(request.roundedDuration)
        word(duration.span)
        if !request.endpoint.isEmpty { field("endpoint-id", request.endpoint) }
        if let cause = request.cause { field("cause", cause.name) }
    }
}
