// What `piko server check` says about valid settings that keep more visitors out than their author may expect. Pure.

import PikoConfig
import PikoServerSettings

/// The previous release let those visitors in, so an operator reads these lines before an upgrade.
enum ClosingDefaults {
    /// `config` has all tenants.
    static func lines(_ config: ServerConfig, hasPublicAddress: Bool) -> [String] {
        let notes = notes(config) + (hasPublicAddress ? notesOnPublicAddresses(config) : [])
        return InheritedGuard.all(in: config).map { "Warning: \($0.warning)" } + notes.map { "Note: \($0)" }
    }

    private static func notesOnPublicAddresses(_ config: ServerConfig) -> [String] {
        var notes: [String] = []
        if PrivatePorts.includeGossip(config) {
            notes.append("cluster.gossip: nodes at public addresses are ignored, unless you set a cluster key or cluster.join")
        }
        if PrivatePorts.includeAdmin(config) {
            notes.append("admin: public addresses need an admin key for /status and /api, unless you set admin.auth or admin.access.allow")
        }
        return notes
    }

    private static func notes(_ config: ServerConfig) -> [String] {
        var notes: [String] = []
        let tenants = config.upstream.tenants
        for (index, port) in config.proxy.ports.enumerated() where port.lacksTenants {
            guard let tenant = tenants.first(where: { !port.admits(TenantAccess($0)) }) else { continue }
            notes.append("proxy.ports.\(index): leaves out private tenants, such as \(tenant.id); to reach them there, write tenants: all")
        }
        if !config.cluster.join.isEmpty, config.cluster.readyTimeout == ServerConfig().cluster.readyTimeout {
            notes.append("cluster.join: a node with a state folder, a key and no records starts serving only once all of these answer")
        }
        guard config.server.domain.isEmpty else { return notes }
        let visitors = config.proxy.visitors
        if visitors.isHTTPPublic, visitors.refusesOtherKinds {
            notes.append("proxy.public_http: TCP and TLS endpoints get no HTTP requests, unless proxy.refuse_http_to_tcp is false")
        }
        if !visitors.dropsSharedCookies, let tenant = tenants.first(where: { visitors.dropsSharedCookies(of: TenantAccess($0)) }) {
            notes.append("tenants with domains, such as \(tenant.id), set no shared cookies without proxy.drop_shared_cookies: false")
        }
        return notes
    }
}
