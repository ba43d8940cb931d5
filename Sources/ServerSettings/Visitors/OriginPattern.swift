// An entry of `cors_origins`: an origin in which "*" stands for one label, or "*" alone for every origin (docs/rules.md). Pure.

import PikoText

/// Compares such an entry with the `Origin` of a request.
public struct OriginPattern: Equatable, Sendable {
    /// As browsers write an origin: in lower case, and without the scheme's usual port.
    private let bytes: [UInt8]

    private static let star = UInt8(ascii: "*")
    private static let usualPorts = ["http": ":80", "https": ":443"]

    /// Nil unless the text is "*", or SCHEME://HOST with an optional port.
    public init?(_ text: String) {
        guard text.utf8.count <= 300, text.utf8.allSatisfy({ $0 < 0x80 }) else { return nil }
        var lower = text.lowercased()
        if lower != "*" {
            let parts = lower.pieces(between: "://").map(String.init)
            guard parts.count == 2, Self.isScheme(parts[0]), Self.isAuthority(parts[1]) else { return nil }
            if let port = Self.usualPorts[parts[0]], lower.hasSuffix(port) { lower.removeLast(port.count) }
        }
        bytes = Array(lower.utf8)
    }

    public var isEveryOrigin: Bool { bytes.count == 1 }

    /// Unless it is for every origin, a match has only bytes that are safe to repeat in a header.
    public func matches(_ origin: Span<UInt8>) -> Bool {
        if isEveryOrigin { return true }
        var index = 0
        for byte in bytes {
            guard index < origin.count else { return false }
            if byte == Self.star {
                guard Self.isInLabel(origin[index]) else { return false }
                while index < origin.count, Self.isInLabel(origin[index]) { index += 1 }
            } else {
                guard origin[index] == byte else { return false }
                index += 1
            }
        }
        return index == origin.count
    }

    private static func isInLabel(_ byte: UInt8) -> Bool {
        ASCII.isAlphanumeric(byte) || byte == UInt8(ascii: "-") || byte == UInt8(ascii: "_")
    }

    private static func isScheme(_ text: String) -> Bool {
        text.utf8.first.map(ASCII.isLetter) == true && text.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "+-.") }
    }

    private static func isAuthority(_ text: String) -> Bool {
        var host = text[...]
        if !text.hasSuffix("]"), let colon = text.lastIndex(of: ":") {
            let port = text[colon...].dropFirst()
            guard let number = UInt16(port), number > 0, String(number) == port else { return false }
            host = text[..<colon]
        }
        if host.hasPrefix("["), host.hasSuffix("]"), host.count > 3 {
            return host.dropFirst().dropLast().allSatisfy { $0.isHexDigit || $0 == ":" }
        }
        return host.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { label in
            label == "*" || !label.isEmpty && label.utf8.allSatisfy(isInLabel)
        }
    }
}
