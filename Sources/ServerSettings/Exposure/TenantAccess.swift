// The part of a tenant's settings that decides where its visitors get in.

import PikoConfig

/// Holds no key.
package struct TenantAccess: Sendable {
    let name: String
    /// In lower case.
    let domains: [String]
    let publicURL: String
    let lists: TenantConfig.AccessLists
    let isSuspended: Bool
    package let isPublic: Bool
    /// Whether its clients' tokens have keys of their own.
    let hasKeys: Bool
    /// Whether a mistake has replaced those keys with one that nobody has.
    let hasClosedKeys: Bool

    package init(_ tenant: TenantConfig) {
        name = tenant.id
        domains = tenant.domains.map { $0.lowercased() }
        publicURL = tenant.publicURL
        lists = tenant.proxyAccess
        isSuspended = tenant.isSuspended
        hasKeys = tenant.proxyAuth.isEnabled
        isPublic = tenant.isPublic && !tenant.proxyAuth.isEnabled
        hasClosedKeys = tenant.proxyAuth.isClosed
    }

    /// Whether only `public` spares its HTTP requests the port's token. They must not reach a TCP endpoint, which demands that token.
    /// With `proxy.public_http`, `proxy.refuse_http_to_tcp` decides that for all endpoints.
    package func opensOnlyHTTP(at proxy: ServerConfig.Proxy) -> Bool { isPublic && proxy.auth.isEnabled && !proxy.visitors.isHTTPPublic }

    /// Pass-through checks no token, so the proxy port leaves out private tenants.
    package func getsPassThrough(at proxy: ServerConfig.Proxy) -> Bool { proxy.passthrough.isEnabled && isPublic }
}
