// Names, scopes and offers of claims, as tables.

import PikoBase
import Testing

@Suite struct ClaimTextTests {
    @Test(arguments: [
        ("shop.example.com", ClaimName.host("shop.example.com")), ("ShoP.Example.COM.", .host("shop.example.com")),
        ("20001", .port(20_001)), ("0", nil), ("65536", nil), ("+80", nil), ("080", nil), ("localhost", nil), ("10.0.0.1", nil),
        ("a..b", nil), ("a.b..", nil), ("*.a.b", nil), ("a.b:80", nil), ("\u{212A}ey.example.com", nil), ("a b.c", nil), ("", nil),
    ])
    func names(_ text: String, _ expected: ClaimName?) { #expect(ClaimName(text) == expected) }

    @Test(arguments: [
        ("shop.example.com", true), ("a.shop.example.com", false), ("a.eu.example.com", true), ("a.b.eu.example.com", true),
        ("eu.example.com", false), ("aeu.example.com", false), ("x.broken", false), ("22", true), ("23", false), ("100", true),
        ("110", true), ("111", false), ("7", false),
    ])
    func scopes(_ text: String, _ isPermitted: Bool) throws {
        let scope = ClaimScope(hosts: ["Shop.example.com", "*.EU.example.com", "*broken", ""], ports: ["22", "100-110", "9-5", "-", ""])
        let name = try #require(ClaimName(text))
        #expect(scope.permits(name) == isPermitted)
        #expect(!ClaimScope().permits(name) && ClaimScope(hosts: ["*"], ports: ["any"]).permits(name))
    }

    @Test(arguments: [
        ("", EndpointOffer()), ("kind=tls, host=A.b, host=a.b,port=any", EndpointOffer(kind: .tls, hosts: ["a.b"], port: .any)),
        ("kind=udp,udp-port=53", EndpointOffer(kind: .udp, port: .number(53))),
        ("kind=new,later=1,port=22", EndpointOffer(port: .number(22))), ("port=0", nil), ("port=1,port=2", nil), ("host", nil),
        ("host=*.a.b", nil), ((0...32).map { "host=h\($0).b" }.joined(separator: ","), nil),
    ])
    func offers(_ text: String, _ expected: EndpointOffer?) {
        #expect(EndpointOffer(text) == expected)
        guard let expected, expected.hasClaims else { return }
        let request = TunnelOffer(expected, holder: .max, countMax: 3, ports: [1...65_535, 7...7])
        #expect(TunnelOffer(text: request.text) == request)
    }

    /// Agents read a refusal up to its first quote.
    @Test(arguments: ClaimRefusal.Reason.allCases)
    func refusalsNeedNoEscapes(_ reason: ClaimRefusal.Reason) { #expect(!ClaimRefusal(reason, .port(1)).message.contains("\"")) }
}
