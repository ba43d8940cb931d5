// The Domain attribute of a Set-Cookie field, read as browsers read it (RFC 6265 section 5.2).

import PikoMemory
import PikoText

/// Finds and compares cookies' domains.
public enum CookieDomain {
    /// The cookie's domains, normalised. Browsers use the last one, but not all agree on which ones are valid.
    public static func all(in cookie: Span<UInt8>) -> [[UInt8]] {
        var domains: [[UInt8]] = []
        var end = firstIndex(of: UInt8(ascii: ";"), in: cookie, range: 0..<cookie.count)
        while end < cookie.count {
            let start = end + 1
            end = firstIndex(of: UInt8(ascii: ";"), in: cookie, range: start..<cookie.count)
            let equal = firstIndex(of: UInt8(ascii: "="), in: cookie, range: start..<end)
            guard equal < end, equalsIgnoringCase(cookie, CharacterClass.trim(cookie, start..<equal), "domain") else { continue }
            let domain = normalised(cookie.extracting(CharacterClass.trim(cookie, equal + 1..<end))).drop { $0 == dot }
            if !domain.isEmpty { domains.append(Array(domain)) }
        }
        return domains
    }

    /// Whether `name` is the domain or one of its subdomains.
    public static func covers(_ domain: [UInt8], _ name: [UInt8]) -> Bool {
        name.reversed().starts(with: domain.reversed()) && (name.count == domain.count || name[name.count - domain.count - 1] == dot)
    }

    /// Whether the domain has only the bytes of a host name. A browser may decode or map others.
    public static func isPlain(_ domain: [UInt8]) -> Bool { domain.allSatisfy(CharacterClass.isUnreserved) }

    /// The name in lower case, without a final dot.
    static func normalised(_ name: Span<UInt8>) -> [UInt8] {
        var text = ASCII.lowercased(name)
        if text.last == dot { text.removeLast() }
        return text
    }

    private static let dot = UInt8(ascii: ".")
}
