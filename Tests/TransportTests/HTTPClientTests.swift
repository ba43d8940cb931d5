// The HTTP client and the single-request server, on the test clock.

import PikoBase
import PikoReactor
import PikoTestKit
import PikoTransport
import PikoWire
import Testing

private final class BodyEchoConnection: SingleRequestConnection {
    override func requestArrived() { readBody { [unowned self] in respond(status: 200, contentType: "text/plain", body: $0.span) } }
}

@Suite struct HTTPClientTests {
    private let loop: Loop
    private let near: Stream
    private let far: Stream

    init() throws {
        loop = try Loop(backend: .epoll)
        (near, far) = try streamPair(loop)
    }

    @Test(arguments: [(1, false, "timed out"), (1, true, "ended without"), (200, false, "too large")])
    func reportsFailures(bodyBytes: Int, ends: Bool, expected: String) {
        var failure: String?
        HTTPClient(loop, deadline: loop.now + .seconds(5), bytesMax: 100).send(ClientRequest(.get, "/", host: "a"), over: near) {
            if case .failure(let error) = $0 { failure = error.description }
        }
        let response = Array("HTTP/1.1 200 OK\r\nContent-Length: 900\r\n\r\n".utf8) + [UInt8](repeating: 1, count: bodyBytes)
        far.write(response.span)
        if ends { far.finish() }
        #expect(loop.skip { failure != nil })
        #expect(failure?.contains(expected) == true)
    }

    @Test(arguments: [false, true]) func streamsABodyAndHoldsTheConnection(clientCloses: Bool) throws {
        let body = (0..<500_000).map { UInt8(truncatingIfNeeded: $0) }
        var settings = HTTPSettings()
        settings.pipelineBytesMax = body.count
        var endings = 0
        BodyEchoConnection(HTTPContext(loop, settings: settings), channel: far, clientHost: []).start(within: .seconds(30)) { endings += 1 }
        var pieces: [[UInt8]] = []
        let client = HTTPClient(loop, deadline: loop.now + .seconds(30))
        client.isEnough = { response in
            pieces.append(response.body)
            response.body = []
            return false
        }
        let response = try client.wait(for: ClientRequest(.post, "/", host: "a", body: body), over: near)
        #expect(response.isComplete && pieces.count > 1 && pieces.flatMap { $0 } == body)
        if clientCloses { near.closeNow() }
        #expect(loop.skip(upTo: .seconds(1)) { endings > 0 } == clientCloses)
        loop.advanceTime(by: .seconds(30))
        #expect(loop.skip { endings == 1 })
    }
}
