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
        let prefix = StrippedPrefix(RoutedRequest(strippedBytes: 4), head, bytes.span)
        prefix?.mapping(for: Head(), Span()) { _ in nil }.write(field, sent.span, into: &output)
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

    @Test func refreshesStayInTheRoute() throws {
        #expect(try restored(.refresh, "5; url='/new?a'") == "5; url='/app/new?a'")
        for sent in ["5", "5; url=", "5; url=/app/new", "5; url=next;path=/new"] { #expect(try restored(.refresh, sent) == sent) }
    }

    // MARK: The path of a service's URL

    private func mapped(_ field: KnownHeader, _ value: String, _ fields: [String] = [], below prefix: String = "/app") throws -> String {
        let (head, bytes) = try parse("/", fields)
        guard let mapping = ServicePath(prefix: Array(prefix.utf8), endsInSlash: false).mapping(for: head, bytes.span) else { return value }
        var output = ByteBuffer()
        mapping.write(field, Array(value.utf8).span, into: &output)
        return String(decoding: [UInt8](copying: output.span), as: UTF8.self)
    }

    @Test func theServicesPathBecomesTheRoutesOrTheRoot() throws {
        let rows: [(sent: String, atRoot: String, atRoute: String)] = [
            ("/app", "/", "/v1"), ("/app/", "/", "/v1/"), ("/app?a", "/?a", "/v1?a"), ("/app/app/x#a", "/app/x#a", "/v1/app/x#a"),
            ("/%61pp/a%2fb", "/a%2fb", "/v1/a%2fb"), ("https://a.test/app", "https://a.test/", "https://a.test/v1"),
            ("//a.test/app//x", "//a.test//x", "//a.test/v1//x"),
        ]
        for row in rows {
            #expect(try mapped(.location, row.sent) == row.atRoot)
            #expect(try mapped(.location, row.sent, ["x-piko-prefix: /v1/"]) == row.atRoute)
            #expect(try mapped(.refresh, "0; url=\(row.sent)") == "0; url=\(row.atRoot)")
        }
        let kept = ["", "/", "/apple", "/App/x", "/x/app", "/app%2fx", "app/x", "https://b.test/app/x", "//a.test:1/app", "https://a.test"]
        for sent in kept { #expect(try mapped(.location, sent, ["x-piko-prefix: /v1/"]) == sent) }
        #expect(try mapped(.location, "/a/b c/d", below: "/a/b%20c") == "/d")
        #expect(try mapped(.location, "/a", below: "/a/b") == "/a")
    }

    @Test func cookiesFollowTheServicesPath() throws {
        #expect(try mapped(.setCookie, "a=b; Path=/app; Secure") == "a=b; Path=/; Secure")
        #expect(try mapped(.setCookie, "a=b; Path=/app", ["x-piko-prefix: /v1/"]) == "a=b; Path=/v1")
        #expect(try mapped(.setCookie, "a=b; path=/app/x/", ["x-piko-prefix: /v1/"]) == "a=b; path=/v1/x/")
        for sent in ["a=/app", "a=b; Path=/", "a=b; Path=/apple"] { #expect(try mapped(.setCookie, sent, ["x-piko-prefix: /v1/"]) == sent) }
    }

    @Test(arguments: ["/app//b.test", "/app/\\b.test", "/app/\t/b.test", "/app/\t\t\\b.test"])
    func noPathBecomesAnotherHost(sent: String) throws {
        #expect(try mapped(.location, sent) == sent)
        #expect(try mapped(.refresh, "0; url=\(sent)") == "0; url=\(sent)")
    }

    @Test(arguments: ["", "/", "v1/", "//b.test/", "/\\b.test/", "https://b.test/", "/a;Domain=test/", "/a b/", "/a?/", "/../", "/a//"])
    func onlyAPlainPrefixCounts(prefix: String) throws {
        #expect(try mapped(.location, "/app/x", ["x-piko-prefix: \(prefix)"]) == "/x")
    }

    @Test func aPrefixHasABound() throws {
        #expect(try mapped(.location, "/app/x", ["x-piko-prefix: /" + String(repeating: "a", count: 4_000)]) == "/x")
    }

    @Test func aGatewayThatStripsTheSamePathGetsTheServicesPaths() throws {
        #expect(try mapped(.location, "/app/x", ["X-Forwarded-Prefix: /app"]) == "/app/x")
        #expect(try mapped(.location, "/app/x", ["X-Forwarded-Prefix: /other"]) == "/x")
        #expect(try mapped(.location, "/app/x", ["X-Forwarded-Prefix: /app", "x-piko-prefix: /v1/"]) == "/v1/x")
    }

    @Test func onlyARoutesOwnPathGetsTheServicesPathAsWritten() throws {
        let rows: [(target: String, prefix: String, endsInSlash: Bool, sent: String)] = [
            ("/", "/hook", false, "/app"), ("/?a", "/hook", false, "/app?a"), ("/", "/hook", true, "/app/"),
            ("/", "/hook/", false, "/app/"), ("/", "", false, "/app/"), ("/x", "/hook", false, "/app/x"),
        ]
        for row in rows {
            let (head, bytes) = try parse(row.target, ["x-piko-prefix: \(row.prefix)"])
            let target = ServicePath(prefix: Array("/app".utf8), endsInSlash: row.endsInSlash).target(of: head, bytes.span)
            #expect(String(decoding: target, as: UTF8.self) == row.sent)
        }
        // The service resolves relative URLs beside /app, and the visitor beside /hook.
        for sent in ["app/", "./app/"] { #expect(try mapped(.location, sent, ["x-piko-prefix: /hook"]) == "/hook/") }
    }
}
