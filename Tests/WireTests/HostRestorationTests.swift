// Redirects and cookies of a service that got another `Host` than the client sent: a table of values.

import PikoMemory
import Testing

@testable import PikoWire

@Suite struct HostRestorationTests {
    struct Row: Sendable {
        var field: KnownHeader
        var sent: String
        var seen: String
        var service = "localhost:3000"
        var isSecure = false
        var address = ""
        var isLoopback = false
    }

    static let rows: [Row] = [
        Row(field: .location, sent: "/login", seen: "/login"),
        Row(field: .location, sent: "login?next=http://localhost:3000/", seen: "login?next=http://localhost:3000/"),
        Row(field: .location, sent: "http://localhost:3000/login", seen: "//shop.example.com:8000/login"),
        Row(field: .location, sent: "HTTP://LocalHost:3000", seen: "//shop.example.com:8000"),
        Row(field: .location, sent: "http://localhost:3000?a=b#c", seen: "//shop.example.com:8000?a=b#c"),
        Row(field: .location, sent: "//localhost:3000/x", seen: "//shop.example.com:8000/x"),
        Row(field: .location, sent: "https://localhost/x", seen: "https://shop.example.com:8000/x"),
        Row(field: .location, sent: "http://localhost:4000/x", seen: "http://localhost:4000/x"),
        Row(field: .location, sent: "http://localhost.example/x", seen: "http://localhost.example/x"),
        Row(field: .location, sent: "https://other.example/x", seen: "https://other.example/x"),
        Row(field: .location, sent: "https://app.test/x", seen: "//shop.example.com:8000/x", service: "app.test", isSecure: true),
        Row(field: .location, sent: "http://app.test/x", seen: "http://shop.example.com:8000/x", service: "app.test", isSecure: true),
        Row(field: .location, sent: "http://[::1]:3000/x", seen: "//shop.example.com:8000/x", service: "[::1]:3000"),
        Row(field: .location, sent: "", seen: ""),
        Row(field: .location, sent: "http://cam:80/x", seen: "//shop.example.com:8000/x", service: "cam"),
        Row(field: .location, sent: "http://cam/x", seen: "//shop.example.com:8000/x", service: "cam:80"),
        Row(field: .location, sent: "https://cam:0443/x", seen: "//shop.example.com:8000/x", service: "cam", isSecure: true),
        Row(field: .location, sent: "http://cam:99999/x", seen: "http://cam:99999/x", service: "cam"),
        Row(field: .location, sent: "http://10.0.0.7:80/x", seen: "//shop.example.com:8000/x", service: "", address: "10.0.0.7"),
        Row(field: .location, sent: "http://10.0.0.7/x", seen: "//shop.example.com:8000/x", address: "10.0.0.7"),
        Row(field: .location, sent: "https://10.0.0.7/x", seen: "https://shop.example.com:8000/x", service: "", address: "10.0.0.7"),
        Row(field: .location, sent: "http://10.0.0.7/x", seen: "http://shop.example.com:8000/x", isSecure: true, address: "10.0.0.7:443"),
        Row(field: .location, sent: "https://10.0.0.7/sso", seen: "https://10.0.0.7/sso", service: "", address: "10.0.0.7:3000"),
        Row(field: .location, sent: "http://10.0.0.7:81/x", seen: "http://10.0.0.7:81/x", service: "", address: "10.0.0.7"),
        Row(field: .refresh, sent: "0; URL=http://localhost:3000/x", seen: "0; URL=//shop.example.com:8000/x"),
        Row(field: .refresh, sent: "1.5,url = 'http://localhost:3000'", seen: "1.5,url = '//shop.example.com:8000'"),
        Row(field: .refresh, sent: "3;http://localhost:3000/", seen: "3;//shop.example.com:8000/"),
        Row(field: .refresh, sent: "0; url=/?to=http://localhost:3000/", seen: "0; url=/?to=http://localhost:3000/"),
        Row(field: .refresh, sent: "5", seen: "5"),
        Row(field: .refresh, sent: "5; url='", seen: "5; url='"),
        Row(field: .setCookie, sent: "a=b; Path=/; Secure", seen: "a=b; Path=/; Secure"),
        Row(field: .setCookie, sent: "a=b; Domain=localhost; Path=/", seen: "a=b; Domain=shop.example.com; Path=/"),
        Row(field: .setCookie, sent: "a=b;domain=.LOCALHOST", seen: "a=b;domain=.shop.example.com"),
        Row(field: .setCookie, sent: "a=b; Domain=", seen: "a=b; Domain="),
        Row(field: .setCookie, sent: "a=b; Domain=other.example", seen: "a=b; Domain=other.example"),
        Row(field: .setCookie, sent: "domain=localhost; Path=/", seen: "domain=localhost; Path=/"),
        Row(field: .setCookie, sent: "a=b; Domain=10.0.0.7", seen: "a=b; Domain=shop.example.com", service: "", address: "10.0.0.7:81"),
        Row(field: .setCookie, sent: "a=b; domain=.NAS; Path=/", seen: "a=b; domain=.shop.example.com; Path=/", address: "nas"),
        Row(field: .setCookie, sent: "a=b; Domain=example.com", seen: "a=b; Domain=example.com", service: "", address: "example.com"),
        Row(field: .setCookie, sent: "a=b; Domain=ample.com", seen: "a=b; Domain=shop.example.com", service: "", address: "ample.com"),
        Row(field: .setCookie, sent: "a=b; Domain=10.0.0.8", seen: "a=b; Domain=10.0.0.8", service: "", address: "10.0.0.7"),
        Row(field: .setCookie, sent: "a=b; Domain=own", seen: "a=b; Domain=shop.example.com", address: "own", isLoopback: true),
        Row(field: .location, sent: "http://own/x", seen: "http://own/x", service: "", address: "own", isLoopback: true),
    ]

