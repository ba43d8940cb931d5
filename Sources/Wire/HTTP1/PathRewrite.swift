// A route with `rewrite` replaces its path by the service's. This maps the service's redirects and cookies back. Pure.

import PikoMemory
import PikoText

/// The two paths of one route. Neither ends in a slash, and the public one may be empty.
public final class PathRewrite: Sendable {
    private let publicPath: [UInt8]
    let servicePath: [UInt8]
    /// Tells the requests that could lead out of the service's path.
    public let shared: SharedPath

    public init(from publicPath: String, to servicePath: String) {
        self.publicPath = Array(publicPath.utf8)
        self.servicePath = Array(servicePath.utf8)
        shared = SharedPath(prefix: servicePath, rewrite: nil)
    }

    /// `matchedBytes`: how much of the request's path the route covers.
    public func mapping(for request: Head, _ bytes: Span<UInt8>, matchedBytes: Int) -> PrefixMapping {
        var mapping = PrefixMapping(from: servicePath, to: publicPath, for: request, bytes)
        mapping.takesWiderCookies = true
        if request.path(in: bytes).count == matchedBytes, let lastSlash = servicePath.lastIndex(of: RequestPath.slash) {
            mapping.relativeBase = Array(servicePath[...lastSlash])
        }
        return mapping
    }
}
