// The way to the service connection on which a client has logged in (`ConnectionLogin`). The client's next requests take the same way.

import PikoBase
import PikoTransport

/// A dedicated upstream connection, and where it leads.
final class LoginRoute {
    let upstream: HTTPUpstream
    /// The route of the last request that it carried.
    let route: Route
    /// A trusted proxy may send several clients' requests on one connection.
    private let client: IPAddress?

    init(_ upstream: HTTPUpstream, _ route: Route, client: IPAddress?) {
        self.client = client
        self.upstream = upstream
        self.route = route
    }

    /// Whether a request can take this way.
    func suits(_ endpoint: Endpoint, _ needs: RouteNeeds, client: IPAddress?) -> Bool {
        client == self.client && upstream.isIdle && !upstream.retires && !needs.isTCP && !needs.isRetry
            && route.admitted?.endpoint.bytes == endpoint.bytes
    }
}
