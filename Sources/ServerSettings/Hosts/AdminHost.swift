// `admin.host`: a name at which the proxy port serves the web page and the API (docs/admin-host.md). Pure.

import PikoBase
import PikoConfig
import PikoText

/// The setting, and its checks.
package enum AdminHost {
    package static let key = "admin.host"
    package static let proxyAdvice =
        "Behind a proxy that terminates TLS, set admin.auth instead, and route a host to the admin port (docs/admin-host.md)"

    static let setting = Setting<ServerConfig>(
        key, \.adminHostText, placeholder: "HOST", check: check,
        "A host at which the proxy port serves the web UI and the API over HTTPS, to holders of an admin key (docs/admin-host.md).")

    @Sendable private static func check(_ text: String) -> String? {
        if text.isEmpty || DomainName.normalised(text) != nil { return nil }
        return "is not a host name; write one without a scheme or a port, such as admin.piko.example.com"
    }

    static func validate(_ config: ServerConfig) throws(ConfigError) {
        let host = config.adminHost
        if host.isEmpty { return }
        var without = config
        without.adminHostText = ""
        guard let other = OwnHosts(without).key(of: host), other != "admin.advertise_addr" else { return }
        throw ConfigError("\(key): the server already uses \"\(host)\" for \(other); choose another host")
    }

    /// The setting is shared, but these concern one node. So that node still starts, and keeps the host closed.
    static func mistakes(_ config: ServerConfig) -> [ToleratedError] {
        if config.adminHost.isEmpty { return [] }
        var found: [String] = []
        if !config.proxy.tls.isEnabled {
            found.append("needs TLS at the proxy port; set proxy.tls or acme. \(proxyAdvice)")
        }
        if !config.admin.tls.clientAuthorities.isEmpty {
            found.append("would bypass the client certificates of admin.tls.client_cas; remove one of the two settings")
        }
        return found.map { ToleratedError(key, "\(key): \($0)") }
    }

    /// False if a guard of the admin port could not be enforced there, or came out empty.
    package static func isOpen(_ config: ServerConfig) -> Bool {
        !config.adminHost.isEmpty && mistakes(config).isEmpty && !config.admin.auth.isClosed
    }

    /// Nil unless the host is open. A load balancer's port in `proxy.public_url` wins over the bound one.
    package static func url(_ config: ServerConfig, boundPort: UInt16) -> String? {
        guard isOpen(config) else { return nil }
        let usual = try? ServerURL(settingText: config.proxy.publicURL.replacing("*", with: ServerDomain.clientLabel))
        let port = if let usual, usual.isSecure { usual.port } else { boundPort }
        return "https://\(config.adminHost)" + (port == 443 ? "" : ":\(port)")
    }
}

extension OwnerMap {
    /// Who has or may take the host, as a clause. Nil if it is free. `endpoints`: those that agents serve, or have served lately.
    package func use(of host: String, endpoints: [String]) -> String? {
        if let route = routes(for: host).first { return "the route for \"\(route.name)\" covers it" }
        let place = place(of: host)
        let above = Self.ancestors(of: host).dropFirst().prefix { !server.isForAllOwners(domain: $0) }
        let coverers = above.flatMap { wildcardHolders(at: $0) + domains(at: $0).map(\.owner) }
        if let owner = place.owner ?? coverers.first { return "the names of \(owner.phrase) cover it" }

        if place.needsRoute { return nil }
        let label = server.usual.endpoint(of: host) ?? String(host.prefix { $0 != "." })
        let served = endpoints.first { $0.split(separator: "/").last?.lowercased() == label }
        return served.map { "it is the address of the endpoint \"\($0)\"" }
    }
}
