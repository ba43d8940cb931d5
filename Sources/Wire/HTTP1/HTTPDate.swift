// Dates in the preferred format of RFC 9110 section 5.6.7, `Sun, 06 Nov 1994 08:49:37 GMT`.

public import PikoMemory
import PikoText

/// Writes dates. Whoever answers often keeps the text for a second.
public enum HTTPDate {
    /// The length of a date.
    public static let byteCount = 29

    /// Writes the moment `unixSeconds` after 1970, which must lie in the years 1970 to 9999; others are clamped to those.
    public static func write(_ unixSeconds: Int64, into output: inout ByteBuffer) {
        let clamped = min(max(unixSeconds, 0), 253_402_300_799)
        let days = clamped / 86_400
        let second = clamped % 86_400
        let date = CivilDate(unixDays: days)
        output.append(weekday(Int((days + 4) % 7)))
        output.append(", ")
        writeTwoDigits(date.day, into: &output)
        output.append(" ")
        output.append(date.monthName)
        output.append(" ")
        writeTwoDigits(date.year / 100, into: &output)
        writeTwoDigits(date.year % 100, into: &output)
        output.append(" ")
        writeTwoDigits(second / 3_600, into: &output)
        output.append(":")
        writeTwoDigits(second / 60 % 60, into: &output)
        output.append(":")
        writeTwoDigits(second % 60, into: &output)
        output.append(" GMT")
    }

    /// The seconds after 1970 of a date in the preferred format or one of the two obsolete ones; nil for anything else.
    /// Without a clock, a year of two digits lies between 1970 and 2069.
    public static func seconds(of text: String) -> Int64? {
        var words = text.split { " -:".contains($0) }
        // The form of asctime, "Sun Nov  6 08:49:37 1994".
        if words.count == 7 { words = [0, 2, 1, 6, 3, 4, 5].map { words[$0] } + ["GMT"] }
        guard words.count == 8, words[7] == "GMT", let month = CivilDate.month(named: words[2]) else { return nil }
        let numbers = [1, 3, 4, 5, 6].compactMap { words[$0].utf8.allSatisfy(ASCII.isDigit) ? Int64(words[$0]) : nil }
        guard numbers.count == 5 else { return nil }
        let year: Int64 = words[3].count == 2 ? 1970 + (numbers[1] + 30) % 100 : numbers[1]
        return CivilDate(year: year, month: month, day: numbers[0])?.unixSeconds(hour: numbers[2], minute: numbers[3], second: numbers[4])
    }

    @inline(__always)
    private static func writeTwoDigits(_ number: Int64, into output: inout ByteBuffer) {
        output.append(0x30 + UInt8(number / 10))
        output.append(0x30 + UInt8(number % 10))
    }

    private static func weekday(_ index: Int) -> StaticString {
        switch index {
        case 0: "Sun"
        case 1: "Mon"
        case 2: "Tue"
        case 3: "Wed"
        case 4: "Thu"
        case 5: "Fri"
        default: "Sat"
        }
    }
}
