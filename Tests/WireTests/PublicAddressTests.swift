// Services that see another origin or path than their clients do: tables of requests, redirects and cookies.

import PikoMemory
import Testing

@testable import PikoWire

@Suite struct PublicAddressTests {
    private func parse(_ target: String = "/", host: String = "a.test", _ fields: [String] = []) throws -> (Head, [UInt8]) {
        let bytes = Array((["GET \(target) HTTP/1.1", "Host: \(host)"] + fields + ["", ""]).joined(separator: "\r\n").utf8)
        var (parser, head) = (HeadParser(kind: .request, limits: HeadLimits()), Head())
        _ = try parser.parse(bytes.span, into: &head)
        return (head, bytes)
    }

    @Test func onlyTheOwnOriginIsRewritten() throws {
        let rows: [(host: String, origin: String, scheme: String, isOwn: Bool)] = [
            ("a.test", "https://a.test", "https", true), ("A.test:443", "https://a.test", "https", true),
            ("a.test:81", "http://a.test:81", "http", true), ("a.test", "https://a.test", "http", true),
            ("[::1]:81", "http://[::1]:81", "http", true), ("a.test", "http://a.test", "https", false),
            ("a.test", "https://a.test:444", "https", false), ("a.test", "https://b.a.test", "https", false),
            ("a.test", "https://a.test.b.test", "https", false), ("a.test", "https://a.test@b.test", "https", false),
            ("a.test", "https://a.test\r\nOrigin: https://b.test", "https", false), ("a.test", "null", "https", false),
            ("a.test", "//a.test", "https", false), ("a.test", "", "https", false),
        ]
        for row in rows {
            let (head, bytes) = try parse(host: row.host, ["Origin: \(row.origin)", "X-Forwarded-Proto: \(row.scheme)"])
            let edits = OriginRewrite(host: "localhost:1", isSecure: true).edits(head, bytes.span)
            #expect(edits?.added.starts(with: "Origin: https://localhost:1\r\n".utf8) == (row.isOwn ? true : nil), "\(row)")
        }
    }

    private func restored(_ field: KnownHeader, _ value: String, at target: String = "/app/page") throws -> String {
        let (head, bytes) = try parse(target)
        let sent = Array(value.utf8)
        var output = ByteBuffer()
        StrippedPrefix(RoutedRequest(strippedBytes: 4), head, bytes.span)?.write(field, sent.span, into: &output)
        return String(decoding: [UInt8](copying: output.span), as: UTF8.self)
    }

    @Test func redirectsStayInTheRoute() throws {
        let changed = [
            "/": "/app/", "/new?a=/b": "/app/new?a=/b", "/apple": "/app/apple", "https://a.test/x": "https://a.test/app/x",
            "//A.test/x": "//A.test/app/x", "http://a.test": "http://a.test/app/", "http://a.test:80?x": "http://a.test:80/app/?x",
        ]
        let kept = [
            "", "?a", "#a", "/app", "/app?a", "/app/x", "/%61pp/x", "/app/../x", "/_piko/logout", "//b.test/x", "https://a.test:1/x",
            "https://a.test/app/x", "mailto:a@a.test", "own-app://a.test/x",
        ]
        for target in ["/app", "/app?q", "/app/", "/app/page"] {
            for (sent, seen) in changed { #expect(try restored(.location, sent, at: target) == seen) }
            for sent in kept { #expect(try restored(.location, sent, at: target) == sent) }
            #expect(try restored(.location, "x/a:b", at: target) == (target.hasPrefix("/app/") ? "x/a:b" : "/app/x/a:b"))
        }
    }

    @Test func cookiesStayInTheRoute() throws {
        #expect(try restored(.setCookie, "a=b;PATH=/admin; Secure") == "a=b;PATH=/app/admin; Secure")
        for sent in ["", "a=b", "a=b; Path=/", "a=b; Path=", "a=b; Path=xy", "a=b; Path=/app", "path=/x"] {
            #expect(try restored(.setCookie, sent) == sent)
        }
    }
}
