// Counts, logs and drops the cookies that an owner's service or rule sets for other owners too (`proxy.drop_shared_cookies`).

import PikoBase
import PikoConfig
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// Checks the responses of tenants' services.
struct CookieGuard {
    private var warning = WarningLimit()

    /// Returns the cookies to drop, for `ResponseRewrite`. Only the worker that has the client checks them.
    mutating func check(_ response: borrowing Head, _ bytes: Span<UInt8>, for client: ProxyConnection) -> [Int] {
        let (port, tenant) = (client.port, client.request.target.tenant)
        guard client.request.origin.needsAdmission, tenant != nil || port.config.visitors.dropsSharedCookies else { return [] }
        var shared: [Int] = []
        for field in response.fields where field.known == .setCookie && drops(bytes.extracting(field.value), for: client) {
            shared.append(field.name.lowerBound)
        }
        return shared
    }

    /// Whether the cookie must be dropped. `cookie`: the value of a Set-Cookie field, or its whole line.
    mutating func drops(_ cookie: Span<UInt8>, for client: ProxyConnection) -> Bool {
        let port = client.port
        let domains = CookieDomain.all(in: cookie)
        guard !domains.isEmpty, let endpoint = client.request.target.serving else { return false }
        let host = client.withHeadBytes { EndpointName.host(from: client.head, bytes: $0) }
        let owners = port.hosts.places.map
        let owner = owners.owner(ofEndpoint: endpoint.name)
        let found = domains.first { Self.isShared($0, host: host, by: owner, in: owners, infersTenant: port.config.infersTenant) }
        // A login portal sets one session cookie for all the sites that it guards.
        guard let found, !port.authentications.visitors.decidesForOperator(endpoint.name) else { return false }
        port.telemetry.sharedCookie()
        let isDropped = port.config.visitors.dropsSharedCookies(of: client.request.target.tenant?.visitorAccess)
        if warning.isDue(port.context.loop.now) { warn(of: found, isDropped: isDropped, client) }
        return isDropped
    }

    static func isShared(_ domain: [UInt8], host: [UInt8], by owner: OwnerName, in owners: OwnerMap, infersTenant: Bool) -> Bool {
        guard CookieDomain.isPlain(domain) else { return true }
        // Browsers reject a domain that doesn't cover the host. A proxy in front may have replaced the host of other owners.
        if owner.tenant != nil, !CookieDomain.covers(domain, host) { return false }
        let name = String(decoding: domain, as: UTF8.self)
        return owners.isShared(cookieDomain: name, host: String(decoding: host, as: UTF8.self), by: owner, infersTenant: infersTenant)
    }

    private func warn(of domain: [UInt8], isDropped drops: Bool, _ client: ProxyConnection) {
        client.port.telemetry.log.warn(.proxy, "a service set a cookie for a domain that other tenants share") {
            $0.field("endpoint-id", client.request.target.serving?.name ?? "")
            $0.field("domain", String(decoding: domain.prefix(255), as: UTF8.self))
            $0.field("hint", drops ? "it was dropped; remove its Domain attribute" : "set proxy.drop_shared_cookies to drop such cookies")
        }
    }
}
