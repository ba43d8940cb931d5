// A route with `strip_path` hides its prefix from the service. This keeps the service's redirects, cookies and relative links inside the
// route. Only the worker that has the client knows the route, so it happens once, however many hops follow. Pure.

import PikoMemory
import PikoText

/// The prefix of one request.
public struct StrippedPrefix: Sendable {
    private var restoring: PrefixMapping
    /// The request's path without the prefix.
    private let servicePath: [UInt8]

    private static let slash = UInt8(ascii: "/")

    /// Nil unless the route strips something. Also nil if a header rule names the prefix, because the service then adds it.
    public init?(_ routed: RoutedRequest?, _ request: Head, _ bytes: Span<UInt8>, edits: FieldEdits? = nil) {
        guard let count = routed?.strippedBytes, count > 0, !Self.isSet(by: edits) else { return nil }
        // As the client spelled it, without a final slash.
        let prefix = [UInt8](copying: bytes.extracting(request.originTarget.prefix(count)))
        servicePath = [UInt8](copying: bytes.extracting(request.path(in: bytes).dropFirst(count)))
        restoring = PrefixMapping(from: [], to: prefix, for: request, bytes)
        // A service or agent that knows the prefix has added it already. Piko's own paths, such as the logout, exist only at the root.
        restoring.keptPrefixes = [prefix, Array("/_piko".utf8)]
        // A client that asked for only the prefix resolves relative URLs one level above the service's root.
        if servicePath.isEmpty { restoring.relativeBase = [Self.slash] }
    }

    /// Puts the prefix back. `routeLength` gives the bytes of a path that its route matches; nil without a route.
    public func mapping(for response: Head, _ bytes: Span<UInt8>, routeLength: ([UInt8]) -> Int?) -> PrefixMapping {
        var mapping = restoring
        for field in [KnownHeader.location, .refresh] {
            guard let range = response.firstValue(of: field) else { continue }
            let value = bytes.extracting(range)
            if leadsToOtherRoute(value.extracting(HostRestoration.url(in: field, value)), routeLength) { mapping.keptFields.append(field) }
        }
        return mapping
    }

    /// Whether a redirect is meant for another route of the host, as from an API's login to the front end.
    private func leadsToOtherRoute(_ url: Span<UInt8>, _ routeLength: ([UInt8]) -> Int?) -> Bool {
        let path = PrefixMapping.path(of: url)
        // Many services write a full URL to add or remove a final slash.
        let changesSlash = !servicePath.isEmpty && (path == servicePath + [Self.slash] || path + [Self.slash] == servicePath)
        guard !changesSlash, let length = routeLength(path) else { return false }
        // A route for the whole host matches any path, so only a full URL shows that the service means it.
        return length > 0 || AbsoluteURL(url)?.isSecure != nil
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
}
