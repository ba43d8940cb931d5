// What a refused probe says about the path to the server.

import Testing

@testable import PikoTunnels

@Suite struct PathVerdictTests {
    private static let rows: [(status: Int?, message: String, verdict: PathVerdict?)] = [
        // A server without probes, or a proxy that takes only WebSockets.
        (400, "status 400: bad upgrade", .refused), (401, "status 401", .refused), (404, "status 404: not found", .refused),
        (502, "status 502: no available upstreams", .refused),
        // A balancer whose server is down must not be trusted once the server is back.
        (502, "status 502: <html>", nil), (503, "status 503", nil), (429, "status 429", nil), (nil, "connection closed", nil),
    ]

    @Test(arguments: rows.indices)
    func refusal(row: Int) {
        let (status, message, verdict) = Self.rows[row]
        #expect(PathVerdict(refusal: ConnectError(status: status, description: message)) == verdict)
    }
}
