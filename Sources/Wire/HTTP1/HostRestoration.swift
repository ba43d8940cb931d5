// A service that got another `Host` than the client sent names that host in redirects and cookies, where the client can't use it.
// Many devices name their own address there too, whatever `Host` they got.
// This changes such fields back. Pure: a field's value goes in, its new value comes out.
//
// A redirect keeps its path and changes its authority. Its scheme is left out when it is the one that the service is spoken to with: the
// client may have come over TLS, which the service does not know. A service that asks for another scheme gets it.

internal import PikoMemory

/// The hosts by which a service knows itself, and the one that the client asked for.
public struct HostRestoration: Sendable {
    /// What the service got as `Host`, if that was not the client's.
    private let service: HostAndPort?
    private let address: HostAndPort?
    /// A redirect to loopback can mean the visitor's machine, as after a login for a command-line program.
    private let isLoopback: Bool
    /// What the client sent as `Host`.
    private let client: [UInt8]
    private let isSecure: Bool

    /// `address`: where the service listens. It and `service` may be empty. `isSecure`: the service is spoken to over TLS.
    public init(service: [UInt8], address: [UInt8] = [], isLoopback: Bool = false, client: [UInt8], isSecure: Bool) {
        self.service = service.isEmpty ? nil : HostAndPort(service.span)
        self.address = address.isEmpty ? nil : HostAndPort(address.span)
        self.isLoopback = isLoopback
        self.client = client
        self.isSecure = isSecure
    }

    /// Whether a field of that name may name the host.
    static func concerns(_ field: KnownHeader) -> Bool { field == .location || field == .refresh || field == .setCookie }

    /// Appends the field's value as the client should see it.
    func write(_ field: KnownHeader, _ value: Span<UInt8>, into output: inout ByteBuffer) {
        switch field {
        case .location: writeLocation(value, into: &output)
        case .refresh: writeRefresh(value, into: &output)
        case .setCookie: writeCookie(value, into: &output)
        default: output.append(value)
        }
    }

    /// What to do about a redirect that leads back to its own request once the host is restored. Nil for any other redirect.
    /// `target`: the path and query that the service got.
    public func loopHint(_ location: Span<UInt8>, target: [UInt8], isClientSecure: Bool) -> StaticString? {
        guard let url = ownURL(location) else { return nil }
        var rest = Array([UInt8](copying: location).dropFirst(url.authority.upperBound).prefix { $0 != UInt8(ascii: "#") })
        if rest.first != UInt8(ascii: "/") { rest.insert(UInt8(ascii: "/"), at: 0) }
        guard rest == target else { return nil }
        let namesTLS = url.isSecure ?? isSecure
        if namesTLS != isSecure {
            guard namesTLS == isClientSecure else { return nil }
            return namesTLS ? Self.needsHTTPS : Self.needsHTTP
        }
        // A service that names the very URL that it was asked for does so without Piko too.
        let named = HostAndPort(location.extracting(url.authority))
        let wasAsked = leads(named, withTLS: namesTLS, to: service ?? HostAndPort(client.span), ownsUsualPorts: false)
        return wasAsked ? nil : Self.needsOwnHost
    }

    private static let needsOwnHost: StaticString =
        "the service redirects to its own address; add --host-header rewrite to the agent, with a guard such as --basic-auth"
    private static let needsHTTPS: StaticString = "the service redirects to HTTPS; give the agent its https:// address"
    private static let needsHTTP: StaticString = "the service redirects to plain HTTP; give the agent its http:// address"

    /// Nil unless the URL names the service.
    private func ownURL(_ value: Span<UInt8>) -> AbsoluteURL? {
        guard !client.isEmpty, let url = AbsoluteURL(value) else { return nil }
        let named = HostAndPort(value.extracting(url.authority))
        let namesTLS = url.isSecure ?? isSecure
        if leads(named, withTLS: namesTLS, to: service, ownsUsualPorts: true) { return url }
        // Beside a service on a port of its own, the machine's usual ports belong to another program.
        let hasUsualPort = address?.port(isSecure: isSecure) == HostAndPort.usualPort(isSecure: isSecure)
        return !isLoopback && leads(named, withTLS: namesTLS, to: address, ownsUsualPorts: hasUsualPort) ? url : nil
    }

