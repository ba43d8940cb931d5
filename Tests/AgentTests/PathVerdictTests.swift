// What a refused probe says about the path to the server.

import Testing

@testable import PikoTunnels

@Suite struct PathVerdictTests {
    private static let rows: [(status: Int?, message: String, verdict: PathVerdict?)] = [
        // Servers without probes get the same offers as before.
        (400, "status 400: bad upgrade", .unchecked), (401, "status 401", .unchecked), (404, "status 404: not found", .unchecked),
        (502, "status 502: no available upstreams", .unchecked),
        // A balancer whose server is down must not be trusted once the server is back.
        (502, "status 502: <html>", nil), (503, "status 503", nil), (429, "status 429", nil), (nil, "connection closed", nil),
    ]

    @Test(arguments: rows.indices)
    func refusal(row: Int) {
        let (status, message, verdict) = Self.rows[row]
        #expect(PathVerdict(refusal: ConnectError(status: status, description: message)) == verdict)
    }
}
