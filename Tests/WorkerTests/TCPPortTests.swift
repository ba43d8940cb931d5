// The decisions of TCP ports and a shared port that need no socket: names, roles, redirects, and the answers of other nodes.

import PikoConfig
import PikoMemory
import PikoWire
import Testing

@testable import PikoWorker
@testable import PikoServerSettings

private func withHead<Result>(_ target: String, host: String, _ body: (Head, Span<UInt8>) -> Result) throws -> Result {
    let bytes = Array("GET \(target) HTTP/1.1\r\nHost: \(host)\r\n\r\n".utf8)
    var parser = HeadParser(kind: .request)
    var head = Head()
    _ = try parser.parse(bytes.span, into: &head)
    return body(head, bytes.span)
}

@Suite struct TCPPortTests {
    @Test func namesUnderThePublicURL() {
        let rows: [(String, String, String?)] = [
            ("db.piko.test", "https://*.Piko.test:8443/x", "db"), ("db-eu.piko.test", "https://*-eu.piko.test", "db"),
            ("a.db.piko.test", "https://*.piko.test", nil), ("piko.test", "https://*.piko.test", nil),
            ("db.other.test", "https://*.piko.test", nil), ("piko.test", "https://piko.test/*", nil), ("db.piko.test", "", nil),
        ]
        for (name, url, endpoint) in rows { #expect(PublicHost(url: url).endpoint(of: name) == endpoint, "\(name) under \(url)") }
    }

    @Test func theAgentsHost() throws {
        var config = ServerConfig()
        (config.upstream.host, config.upstream.bindAddress) = ("Piko.test", config.proxy.bindAddress)
        let roles = PortRoles(config)
        for host in ["piko.test", "PIKO.test:443", "piko.test.", "piko.test.:1"] {
            #expect(try withHead("/", host: host) { roles.isForAgents($0, $1) })
        }
        for host in ["a.piko.test", "piko.test.a", "piko.tests", "piko"] {
            #expect(try !withHead("/", host: host) { roles.isForAgents($0, $1) })
        }
    }

    @Test func redirects() throws {
        let rows: [(String, String, String, String?)] = [
            ("", "/a?b=c", "x.test:80", "https://x.test/a?b=c"), ("https://*.test:8443", "/", "x.test", "https://x.test:8443/"),
            ("", "/", "[::1]", "https://[::1]/"), ("", "/", "[::1]:80", "https://[::1]/"),
            ("", "http://x.test", "x.test", "https://x.test/"),
        ]
        for (url, target, host, expected) in rows {
            var proxy = ServerConfig.Proxy()
            proxy.publicURL = url
            let location = try withHead(target, host: host) { HTTPSRedirect(proxy).location($0, $1) }
            #expect(location.map { String(decoding: $0, as: UTF8.self) } == expected)
        }
    }

    @Test func answersOfSiblingsAndNodes() {
        let rows: [(String, RawHop.Answer)] = [
            ("HTTP/1.1 101 X\r\n\r\nSSH", .accepted(length: 18)), ("HTTP/1.1 101", .incomplete), ("\u{15}", .declined),
            ("HTTP/1.1 502 X\r\nx-piko-node: declined\r\n\r\n", .declined),
            ("HTTP/1.1 504 X\r\nx-piko-node: unreached\r\n\r\n", .unreached(status: 504)),
            ("HTTP/1.1 401 X\r\n\r\n", .unreached(status: 502)),
        ]
        for (text, answer) in rows {
            let bytes = Array(text.utf8)
            let found = RawHop.answer(bytes.span)
            #expect(found == answer, "\(text)")
        }
    }

    @Test func aTargetMovesBeforeItsClientsBytes() {
        let target = RawTarget("acme/db", isPostgres: true)
        let bytes = target.movePrefix + [1, 2, 3]
        var input = ByteBuffer()
        input.append(bytes.span)
        let (taken, left) = (RawTarget(takingFrom: &input), input.count)
        #expect(taken == target && left == 3)
    }
}
