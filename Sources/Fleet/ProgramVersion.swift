// The version of an agent's program. Only updates compare versions, so that a device never trades its installed program for an older one.

import PikoText

/// Three numbers, such as 1.2.3.
public struct ProgramVersion: Comparable, Sendable, CustomStringConvertible {
    private let numbers: [Int64]

    /// Returns nil for any other form, so each version has one spelling.
    public init?(_ text: some StringProtocol) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        numbers = parts.compactMap { Self.number($0) }
        guard parts.count == 3, numbers.count == 3 else { return nil }
    }

    public var description: String { numbers.map { String($0) }.joined(separator: ".") }

    public static func < (left: Self, right: Self) -> Bool { left.numbers.lexicographicallyPrecedes(right.numbers) }

    /// Up to 15 digits, which JavaScript can hold, without a sign or a leading zero.
    static func number(_ text: some StringProtocol) -> Int64? {
        guard text.utf8.count <= 15, text.utf8.allSatisfy(ASCII.isDigit), text == "0" || !text.hasPrefix("0") else { return nil }
        return Int64(text)
    }
}
