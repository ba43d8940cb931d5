// Under overload, thousands of streams come to nothing. That is no reason for an agent to close its tunnel.

import PikoReactor
import PikoTestKit
import PikoTransport
import Testing

@testable import PikoAgent
@testable import PikoTunnels

@Suite struct StreamChurnTests {
    @Test func theTunnelStays() throws {
        let harness = try Harness()
        let service = try TestService(harness.loop)
        service.onBytes = { if $0.text.hasSuffix("\r\n\r\n") { $0.send("HTTP/1.1 204 No Content\r\n\r\n") } }
        let (server, listener) = try harness.tunnel(harness.httpService(service.port))
        defer { listener.abandon() }
        let request = Array("GET / HTTP/1.1\r\nHost: e.example.com\r\n\r\n".utf8)
        for _ in 0..<45 {
            for _ in 0..<200 { try server.open(RecordingDelegate()).abort() }
            let user = RecordingDelegate()
            let channel = try server.open(user)
            channel.write(request.span)
            let isAnswered = harness.loop.turn { user.text.hasPrefix("HTTP/1.1 204") }
            try #require(isAnswered)
            channel.close()
        }
    }
}