    @Test(arguments: rows) func restores(_ row: Row) {
        let restoration = HostRestoration(
            service: Array(row.service.utf8), address: Array(row.address.utf8), isLoopback: row.isLoopback,
            client: Array("shop.example.com:8000".utf8), isSecure: row.isSecure)
        var output = ByteBuffer()
        restoration.write(row.field, Array(row.sent.utf8).span, into: &output)
        #expect(String(decoding: [UInt8](copying: output.span), as: UTF8.self) == row.seen)
    }

    private func hint(_ location: String, target: String = "/a?b", host: String = "", tls: (service: Bool, client: Bool)) -> String {
        let restoration = HostRestoration(
            service: Array(host.utf8), address: Array("cam".utf8), client: Array("shop.test".utf8), isSecure: tls.service)
        let hint = restoration.loopHint(Array(location.utf8).span, target: Array(target.utf8), isClientSecure: tls.client)
        return hint.map { "\($0)" } ?? ""
    }

    @Test(arguments: [false, true]) func aServiceThatInsistsOnItsHostLoops(isClientSecure: Bool) {
        let tls = (service: false, client: isClientSecure)
        for location in ["http://cam/a?b", "//CAM:80/a?b#c"] {
            #expect(hint(location, tls: tls).contains("--host-header rewrite"))
            #expect(hint(location, host: "other", tls: tls).contains("--host-header rewrite"))
            // It was asked for this URL, so it would send a direct client there too.
            #expect(hint(location, host: "cam", tls: tls).isEmpty)
        }
        #expect(!hint("http://cam", target: "/", tls: tls).isEmpty)
        for location in ["http://cam/a", "http://cam/a?c", "http://cam:81/a?b", "/a?b", "http://shop.test/a?b", ""] {
            #expect(hint(location, tls: tls).isEmpty)
        }
    }

    @Test(arguments: ["", "cam"]) func aServiceThatInsistsOnTheClientsSchemeLoops(host: String) {
        #expect(hint("https://cam/a?b", host: host, tls: (service: false, client: true)).contains("https://"))
        #expect(hint("https://cam/a?b", host: host, tls: (service: false, client: false)).isEmpty)
        #expect(hint("http://cam/a?b", host: host, tls: (service: true, client: false)).contains("http://"))
        #expect(hint("http://cam/a?b", host: host, tls: (service: true, client: true)).isEmpty)
    }
}
