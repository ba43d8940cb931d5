// The calendar, and timestamps of RFC 3339.

import PikoText
import Testing

@Suite struct DateTests {
    /// The calendar repeats after 400 years.
    @Test func everyMonthHasItsDays() {
        var days: Int64 = 0
        for year: Int64 in 1970...2400 {
            let isLeap = year.isMultiple(of: year.isMultiple(of: 100) ? 400 : 4)
            let lengths: [Int64] = [31, isLeap ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
            for (month, length) in zip(Int64(1)..., lengths) {
                let found = [1, length, length + 1].map { CivilDate(year: year, month: month, day: $0)?.unixDays }
                let expected: [Int64?] = [days, days + length - 1, nil]
                if found != expected { Issue.record("\(year)-\(month): \(found)") }
                days += length
            }
        }
    }

    @Test func extremesDoNotTrap() {
        #expect(CivilDate(unixDays: .min).year == 1970)
        #expect(CivilDate(unixDays: .max).unixSeconds(hour: 23, minute: 59, second: 60) == nil)
        #expect(CivilDate(year: .max, month: 1, day: 1) == nil)
    }

    @Test func timestamps() {
        let rows: [(String, Int64?)] = [
            ("1970-01-01T00:00:00Z", 0), ("2024-02-29T12:00:01.25Z", 1_709_208_001), ("2025-01-02T04:00:00+01:30", 1_735_785_000),
            ("2025-01-02T04:00:00-01:00", 1_735_794_000), ("2025-01-02T04:00:00", nil), ("2025-13-02T04:00:00Z", nil), ("", nil),
            ("2025-02-29T00:00:00Z", nil), ("2025-01-02T+4:00:00Z", nil), ("2025-01-02T04:00:00+24:00", nil),
        ]
        for (text, seconds) in rows { #expect(InternetTime.seconds(text) == seconds, "\(text)") }
    }
}
