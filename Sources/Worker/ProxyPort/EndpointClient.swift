// What revocation, usage counting and a drain need from any client of an endpoint, whether it speaks HTTP or TCP.

import PikoWire

/// An HTTP connection or a TCP stream.
protocol EndpointClient: AnyObject {
    /// The current request, or the last one.
    var request: RequestPhases { get }
    var router: Router { get }
    /// Whether the sibling or node that sent the request would retry it.
    var mayBeRetried: Bool { get }
    /// Whether the response or the byte stream has begun. Only a cut can end it then.
    var hasResponded: Bool { get }
    /// Ends the running request or stream. Returns false if there is none.
    func revoke(_ error: HTTPError) -> Bool
    /// Adds the bytes carried so far to the tenant's usage.
    func countProgress()
    /// Whether it is a byte stream whose visitor has closed its half.
    var hasClosedStream: Bool { get }
    /// Gives back what it drew from quotas, although it goes on.
    func releaseQuota()
}
