// Which requests are CORS preflights, and so may come without a token where that is allowed.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoWire
import Testing

@testable import PikoWorker
@testable import PikoServerSettings

@Suite struct PreflightTests {
    private static let origin = "Origin: https://app.example\r\n"
    private static let asked = "Access-Control-Request-Method: PUT\r\n"

    /// A request, and whether it passes without a token.
    static let rows: [(String, Bool)] = [
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)", true),
        ("OPTIONS * HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)Content-Length: 0\r\n", true),
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\nORIGIN: null\r\naccess-control-request-method: PUT\r\n", true),
        ("GET / HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)", false),
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)", false),
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(asked)", false),
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)Access-Control-Request-Method:\r\n", false),
        // It could carry more than a question.
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)Content-Length: 1\r\n", false),
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)Transfer-Encoding: chunked\r\n", false),
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)Connection: Upgrade\r\nUpgrade: websocket\r\n", false),
        // The service would not see that it is one.
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)Connection: origin\r\n", false),
        // A token that is there is judged.
        ("OPTIONS / HTTP/1.1\r\nHost: e\r\n\(origin)\(asked)Authorization: Bearer wrong\r\n", false),
    ]

    @Test(arguments: rows.indices, [true, false]) func passes(row: Int, isAllowed: Bool) throws {
        var config = AuthConfig()
        config.hmacSecretKey = "a secret of the tests, which is long enough"
        config.allowsPreflight = isAllowed
        let port = PortAuthentication(.proxy, config, subjectKey: Array(repeating: 1, count: 32))
        let bytes = Array("\(Self.rows[row].0)\r\n".utf8)
        var parser = HeadParser(kind: .request)
        var head = Head()
        #expect(try parser.parse(bytes.span, into: &head) == .complete)
        var passed = true
        do throws(AuthenticationError) { _ = try port.permission(head, bytes.span, now: 0) } catch { passed = false }
        #expect(passed == (isAllowed && Self.rows[row].1))
    }
}
