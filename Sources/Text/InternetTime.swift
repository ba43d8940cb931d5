// Reads the timestamps of RFC 3339, such as `2026-11-22T10:11:12.345+01:00`.

/// Times in other services' documents.
public enum InternetTime {
    /// Whole seconds since 1970.
    public static func seconds(_ text: String) -> Int64? {
        let bytes = Array(text.utf8)
        func number(at start: Int, digits: Int = 2) -> Int64? {
            let field = bytes[start..<start + digits]
            return field.allSatisfy(ASCII.isDigit) ? Int64(String(decoding: field, as: UTF8.self)) : nil
        }
        guard bytes.count > 19, let year = number(at: 0, digits: 4), let month = number(at: 5), let day = number(at: 8),
            let hour = number(at: 11), let minute = number(at: 14), let second = number(at: 17),
            let local = CivilDate(year: year, month: month, day: day)?.unixSeconds(hour: hour, minute: minute, second: second)
        else { return nil }
        if ASCII.lowercased(bytes[bytes.count - 1]) == UInt8(ascii: "z") { return local }
        let sign = bytes.count - 6
        guard sign >= 19, "+-".utf8.contains(bytes[sign]), let hours = number(at: sign + 1), let minutes = number(at: sign + 4),
            hours < 24, minutes < 60
        else { return nil }
        let offset = hours * 3_600 + minutes * 60
        return bytes[sign] == UInt8(ascii: "-") ? local + offset : local - offset
    }
}
