// Counts, logs and drops the cookies that a tenant's service sets for other tenants too (`proxy.drop_shared_cookies`).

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
        for field in response.fields where field.known == .setCookie {
            let domains = CookieDomain.all(in: bytes.extracting(field.value))
            if domains.isEmpty { continue }
            let host = client.withHeadBytes { EndpointName.host(from: client.head, bytes: $0) }
            let found = domains.first {
                guard let tenant else { return Self.coversAllEndpoints($0, publicURL: port.config.publicURL) }
                let all = port.authentications.tenants.domains
                return all.isShared($0, host: host, own: tenant.domains, infersTenant: port.config.infersTenant)
            }
            guard let found else { continue }
            // A login portal sets one session cookie for all the sites that it guards.
            if let endpoint = client.request.target.endpoint, port.authentications.visitors.decidesForOperator(endpoint.name) { return [] }
            shared.append(field.name.lowerBound)
            port.telemetry.sharedCookie()
            if warning.isDue(port.context.loop.now) { warn(of: found, client) }
        }
        return port.config.visitors.dropsSharedCookies ? shared : []
    }

    /// Whether a cookie of that domain would reach every endpoint of a server without tenants.
    private static func coversAllEndpoints(_ domain: [UInt8], publicURL: String) -> Bool {
        guard let shared = PublicHost(url: publicURL).domain else { return false }
        return !CookieDomain.isPlain(domain) || CookieDomain.covers(domain, Array(shared.utf8))
    }

    private func warn(of domain: [UInt8], _ client: ProxyConnection) {
        let drops = client.port.config.visitors.dropsSharedCookies
        client.port.telemetry.log.warn(.proxy, "a service set a cookie for a domain that other tenants share") {
            $0.field("endpoint-id", client.request.target.endpoint?.name ?? "")
            $0.field("domain", String(decoding: domain.prefix(255), as: UTF8.self))
            $0.field("hint", drops ? "it was dropped; remove its Domain attribute" : "set proxy.drop_shared_cookies to drop such cookies")
        }
    }
}
