// A route with `strip_path` hides its prefix from the service. This keeps the service's redirects, cookies and relative links inside the
// route. Only the worker that has the client knows the route, so it happens once, however many hops follow. Pure.

import PikoMemory
import PikoText

/// The prefix of one request.
public struct StrippedPrefix: Sendable {
    /// As the client spelled it, without a final slash.
    private let prefix: [UInt8]
    private let host: [UInt8]
    /// The request's path is only the prefix. Its client resolves relative URLs one level above the service's root.
    private var lacksSlash: Bool { servicePath.isEmpty }
    /// The request's path without the prefix.
    private let servicePath: ArraySlice<UInt8>
    private var keepsLocation = false

    private static let slash = UInt8(ascii: "/")

    /// Nil unless the route strips something. Also nil if a header rule names the prefix, because the service then adds it.
    public init?(_ routed: RoutedRequest?, _ request: Head, _ bytes: Span<UInt8>, edits: FieldEdits? = nil) {
        guard let count = routed?.strippedBytes, count > 0, !Self.isSet(by: edits) else { return nil }
        prefix = [UInt8](copying: bytes.extracting(request.originTarget.prefix(count)))
        host = [UInt8](copying: bytes.extracting(request.hostRange ?? 0..<0))
        servicePath = Self.path(of: bytes.extracting(request.originTarget), from: count)
    }

    /// Keeps a redirect that is meant for another route of the host, as from an API's login to the front end.
    /// `routeLength` gives the bytes of a path that its route matches; nil without a route.
    public mutating func keepRedirectToOtherRoute(_ location: Span<UInt8>, routeLength: ([UInt8]) -> Int?) {
        let url = AbsoluteURL(location)
        let path = Self.path(of: location, from: url?.authority.upperBound ?? 0)
        // Many services write a full URL to add or remove a final slash.
        let changesSlash = !lacksSlash && (path == servicePath + [Self.slash] || path + [Self.slash] == servicePath)
        guard !changesSlash, let length = routeLength(Array(path)) else { return }
        // A route for the whole host matches any path, so only a full URL shows that the service means it.
        keepsLocation = length > 0 || url?.isSecure != nil
    }

    private static func path(of url: Span<UInt8>, from start: Int) -> ArraySlice<UInt8> {
        [UInt8](copying: url).dropFirst(start).prefix { !"?#".utf8.contains($0) }
    }

    /// The Location line that sends a browser from /app to /app/. Nil for other requests, because API clients may not follow redirects.
    public static func slashRedirect(_ routed: RoutedRequest?, _ request: Head, _ bytes: Span<UInt8>) -> [UInt8]? {
        guard let count = routed?.strippedBytes, count > 0, Self.pathEnds(after: count, request, bytes),
            request.method == .get || request.method == .head, !request.upgradePresent, ErrorPage.isWanted(request, bytes)
        else { return nil }
        var target = [UInt8](copying: bytes.extracting(request.originTarget))
        target.insert(slash, at: count)
        return Array("Location: ".utf8) + target + [0x0d, 0x0a]
    }

    private static func pathEnds(after count: Int, _ request: Head, _ bytes: Span<UInt8>) -> Bool {
        count >= request.originTarget.count || bytes[request.originTarget.lowerBound + count] == UInt8(ascii: "?")
    }

    private static func isSet(by edits: FieldEdits?) -> Bool {
        guard let lines = edits?.added else { return false }
        var start = 0
        while start < lines.count {
            if equalsIgnoringCase(lines.span, (start..<lines.count).prefix(19), "x-forwarded-prefix:") { return true }
            start = firstIndex(of: 0x0a, in: lines.span, range: start..<lines.count) + 1
        }
        return false
    }

    /// Tells the service the prefix, unless a header rule does.
    static func writeField(_ prefix: Span<UInt8>, beside edits: FieldEdits?, into output: inout ByteBuffer) {
        if isSet(by: edits) { return }
        output.append("X-Forwarded-Prefix: ")
        output.append(prefix)
        output.append("\r\n")
    }

    /// Appends the value of a Location or Set-Cookie field as the client should see it.
    func write(_ field: KnownHeader, _ value: Span<UInt8>, into output: inout ByteBuffer) {
        guard let start = field == .location ? pathStart(location: value) : pathStart(cookie: value) else { return output.append(value) }
        output.append(value.extracting(first: start))
        output.append(prefix.span)
        if start == value.count || value[start] != Self.slash { output.append(Self.slash) }
        output.append(value.extracting(droppingFirst: start))
    }

    /// Where the prefix belongs; nil if the value is right as it is.
    private func pathStart(location: Span<UInt8>) -> Int? {
        if keepsLocation { return nil }
        let url = AbsoluteURL(location)
        let start = url?.authority.upperBound ?? 0
        let path = Self.path(of: location, from: start)
        if let url { return url.names(host.span, in: location) && needsPrefix(path) ? start : nil }
        if path.first == Self.slash { return needsPrefix(path) ? 0 : nil }
        let hasScheme = path.prefix { $0 != Self.slash }.contains(UInt8(ascii: ":"))
        return lacksSlash && !path.isEmpty && !hasScheme ? 0 : nil
    }

    /// `Path=/` stays: it covers the route, and __Host- cookies need it.
    private func pathStart(cookie: Span<UInt8>) -> Int? {
        guard let range = HostRestoration.attribute("path=", of: cookie), range.count > 1, cookie[range.lowerBound] == Self.slash
        else { return nil }
        return needsPrefix([UInt8](copying: cookie)[range]) ? range.lowerBound : nil
    }

    /// A service that knows its prefix has added it already. Piko's own paths, such as the logout, exist only at the root.
    private func needsPrefix(_ path: ArraySlice<UInt8>) -> Bool {
        let folder = PercentText.decodeLeniently(path) + [Self.slash]
        return !folder.starts(with: PercentText.decodeLeniently(prefix) + [Self.slash]) && !folder.starts(with: "/_piko/".utf8)
    }
}
