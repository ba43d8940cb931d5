// The one type for time in certificate scheduling. Certificates, CAs and other nodes all use the wall clock.

package import PikoJSON

/// A moment on the wall clock, to the millisecond. Files and messages hold whole seconds.
package struct UnixTime: Comparable, Sendable {
    package private(set) var milliseconds: Int64

    /// The start of 1970, which also stands for "not set".
    package static let zero = UnixTime(seconds: 0)

    /// Clamps the value, so that arithmetic on outside input can't overflow.
    package init(seconds: Int64) { milliseconds = min(max(seconds, 0), 1 << 40) * 1_000 }

    package init(nanoseconds: UInt64) { milliseconds = Int64(nanoseconds / 1_000_000) }

    package var seconds: Int64 { max(milliseconds, 0) / 1_000 }
    package var json: JSONValue { .integer(seconds) }

    package static func < (left: Self, right: Self) -> Bool { left.milliseconds < right.milliseconds }

    package static func + (time: Self, span: Duration) -> Self {
        var sum = time
        let (seconds, attoseconds) = span.components
        sum.milliseconds += seconds * 1_000 + attoseconds / 1_000_000_000_000_000
        return sum
    }

    package static func - (time: Self, span: Duration) -> Self { time + (Duration.zero - span) }

    package static func - (end: Self, start: Self) -> Duration { .milliseconds(end.milliseconds - start.milliseconds) }
}

extension Duration {
    package static func hours(_ count: Int64) -> Duration { .seconds(count * 3_600) }

    package static func days(_ count: Int64) -> Duration { .hours(count * 24) }
}

extension JSONValue {
    /// A member that holds seconds since 1970.
    package func time(_ name: String) -> UnixTime { UnixTime(seconds: number(name)) }
}
