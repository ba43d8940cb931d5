// Which cookies reach other tenants: a table of Set-Cookie values.

import PikoServerSettings
import PikoWire
import Testing

@testable import PikoWorker

@Suite struct CookieGuardTests {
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
    private var owners: OwnerMap {
        var owners = OwnerMap(ServerConfig())
        for (name, domains) in ["acme": ["acme.example.com", "apps.acme.test"], "beta": ["beta.example.com"]] {
            var tenant = TenantConfig()
            tenant.id = name
            tenant.domains = domains
            owners.configured.insert(Owner(tenant))
        }
        return owners
    }

    @Test(arguments: rows)
    func cookie(host: String, attributes: String, isShared: Bool) {
        let cookie = Array("domain=example.com\(attributes)".utf8)
        let found = CookieDomain.all(in: cookie.span).contains {
            CookieGuard.isShared($0, host: Array(host.utf8), by: .tenant("acme"), in: owners, infersTenant: false)
        }
        #expect(found == isShared)
    }

    @Test func aDomainIsSharedOnlyWhileAnotherTenantMayUseIt() {
        var owners = owners
        func isShared(infersTenant: Bool) -> Bool {
            owners.isShared(cookieDomain: "example.com", host: "web.acme.example.com", by: .tenant("acme"), infersTenant: infersTenant)
        }
        #expect(isShared(infersTenant: false))
        owners.configured.remove(.tenant("beta"))
        #expect(!isShared(infersTenant: false) && isShared(infersTenant: true))
    }
}
