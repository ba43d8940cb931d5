// The Gregorian calendar. The arithmetic starts each year in March, so that the leap day comes last.

/// A day in 1970 or later.
public struct CivilDate: Equatable, Sendable {
    public let year: Int64
    /// January is 1.
    public let month: Int64
    public let day: Int64

    /// Days from 0000-03-01 to 1970-01-01.
    private static let epoch: Int64 = 719_468
    /// Days in 400 years.
    private static let eraDays: Int64 = 146_097
    private static let monthNames: [StaticString] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]

    /// Days before 1970, or too far ahead to count in seconds, are clamped.
    public init(unixDays: Int64) {
        let (era, dayOfEra) = (min(max(unixDays, 0), .max / 86_400) + Self.epoch).quotientAndRemainder(dividingBy: Self.eraDays)
        let leapDays: Int64 = dayOfEra / 1_460 - dayOfEra / 36_524 + dayOfEra / 146_096
        let yearOfEra = (dayOfEra - leapDays) / 365
        let dayOfYear = dayOfEra - Self.days(inYears: yearOfEra)
        let sinceMarch = (5 * dayOfYear + 2) / 153
        day = dayOfYear - Self.days(inMonths: sinceMarch) + 1
        month = (sinceMarch + 2) % 12 + 1
        year = era * 400 + yearOfEra + sinceMarch / 10
    }

    /// Nil unless the day exists and lies in the years 1970 to 9999.
    public init?(year: Int64, month: Int64, day: Int64) {
        guard (1970...9999).contains(year), (1...12).contains(month), (1...31).contains(day) else { return nil }
        (self.year, self.month, self.day) = (year, month, day)
        guard CivilDate(unixDays: unixDays) == self else { return nil }
    }

    /// Days since 1970-01-01.
    public var unixDays: Int64 {
        let first = Self.days(inYears: month > 2 ? year : year - 1) + Self.days(inMonths: (month + 9) % 12)
        return first + day - 1 - Self.epoch
    }

    /// Seconds since 1970 at this time of the day, in UTC. Nil if there is no such time; a leap second is allowed.
    public func unixSeconds(hour: Int64, minute: Int64, second: Int64) -> Int64? {
        guard year <= 9999, (0..<24).contains(hour), (0..<60).contains(minute), (0...60).contains(second) else { return nil }
        return unixDays * 86_400 + hour * 3_600 + minute * 60 + second
    }

    /// Three letters, as HTTP and the common log format write them.
    public var monthName: StaticString { Self.monthNames[Int(month) - 1] }

    public static func month(named name: Substring) -> Int64? { monthNames.firstIndex { $0.description == name }.map { Int64($0) + 1 } }

    private static func days(inYears years: Int64) -> Int64 { years * 365 + years / 4 - years / 100 + years / 400 }

    private static func days(inMonths sinceMarch: Int64) -> Int64 { (153 * sinceMarch + 2) / 5 }
}
