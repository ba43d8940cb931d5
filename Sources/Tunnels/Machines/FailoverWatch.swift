// Decides whether a connection died when the machine changed to another uplink. Pure.
//
// The machine keeps the old address in that case, as it does with an IPv6 privacy address. Only the lack of answers tells them apart.

internal import PikoBase
internal import PikoTransport

/// Follows one unanswered connection from an address that is no longer preferred, for as long as the new session answers.
struct FailoverWatch {
    private let start: Instant
    private let firstTimeouts: Int
    private var hasResent = false

    /// `timeouts` is that of `TCPActivity`.
    init(now: Instant, timeouts: Int) {
        start = now
        firstTimeouts = timeouts
    }

    mutating func check(now: Instant, unanswered: Duration, timeouts: Int) -> StreamFate {
        // After an outage, TCP may pause for two minutes. Its next attempt must get the time until the next check.
        defer { hasResent = timeouts > firstTimeouts }
        let sendsProbes = timeouts == 0
        guard hasResent || sendsProbes else { return .wait }
        return StreamFate(.addressReplaced(unansweredFor: min(unanswered, now - start)))
    }
}
