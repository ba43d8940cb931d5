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
    private let lacksSlash: Bool

    private static let slash = UInt8(ascii: "/")

    /// Nil unless the route strips something.
    public init?(_ routed: RoutedRequest?, _ request: Head, _ bytes: Span<UInt8>) {
        guard let count = routed?.strippedBytes, count > 0 else { return nil }
        prefix = [UInt8](copying: bytes.extracting(request.originTarget.prefix(count)))
        host = [UInt8](copying: bytes.extracting(request.hostRange ?? 0..<0))
        lacksSlash = Self.pathEnds(after: count, request, bytes)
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

    /// Tells the service the prefix, unless a header rule does.
    static func writeField(_ prefix: Span<UInt8>, beside edits: FieldEdits?, into output: inout ByteBuffer) {
        if let lines = edits?.added {
            var start = 0
            while start < lines.count {
                if equalsIgnoringCase(lines.span, (start..<lines.count).prefix(19), "x-forwarded-prefix:") { return }
                start = firstIndex(of: 0x0a, in: lines.span, range: start..<lines.count) + 1
            }
        }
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
        let url = AbsoluteURL(location)
        let start = url?.authority.upperBound ?? 0
        let path = [UInt8](copying: location).dropFirst(start).prefix { !"?#".utf8.contains($0) }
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
