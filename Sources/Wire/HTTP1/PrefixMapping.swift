// A service may know its pages by another path than visitors do. This replaces the service's prefix by the public one in redirects
// and cookies. Pure: a field's value goes in, its new value comes out.

import PikoMemory
import PikoText

/// The two prefixes of one request. Neither ends in a slash, and either may be empty.
public struct PrefixMapping: Sendable {
    private struct Change {
        /// Where the old path lies in the field's value.
        let range: Range<Int>
        let path: [UInt8]
    }

    private static let slash = RequestPath.slash

    private let servicePrefix: [UInt8]
    private let publicPrefix: [UInt8]
    /// The visitor's `Host`. A full URL with another host stays.
    private let host: [UInt8]
    /// The folder in which the service resolves relative URLs. Set only if the visitor would resolve them in another one.
    var relativeBase: [UInt8]?
    /// Paths below these stay.
    var keptPrefixes: [[UInt8]] = []
    var keptFields: [KnownHeader] = []
    /// Whether a cookie for a path above the service's prefix gets the public prefix. It would never return otherwise.
    var takesWiderCookies = false

    init(from servicePrefix: [UInt8], to publicPrefix: [UInt8], for request: Head, _ bytes: Span<UInt8>) {
        self.servicePrefix = servicePrefix
        self.publicPrefix = publicPrefix
        host = [UInt8](copying: bytes.extracting(request.hostRange ?? 0..<0))
    }

    /// Appends the value of a Location, Refresh or Set-Cookie field as the visitor should see it.
    func write(_ field: KnownHeader, _ value: Span<UInt8>, into output: inout ByteBuffer) {
        guard let change = change(of: field, value) else { return output.append(value) }
        output.append(value.extracting(first: change.range.lowerBound))
        output.append(change.path.span)
        output.append(value.extracting(droppingFirst: change.range.upperBound))
    }

    /// The path of a URL, which may be empty or relative.
    static func path(of url: Span<UInt8>) -> [UInt8] {
        let start = AbsoluteURL(url)?.authority.upperBound ?? 0
        return Array([UInt8](copying: url).dropFirst(start).prefix { !"?#".utf8.contains($0) })
    }

    private func change(of field: KnownHeader, _ value: Span<UInt8>) -> Change? {
        if keptFields.contains(field) { return nil }
        if field == .setCookie { return change(ofCookie: value) }
        let range = HostRestoration.url(in: field, value)
        let url = value.extracting(range)
        let path = Self.path(of: url)
        let absolute = AbsoluteURL(url)
        let start = range.lowerBound + (absolute?.authority.upperBound ?? 0)
        let new: [UInt8]?
        if let absolute {
            guard absolute.names(host.span, in: url) else { return nil }
            new = mapped(path.isEmpty ? [Self.slash] : path)
        } else {
            new = resolved(path).flatMap(mappedAlone)
        }
        return new.map { Change(range: start..<start + path.count, path: $0) }
    }

    /// `Path=/` stays: it covers the public prefix, and __Host- cookies need it.
    private func change(ofCookie cookie: Span<UInt8>) -> Change? {
        guard let range = HostRestoration.attribute("path=", of: cookie) else { return nil }
        let path = [UInt8](copying: cookie.extracting(range))
        guard path.count > 1, path[0] == Self.slash else { return nil }
        let isWider = takesWiderCookies && Self.rest(of: servicePrefix, below: path.last == Self.slash ? path.dropLast() : path) != nil
        // A final slash on the prefix itself keeps its meaning.
        let new = mappedAlone(path) ?? (isWider ? mappedAlone(servicePrefix) : nil)
        return new.map { Change(range: range, path: $0) }
    }

    /// The service's path for a URL without a host. Nil if the visitor can resolve the URL as it is.
    private func resolved(_ path: [UInt8]) -> [UInt8]? {
        if path.first == Self.slash { return path }
        let hasScheme = path.prefix { $0 != Self.slash }.contains(UInt8(ascii: ":"))
        guard let relativeBase, !path.isEmpty, !hasScheme else { return nil }
        return relativeBase + path.dropFirst(path.starts(with: "./".utf8) ? 2 : 0)
    }

    /// The public path for one that starts with a slash. Nil if it stays.
    private func mapped(_ path: [UInt8]) -> [UInt8]? {
        if keptPrefixes.contains(where: { Self.rest(of: path, below: $0) != nil }) { return nil }
        guard let rest = Self.rest(of: path, below: servicePrefix) else { return nil }
        let whole = publicPrefix + rest
        return whole.isEmpty ? [Self.slash] : whole
    }

    /// The same for a path without a host before it. Browsers read `//name` and `/\name` as a host, also with tabs in between.
    private func mappedAlone(_ path: [UInt8]) -> [UInt8]? {
        guard let new = mapped(path) else { return nil }
        let second = new.dropFirst().first { $0 != UInt8(ascii: "\t") }
        return second == Self.slash || second == UInt8(ascii: "\\") ? nil : new
    }

    /// What follows the prefix. Nil unless the path starts with the prefix's whole segments, in any percent coding.
    private static func rest(of path: [UInt8], below prefix: [UInt8]) -> ArraySlice<UInt8>? {
        var end = 0
        for byte in prefix where byte == slash {
            guard end < path.count else { return nil }
            end = RequestPath.segmentEnd(path.span, from: end + 1)
        }
        return PercentText.decodeLeniently(path[..<end]) == PercentText.decodeLeniently(prefix) ? path[end...] : nil
    }
}
