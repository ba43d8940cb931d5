// Each side of a yamux session has 2^31 stream IDs, and may use none twice. They last 25 days at 1,000 streams a second.

/// How many IDs a session has left for the streams that this side opens.
public enum StreamIDSupply: Sendable {
    case plenty
    /// The session should be replaced. The rest lasts 37 hours at 1,000 streams a second.
    case low
    case exhausted

    init(next: UInt64) {
        if next < 0xf000_0000 {
            self = .plenty
        } else {
            self = next <= UInt64(UInt32.max) ? .low : .exhausted
        }
    }
}