    private func writeLocation(_ value: Span<UInt8>, into output: inout ByteBuffer) {
        guard let url = ownURL(value) else { return output.append(value) }
        let namesTLS = url.isSecure ?? isSecure
        if namesTLS != isSecure { output.append(value.extracting(0..<url.authority.lowerBound - 2)) }
        output.append("//")
        output.append(client.span)
        output.append(value.extracting(url.authority.upperBound..<value.count))
    }

    private func leads(_ named: HostAndPort, withTLS: Bool, to own: HostAndPort?, ownsUsualPorts: Bool) -> Bool {
        guard let own, named.host == own.host else { return false }
        let port = named.port(isSecure: withTLS)
        if port == own.port(isSecure: isSecure) { return true }
        // A redirect to the other scheme names that scheme's own port, not the one of the service.
        return ownsUsualPorts && withTLS != isSecure && port == HostAndPort.usualPort(isSecure: withTLS)
    }

    private func writeRefresh(_ value: Span<UInt8>, into output: inout ByteBuffer) {
        let url = Self.url(inRefresh: value)
        output.append(value.extracting(0..<url.lowerBound))
        writeLocation(value.extracting(url), into: &output)
        output.append(value.extracting(url.upperBound..<value.count))
    }

    /// Where the URL lies in the value of a Location or Refresh field.
    static func url(in field: KnownHeader, _ value: Span<UInt8>) -> Range<Int> {
        field == .refresh ? url(inRefresh: value) : 0..<value.count
    }

    /// Where the URL lies in `5; url='URL'`. Browsers need neither the `url=` nor the quotes.
    private static func url(inRefresh value: Span<UInt8>) -> Range<Int> {
        var start = 0
        func skip(_ characters: String) {
            while start < value.count, characters.utf8.contains(value[start]) { start += 1 }
        }
        skip("0123456789.;, \t")
        if equalsIgnoringCase(value, (start..<value.count).prefix(3), "url") {
            start += 3
            skip("= \t")
        }
        guard start < value.count, "'\"".utf8.contains(value[start]) else { return start..<value.count }
        return start + 1..<firstIndex(of: value[start], in: value, range: start + 1..<value.count)
    }

    private func writeCookie(_ value: Span<UInt8>, into output: inout ByteBuffer) {
        guard !client.isEmpty, let domain = Self.domain(of: value), isOwn(domain: HostAndPort(value.extracting(domain)).host) else {
            output.append(value)
            return
        }
        output.append(value.extracting(0..<domain.lowerBound))
        output.append(HostAndPort(client.span).host.span)
        output.append(value.extracting(domain.upperBound..<value.count))
    }

    private func isOwn(domain: [UInt8]) -> Bool {
        if domain == service?.host { return true }
        // The service may share a cookie with the public host's siblings on purpose.
        return domain == address?.host && !CookieDomain.covers(domain, HostAndPort(client.span).host)
    }

    /// Whether one of the response's cookies has a `Domain`.
    public static func hasCookieDomain(_ response: Head, _ bytes: Span<UInt8>) -> Bool {
        guard response.contains(.setCookie) else { return false }
        for field in response.fields where field.known == .setCookie {
            if domain(of: bytes.extracting(field.value)) != nil { return true }
        }
        return false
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
        return own.host == other.host && own.port(isSecure: isSecure == true) == other.port(isSecure: isSecure == true)
    }
}

/// An authority's parts, for comparing: the host in lower case, and the port.
private struct HostAndPort: Sendable {
    var host: [UInt8] = []
    private var portText: [UInt8] = []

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
        for index in min(colon + 1, text.count)..<text.count { portText.append(text[index]) }
    }

    static func usualPort(isSecure: Bool) -> UInt16 { isSecure ? 443 : 80 }

    /// Nil if the text is no port.
    func port(isSecure: Bool) -> UInt16? {
        portText.isEmpty ? Self.usualPort(isSecure: isSecure) : UInt16(String(decoding: portText, as: UTF8.self))
    }
}
