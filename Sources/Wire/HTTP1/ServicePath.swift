// The path of a service's URL, as in `http://10.0.0.7/app`. The agent puts it before each request's path, and replaces it in
// redirects and cookies. Pure.

import PikoMemory
import PikoText

/// Where a service's pages are.
public struct ServicePath: Sendable {
    /// Without a final slash; empty for a whole service.
    private let prefix: [UInt8]
    /// Whether the URL was written with that slash.
    private let endsInSlash: Bool

    public init(prefix: [UInt8], endsInSlash: Bool) {
        self.prefix = prefix
        self.endsInSlash = endsInSlash
    }

    /// Whether the service gets the prefix without a slash. A request for exactly a route's path gets the URL's path as it was written.
    public func isBare(in request: Head, _ bytes: Span<UInt8>) -> Bool {
        !prefix.isEmpty && !endsInSlash && PrefixField(request, bytes)?.isWholePath == true
    }

    /// The path and query that the service gets.
    public func target(of request: Head, _ bytes: Span<UInt8>) -> [UInt8] {
        var target = ByteBuffer()
        HeadWriter.writeTarget(request, bytes, prefix: prefix.span, isBare: isBare(in: request, bytes), stripping: 0, into: &target)
        return [UInt8](copying: target.span)
    }

    /// Maps the prefix to the route's path, or to the root without a route. Nil if the response needs no change.
    public func mapping(for request: Head, _ bytes: Span<UInt8>) -> PrefixMapping? {
        if prefix.isEmpty { return nil }
        let route = PrefixField(request, bytes)
        if route == nil, isForwardedPrefix(of: request, bytes) { return nil }
        var mapping = PrefixMapping(from: prefix, to: route?.prefix ?? [], for: request, bytes)
        if isBare(in: request, bytes), let lastSlash = prefix.lastIndex(of: RequestPath.slash) {
            mapping.relativeBase = Array(prefix[...lastSlash])
        }
        return mapping
    }

    /// Whether a gateway says that it has stripped this very prefix. The service's paths are then the public ones.
    private func isForwardedPrefix(of request: Head, _ bytes: Span<UInt8>) -> Bool {
        guard let range = request.firstValue(of: .xForwardedPrefix) else { return false }
        return [UInt8](copying: bytes.extracting(range)) == prefix
    }
}
