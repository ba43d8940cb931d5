// What others must know of a tenant's file that they cannot read: whose it is, and which names it has. Does no I/O.

import PikoConfig
import PikoJSON
import PikoServerSettings

/// Holds no secret.
struct TenantOutline: Equatable {
    let json: JSONValue

    init(json: JSONValue) { self.json = json }

    init(_ tenant: TenantConfig) {
        let lists = [
            ("keys", TenantIdentities.allKeys(of: tenant)), ("domains", tenant.domains), ("routes", tenant.routes.map(\.settingText)),
            ("url", tenant.publicURL.isEmpty ? [] : [tenant.publicURL]), ("hosts", tenant.claims.hosts), ("ports", tenant.claims.ports),
        ]
        json = .object(lists.filter { !$0.1.isEmpty }.map { JSONMember($0.0, JSONValue(strings: $0.1)) })
    }

    /// The digest of its main keys comes first.
    var keys: [String] { list("keys") }

    /// `withGrants`: whether it also has what it may claim.
    func owner(named name: String, withGrants: Bool = true) -> Owner {
        var tenant = TenantConfig()
        tenant.id = name
        tenant.domains = list("domains")
        tenant.routes = list("routes").compactMap { try? HostRoute(settingText: $0) }
        tenant.publicURL = list("url").first ?? ""
        if withGrants {
            tenant.claims.hosts = list("hosts")
            tenant.claims.ports = list("ports")
        }
        return Owner(tenant)
    }

    private func list(_ name: String) -> [String] { json[name]?.allStrings ?? [] }
}
