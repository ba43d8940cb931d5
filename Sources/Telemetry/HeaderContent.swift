// Guesses from a header's name whether its value is secret. The access log asks for every header, so nothing here allocates.

import PikoMemory
import PikoText

/// What a header's name says about its value.
public enum HeaderContent: Sendable {
    case harmless
    case credential
    case signature
    case url
    case unknown

    public init(name: Span<UInt8>) {
        self = Self.isKnownHarmless(name) ? .harmless : Self.byWords(name) ?? Self.byEnding(name) ?? .unknown
    }

    /// The common headers, which skip the search, and those that only sound secret.
    private static func isKnownHarmless(_ name: Span<UInt8>) -> Bool {
        guard name.count <= 24 else {
            return equalsIgnoringCase(name, 0..<name.count, "upgrade-insecure-requests")
                || equalsIgnoringCase(name, 0..<name.count, "access-control-allow-credentials")
        }
        let token = FoldedToken(name, 0..<name.count)
        @inline(__always) func named(_ literal: StaticString) -> Bool { token == FoldedToken(literal) }
        switch name.count {
        case 4: return named("host") || named("date") || named("etag") || named("vary")
        case 6: return named("accept") || named("server") || named("origin")
        case 8: return named("priority")
        case 9: return named("sec-ch-ua")
        case 10: return named("user-agent") || named("connection") || named("keep-alive")
        case 11: return named("traceparent")
        case 12: return named("content-type") || named("x-request-id")
        case 13: return named("cache-control") || named("last-modified") || named("accept-ranges") || named("if-none-match")
        case 14: return named("content-length") || named("sec-fetch-dest") || named("sec-fetch-mode") || named("sec-fetch-site")
        case 15:
            return named("accept-encoding") || named("accept-language") || named("x-forwarded-for") || named("x-piko-endpoint")
                || named("idempotency-key")
        case 16: return named("content-encoding") || named("x-forwarded-host") || named("sec-ch-ua-mobile")
        case 17: return named("x-forwarded-proto") || named("transfer-encoding") || named("sec-websocket-key")
        case 18: return named("sec-ch-ua-platform")
        default: return false
        }
    }

    /// These words count only at the end: `X-Auth` is secret, but `X-Auth-User` is not.
    private static func byEnding(_ name: Span<UInt8>) -> HeaderContent? {
        @inline(__always) func ends(_ word: StaticString) -> Bool { has(word, in: name, at: name.count - word.utf8CodeUnitCount) }
        if ends("referer") || ends("location") || ends("url") || ends("uri") || ends("link") || ends("refresh") { return .url }
        if ends("auth") || ends("authentication") || ends("pass") || ends("oidc-data") { return .credential }
        if ends("session") || ends("session-id") || ends("sessionid") { return .credential }
        return ends("-sig") ? .signature : nil
    }

    private static func byWords(_ name: Span<UInt8>) -> HeaderContent? {
        var content: HeaderContent?
        for index in name.indices {
            @inline(__always) func starts(_ word: StaticString) -> Bool { has(word, in: name, at: index) }
            switch Unicode.Scalar(ASCII.lowercased(name[index])) {
            case "a" where starts("authorization") || starts("assertion"),
                "c" where starts("credential") || starts("cookie"),
                "j" where starts("jwt"),
                "k" where starts("key") && endsWord(name, at: index + 3),
                "p" where starts("passw") || starts("passphrase"),
                "s" where starts("secret"),
                // Rate limits count "tokens".
                "t" where starts("token") && !starts("tokens"):
                return .credential
            case "s" where starts("signature"), "h" where starts("hmac"):
                content = .signature
            default:
                break
            }
        }
        return content
    }

    private static func endsWord(_ name: Span<UInt8>, at index: Int) -> Bool { index == name.count || !ASCII.isLetter(name[index]) }

    var isSecret: Bool { self == .credential || self == .signature }

    /// The part of a value that a log may show. A URL ends before its query or fragment.
    @inline(__always)
    func shownPart(of value: Range<Int>, in bytes: Span<UInt8>) -> Range<Int> {
        if self == .harmless { return value }
        let text = bytes.extracting(value)
        guard self == .url || Self.has("/", in: text, at: 0) || Self.has("http", in: text, at: 0) else { return value }
        return value.prefix(firstIndex(of: UInt8(ascii: "#"), in: text, range: LoggedPath.range(in: text)))
    }

    @inline(__always)
    private static func has(_ word: StaticString, in text: Span<UInt8>, at start: Int) -> Bool {
        let end = start + word.utf8CodeUnitCount
        return start >= 0 && end <= text.count && equalsIgnoringCase(text, start..<end, word, foldingUnderscores: true)
    }
}
