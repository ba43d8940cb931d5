// An agent's pings say how often they come. Their value is "K", the interval in tens of seconds, and two bytes that count.

internal import PikoBase

/// Writes and reads such a value.
enum PingAnnouncement {
    private static let mark: UInt32 = 0x4b
    private static let tensMax: UInt32 = 90

    static func value(every interval: Duration) -> UInt32 {
        let tens = (interval.clampedNanoseconds + 9_999_999_999) / 10_000_000_000
        return mark << 24 | UInt32(min(tens, 255)) << 16
    }

    /// Nil for any other ping.
    static func interval(in value: UInt32) -> Duration? {
        guard value >> 24 == mark else { return nil }
        return .seconds(Int64(min(value >> 16 & 0xff, tensMax)) * 10)
    }
}
