// Numbers and durations in the spellings that people use elsewhere. What has one meaning is taken, or named in the message; nothing is
// guessed.

internal import PikoBase

/// Whole numbers.
enum NumberText {
    /// The end of a refusal: the number as it is written here; empty when the text is none.
    static func advice(_ text: String) -> String {
        let bytes = Array(text.utf8.filter { $0 != UInt8(ascii: "_") && $0 != UInt8(ascii: " ") })
        let digits = bytes.prefix { $0 >= 48 && $0 <= 57 }
        let unit = String(decoding: bytes.dropFirst(digits.count), as: UTF8.self).lowercased()
        guard let number = Int(String(decoding: digits, as: UTF8.self)) else { return "" }
        if unit.isEmpty { return digits.count > 1 && digits.first == 48 ? "; write it without leading zeros" : "; write \(number)" }
        guard let place = ["k", "m", "g"].firstIndex(of: String(unit.prefix(1))) else { return unit == "b" ? "; write \(number)" : "" }
        func total(_ step: Int) -> Int? {
            var result = number
            for _ in 0...place {
                let (product, overflow) = result.multipliedReportingOverflow(by: step)
                if overflow { return nil }
                result = product
            }
            return result
        }
        guard let binary = total(1_024), let decimal = total(1_000) else { return "" }
        switch unit.dropFirst() {
        case "ib", "i": return "; write \(binary)"
        // Some mean 1,000 by it, and some 1,024.
        case "", "b": return "; write the number itself, such as \(binary) or \(decimal)"
        default: return ""
        }
    }
}

/// Durations.
enum DurationText {
    /// Go's notation, which may start with days of 24 hours: "90d", "1d12h".
    static func parse(_ text: String) -> Duration? {
        let parts = joined(text).split(separator: "d", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2 else { return GoDuration.parse(parts[0]) }
        guard parts[0].utf8.allSatisfy(isDigit), parts[1].utf8.first.map(isDigit) ?? true,
            let hours = GoDuration.parse(parts[0] + "h"), let rest = GoDuration.parse("0s" + parts[1])
        else { return nil }
        let total = hours * 24 + rest
        return total <= .nanoseconds(Int64.max) ? total : nil
    }

    /// The text without the blanks around it and between its numbers and units: "1m 30 s" is "1m30s". Blanks between digits stay, and
    /// nobody takes "1 0s" for ten seconds.
    static func joined(_ text: String) -> String {
        var output: [UInt8] = []
        var hasBlank = false
        for byte in trimmed(text).utf8 {
            if byte == 0x20 || byte == 9 {
                hasBlank = true
                continue
            }
            if hasBlank, let last = output.last, isDigit(last) == isDigit(byte) { return text }
            hasBlank = false
            output.append(byte)
        }
        return String(decoding: output, as: UTF8.self)
    }

    /// The end of a refusal: the duration as it is written here; nil when the text is none.
    static func advice(_ text: String) -> String? {
        let word = trimmed(text).lowercased()
        let digits = word.prefix { $0.isASCII && $0.isNumber }
        guard !digits.isEmpty, digits.utf8.count <= 9, let number = Int(digits) else { return nil }
        let unit = trimmed(String(word.dropFirst(digits.count)))
        if unit.isEmpty { return ": its unit is missing (for example \(number)s)" }
        guard let known = units.first(where: { $0.names.contains(unit) }) else { return nil }
        let written = "\(number * known.factor)\(known.unit)"
        return parse(written) == nil ? ": the limit is 292 years" : "; write \(written)"
    }

    /// Words for units. "M" is a minute to some and a month to others.
    private static let units: [(names: [String], factor: Int, unit: String)] = [
        (["s", "sec", "secs", "second", "seconds"], 1, "s"), (["min", "mins", "minute", "minutes"], 1, "m"),
        (["h", "hr", "hrs", "hour", "hours"], 1, "h"), (["d", "day", "days"], 1, "d"), (["w", "week", "weeks"], 7, "d"),
        (["ms", "msec", "msecs", "millisecond", "milliseconds"], 1, "ms"),
    ]

    private static func isDigit(_ byte: UInt8) -> Bool { (byte >= 48 && byte <= 57) || byte == UInt8(ascii: ".") }
}
