// UTC timestamps, as RFC 3339 writes them with milliseconds, and as the common log format does.

import PikoMemory
import PikoText

/// Times of day as text.
public enum Timestamp {
    /// `2026-11-22T10:11:12.345Z`.
    public static func text(unixNanoseconds: UInt64) -> String {
        var buffer = ByteBuffer()
        append(unixNanoseconds: unixNanoseconds, into: &buffer)
        return String(decoding: [UInt8](copying: buffer.span), as: UTF8.self)
    }

    /// `2026-11-22T10:11:12Z`.
    public static func text(unixSeconds: UInt64) -> String {
        var buffer = ByteBuffer()
        append(unixSeconds: unixSeconds, into: &buffer)
        buffer.append("Z" as StaticString)
        return String(decoding: [UInt8](copying: buffer.span), as: UTF8.self)
    }

    /// Appends `2026-11-22T10:11:12.345Z`.
    static func append(unixNanoseconds: UInt64, into buffer: inout ByteBuffer) {
        append(unixSeconds: unixNanoseconds / 1_000_000_000, into: &buffer)
        appendMilliseconds(unixNanoseconds / 1_000_000 % 1_000, into: &buffer)
    }

    /// Appends `.345Z`, the end of a stamp.
    static func appendMilliseconds(_ milliseconds: UInt64, into buffer: inout ByteBuffer) {
        buffer.append(UInt8(ascii: "."))
        append(milliseconds, digits: 3, into: &buffer)
        buffer.append(UInt8(ascii: "Z"))
    }

    /// Appends `2026-11-22T10:11:12`.
    static func append(unixSeconds: UInt64, into buffer: inout ByteBuffer) {
        let date = CivilDate(unixDays: Int64(unixSeconds / 86_400))
        append(UInt64(date.year), digits: 4, into: &buffer)
        buffer.append("-" as StaticString)
        append(UInt64(date.month), digits: 2, into: &buffer)
        buffer.append("-" as StaticString)
        append(UInt64(date.day), digits: 2, into: &buffer)
        buffer.append("T" as StaticString)
        appendTime(unixSeconds, into: &buffer)
    }

    /// Appends `22/Nov/2026:10:11:12 +0000`, as the common log format has it.
    static func appendCommon(unixNanoseconds: UInt64, into buffer: inout ByteBuffer) {
        let date = CivilDate(unixDays: Int64(unixNanoseconds / 1_000_000_000 / 86_400))
        append(UInt64(date.day), digits: 2, into: &buffer)
        buffer.append("/" as StaticString)
        buffer.append(date.monthName)
        buffer.append("/" as StaticString)
        append(UInt64(date.year), digits: 4, into: &buffer)
        buffer.append(":" as StaticString)
        appendTime(unixNanoseconds / 1_000_000_000, into: &buffer)
        buffer.append(" +0000" as StaticString)
    }

    private static func appendTime(_ seconds: UInt64, into buffer: inout ByteBuffer) {
        append(seconds / 3_600 % 24, digits: 2, into: &buffer)
        buffer.append(":" as StaticString)
        append(seconds / 60 % 60, digits: 2, into: &buffer)
        buffer.append(":" as StaticString)
        append(seconds % 60, digits: 2, into: &buffer)
    }

    private static func append(_ number: UInt64, digits: Int, into buffer: inout ByteBuffer) {
        var divisor: UInt64 = 1
        for _ in 1..<digits { divisor *= 10 }
        while divisor > 0 {
            buffer.append(UInt8(48 + number / divisor % 10))
            divisor /= 10
        }
    }
}
