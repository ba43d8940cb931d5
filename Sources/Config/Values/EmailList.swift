// The people whom a rule admits by their email address. The server's rules and the agent's flags share it.

import PikoText

/// Addresses and domains. Comparisons ignore the case of ASCII letters.
public struct EmailList: Equatable, Sendable {
    public var emails: [String] = []
    public var domains: [String] = []

    public init() {}

    public var isEmpty: Bool { emails.isEmpty && domains.isEmpty }

    /// `domain`: the one that the provider vouches for. Either may be empty. Subdomains don't match.
    public func admits(email: String, domain: String) -> Bool {
        emails.contains { Self.isSame($0, email) } || domains.contains { Self.isSame($0, domain) }
    }

    /// The domain of a plain address. Nil for anything that could be read in two ways, such as an address with several "@".
    public static func domain(of email: String) -> String? {
        let parts = email.utf8.split(separator: UInt8(ascii: "@"), omittingEmptySubsequences: false)
        guard parts.count == 2, !parts[0].isEmpty, email.utf8.count <= 254,
            parts[0].allSatisfy({ $0 > 0x20 && $0 < 0x7f && !"\"(),:;<>[]\\*".utf8.contains($0) })
        else { return nil }
        let domain = String(decoding: parts[1], as: UTF8.self)
        return TenantRule.domain(domain) == nil ? domain.lowercased() : nil
    }

    private static func isSame(_ left: String, _ right: String) -> Bool {
        ASCII.equalIgnoringCase(left.utf8Span.span, right.utf8Span.span)
    }
}
