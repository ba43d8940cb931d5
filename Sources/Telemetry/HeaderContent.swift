// Guesses from a header's name whether its value is secret. A log of all headers asks for each of them, so nothing here allocates.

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
        if Self.onlySoundsSecret(name) {
            self = .harmless
        } else {
            self = DefaultHeader(name)?.content ?? Self.byWords(name) ?? Self.byEnding(name) ?? .unknown
        }
    }

    private static func onlySoundsSecret(_ name: Span<UInt8>) -> Bool {
        @inline(__always) func named(_ word: StaticString) -> Bool { equalsIgnoringCase(name, name.indices, word) }
        return named("idempotency-key") || named("sec-websocket-key") || named("access-control-allow-credentials")
    }

    /// These words count only at the end: `X-Auth` is secret, but `X-Auth-User` is not.
    private static func byEnding(_ name: Span<UInt8>) -> HeaderContent? {
        @inline(__always) func ends(_ word: StaticString) -> Bool { has(word, in: name, at: name.count - word.utf8CodeUnitCount) }
        if ends("referer") || ends("location") || ends("url") || ends("uri") || ends("link") || ends("refresh") { return .url }
        if ends("auth") || ends("authentication") || ends("pass") || ends("oidc-data") { return .credential }
        if ends("session") || ends("session-id") || ends("sessionid") { return .credential }
        // Browsers can't give a WebSocket other headers, so applications put their tokens into its list of protocols.
        if ends("websocket-protocol") || ends("dpop") || ends("registry-config") { return .credential }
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

    /// Whether a log treats the value as a URL.
    @inline(__always)
    func isURL(_ value: Span<UInt8>) -> Bool {
        if self == .harmless { return false }
        return self == .url || Self.has("/", in: value, at: 0) || Self.has("http", in: value, at: 0)
    }

    /// The part of a value that a log may show. Nil if that is not one piece.
    @inline(__always)
    func shownPart(of value: Range<Int>, in bytes: Span<UInt8>) -> Range<Int>? {
        let text = bytes.extracting(value)
        guard isURL(text) else { return value }
        return LoggedURL(text).prefixCount.map { value.prefix($0) }
    }

    @inline(__always)
    private static func has(_ word: StaticString, in text: Span<UInt8>, at start: Int) -> Bool {
        let end = start + word.utf8CodeUnitCount
        return start >= 0 && end <= text.count && equalsIgnoringCase(text, start..<end, word, foldingUnderscores: true)
    }
}
