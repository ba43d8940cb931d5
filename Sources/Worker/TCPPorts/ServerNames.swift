// Finds the endpoint of a full host name, for TLS that is passed through. Unlike HTTP routing, the first label alone is not enough:
// the gateway's own names must keep ending here.

import PikoBase
import PikoConfig
import PikoControl
import PikoServerSettings
import PikoWire

/// Looks up names in the proxy port's tables.
struct ServerNames {
    private let port: ProxyPort

    init(_ port: ProxyPort) { self.port = port }

    /// The endpoint to which TLS for this name is passed through. `name`: in lower case, without a final dot.
    func passedThrough(_ name: String) -> String? {
        guard port.claimTable.hasKinds, !isOwn(name), let endpoint = endpoint(of: name) else { return nil }
        return port.claimTable.kind(of: endpoint) == .tls ? endpoint : nil
    }

    /// The same at the proxy port.
    func passedThroughAtProxy(_ name: String) -> String? {
        guard let endpoint = passedThrough(name) else { return nil }
        return proxyPassesThrough(to: endpoint) ? endpoint : nil
    }

    /// Whether the proxy port may pass TLS through to the endpoint of that whole name.
    func proxyPassesThrough(to endpoint: String) -> Bool {
        let tenants = port.authentications.tenants
        guard let tenant = tenants.named(NameSearch.tenant(endpoint)) else { return port.config.passthrough.isEnabled }
        return tenant.visitorAccess.getsPassThrough(at: port.config)
    }

    /// Whether logins, agents, other nodes or `piko forward` connect to the name. Whoever got its connections could obtain a certificate for it,
    /// and then read their tokens and traffic.
    private func isOwn(_ name: String) -> Bool {
        port.entrances.roles.ownHosts.key(of: name) != nil || name.hasPrefix(ServerDomain.clientLabel + ".")
    }

    /// Throws if the request came on another name's connection. Browsers do that when our certificate covers both names.
    func checkRequest(_ head: borrowing Head, _ bytes: Span<UInt8>, _ target: EndpointResolver) throws(HTTPError) {
        guard target.tcp == nil, let endpoint = target.endpoint, port.claimTable.kind(of: endpoint.name) == .tls,
            passedThroughAtProxy(String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)) != nil
        else { return }
        throw .misdirected("this host needs a TLS connection of its own")
    }

    /// The endpoint that HTTP requests for this name will probably ask for.
    func likelyEndpoint(of name: String) -> String? {
        guard !isOwn(name) else { return nil }
        return endpoint(of: name) ?? name.firstIndex(of: ".").map { String(name[..<$0]) }
    }

    /// Whether the host leads to another owner than the endpoint's.
    func isForeign(_ name: String, to endpoint: String) -> Bool {
        if port.entrances.roles.isAdminHost(name) { return true }
        let owners = port.hosts.places.map
        guard !isOwn(name), let owner = self.endpoint(of: name).map(owners.owner(ofEndpoint:)) ?? owners.place(of: name).owner else {
            return false
        }
        return owner != owners.owner(ofEndpoint: endpoint)
    }

    /// The endpoint's whole name.
    private func endpoint(of name: String) -> String? {
        let tenants = port.authentications.tenants
        switch port.hosts.tree.match(wholeHost: name.utf8Span.span) {
        case .route(let index, _): return port.hosts.targets[index].endpoint
        case .otherPath, .ambiguous: return nil
        case .otherHost: if let claimed = port.claimTable.endpoint(ofHost: name) { return claimed }
        }
        let place = tenants.isEmpty ? HostPlace() : port.hosts.places.place(of: name.utf8Span.span)
        if let tenant = place.tenant { return "\(tenant)/\(name.prefix { $0 != "." })" }
        guard tenants.admits(""), let endpoint = port.entrances.roles.ownHosts.usual.endpoint(of: name) else { return nil }
        return port.hosts.places.map.permits(endpoint, at: place) ? endpoint : nil
    }
}
