// Which cookies reach other tenants: a table of Set-Cookie values.

import PikoWire
import Testing

@testable import PikoWorker

@Suite struct SharedDomainsTests {
    static let rows: [(host: String, attributes: String, isShared: Bool)] = [
        ("web.acme.example.com", "", false),
        ("web.acme.example.com", "; Domain=", false),
        ("web.acme.example.com", "; Domain=web.acme.example.com", false),
        ("web.acme.example.com", "; Domain=.ACME.example.com", false),
        ("web.acme.example.com", "; Domain=beta.example.com", false),
        ("web.acme.example.com", "; Domain=ample.com", false),
        ("web.acme.example.com", "; Path=/domain=example.com", false),
        ("web.acme.example.com", "; Domain=example.com", true),
        ("web.acme.example.com", ";dOmAiN \t= .Example.Com. ; Secure", true),
        ("web.acme.example.com", "; Domain=acme.example.com; Domain=example.com", true),
        ("web.acme.example.com", "; Domain=example.com; Domain=", true),
        ("web.acme.example.com", "; Domain=ex%61mple.com", true),
        ("web.apps.acme.test", "; Domain=acme.test", false),
        ("web.gateway.test", "; Domain=gateway.test", true),
        ("web.gateway.test", "; Domain=web.gateway.test", false),
    ]
    private let own = ["acme.example.com", "apps.acme.test"].map { Array($0.utf8) }

    @Test(arguments: rows)
    func cookie(host: String, attributes: String, isShared: Bool) {
        var domains = SharedDomains()
        for domain in own + [Array("beta.example.com".utf8)] { domains.add(domain) }
        let cookie = Array("domain=example.com\(attributes)".utf8)
        let found = CookieDomain.all(in: cookie.span)
        #expect(found.contains { domains.isShared($0, host: Array(host.utf8), own: own, infersTenant: false) } == isShared)
    }

    @Test func aDomainIsSharedOnlyWhileAnotherTenantMayUseIt() {
        var domains = SharedDomains()
        let other = Array("beta.example.com".utf8)
        func isShared(infersTenant: Bool) -> Bool {
            domains.isShared(Array("example.com".utf8), host: Array("web.acme.example.com".utf8), own: own, infersTenant: infersTenant)
        }
        for domain in own + [other] { domains.add(domain) }
        #expect(isShared(infersTenant: false))
        domains.remove(other)
        #expect(!isShared(infersTenant: false) && isShared(infersTenant: true))
    }
}
