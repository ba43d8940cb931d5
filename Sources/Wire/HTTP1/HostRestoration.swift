// A service that got another `Host` than the client sent names that host in redirects and cookies, where the client can't use it.
// This changes such fields back. Pure: a field's value goes in, its new value comes out.
//
// A redirect keeps its path and changes its authority. Its scheme is left out when it is the one that the service is spoken to with: the
// client may have come over TLS, which the service does not know. A service that asks for another scheme gets it.

internal import PikoMemory

/// The host that a service was told, and the one that the client asked for.
public struct HostRestoration: Sendable {
    /// What the service got as `Host`.
    private let service: HostAndPort
    /// What the client sent as `Host`.
    private let client: [UInt8]
    private let isSecure: Bool

    /// `isSecure`: the service is spoken to over TLS.
    public init(service: [UInt8], client: [UInt8], isSecure: Bool) {
        self.service = HostAndPort(service.span)
        self.client = client
        self.isSecure = isSecure
    }

    /// Whether a field of that name may name the host.
    static func concerns(_ field: KnownHeader) -> Bool { field == .location || field == .setCookie }

    /// Appends the field's value as the client should see it.
    func write(_ field: KnownHeader, _ value: Span<UInt8>, into output: inout ByteBuffer) {
        switch field {
        case .location: writeLocation(value, into: &output)
        case .setCookie: writeCookie(value, into: &output)
        default: output.append(value)
        }
    }

    private func writeLocation(_ value: Span<UInt8>, into output: inout ByteBuffer) {
        guard let url = AbsoluteURL(value) else {
            output.append(value)
            return
        }
        let named = HostAndPort(value.extracting(url.authority))
        let isOwnScheme = url.isSecure.map { $0 == isSecure } ?? true
        // A redirect to the other scheme names that scheme's own port, not the one of the service.
        guard named.host == service.host, named.port == service.port || !isOwnScheme && named.port.isEmpty else {
            output.append(value)
            return
        }
        if !isOwnScheme { output.append(value.extracting(0..<url.authority.lowerBound - 2)) }
        output.append("//")
        output.append(client.span)
        output.append(value.extracting(url.authority.upperBound..<value.count))
    }

    private func writeCookie(_ value: Span<UInt8>, into output: inout ByteBuffer) {
        guard let domain = Self.domain(of: value), HostAndPort(value.extracting(domain)).host == service.host else {
            output.append(value)
            return
        }
        output.append(value.extracting(0..<domain.lowerBound))
        output.append(HostAndPort(client.span).host.span)
        output.append(value.extracting(domain.upperBound..<value.count))
    }

    /// Where the value of the attribute `Domain` lies, without the dot that it may begin with (RFC 6265 section 5.2.3).
    private static func domain(of cookie: Span<UInt8>) -> Range<Int>? {
        guard let value = attribute("domain=", of: cookie) else { return nil }
        return cookie[value.lowerBound] == UInt8(ascii: ".") ? value.dropFirst() : value
    }

    /// Where an attribute's value lies, if it has one. `name` is in lower case and ends with the equals sign.
    static func attribute(_ name: StaticString, of cookie: Span<UInt8>) -> Range<Int>? {
        let count = name.utf8CodeUnitCount
        var start = 0
        var isAttribute = false
        while start < cookie.count {
            var end = start
            while end < cookie.count, cookie[end] != UInt8(ascii: ";") { end += 1 }
            var from = start
            var to = end
            while from < to, isBlank(cookie[from]) { from += 1 }
            while to > from, isBlank(cookie[to - 1]) { to -= 1 }
            if isAttribute, to - from > count, equalsIgnoringCase(cookie, from..<from + count, name) { return from + count..<to }
            isAttribute = true
            start = end + 1
        }
        return nil
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 }
}

/// The parts of a URL that has an authority: `http://host:80/path` or `//host/path`.
struct AbsoluteURL {
    /// nil: the URL names no scheme.
    let isSecure: Bool?
    let authority: Range<Int>

    init?(_ url: Span<UInt8>) {
        let start: Int
        if url.count > 8, equalsIgnoringCase(url, 0..<8, "https://") {
            (isSecure, start) = (true, 8)
        } else if url.count > 7, equalsIgnoringCase(url, 0..<7, "http://") {
            (isSecure, start) = (false, 7)
        } else if url.count > 2, url[0] == UInt8(ascii: "/"), url[1] == UInt8(ascii: "/") {
            (isSecure, start) = (nil, 2)
        } else {
            return nil
        }
        var end = start
        while end < url.count, url[end] != UInt8(ascii: "/"), url[end] != UInt8(ascii: "?"), url[end] != UInt8(ascii: "#") { end += 1 }
        authority = start..<end
    }

    /// Whether `url`, from which this was made, has the host and port of a Host header.
    func names(_ host: Span<UInt8>, in url: Span<UInt8>) -> Bool {
        let (own, other) = (HostAndPort(url.extracting(authority)), HostAndPort(host))
        let usual = Array((isSecure == true ? "443" : "80").utf8)
        return own.host == other.host && (own.port.isEmpty ? usual : own.port) == (other.port.isEmpty ? usual : other.port)
    }
}

/// An authority's parts, for comparing: the host in lower case, the port as it was written, empty when there is none.
private struct HostAndPort: Sendable {
    var host: [UInt8] = []
    var port: [UInt8] = []

    init(_ text: Span<UInt8>) {
        var colon = text.count
        var index = text.count
        while index > 0 {
            index -= 1
            if text[index] == UInt8(ascii: "]") { break }
            if text[index] == UInt8(ascii: ":") {
                colon = index
                break
            }
        }
        host = CookieDomain.normalised(text.extracting(0..<colon))
        for index in min(colon + 1, text.count)..<text.count { port.append(text[index]) }
    }
}
