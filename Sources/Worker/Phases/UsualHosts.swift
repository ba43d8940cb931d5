// The hosts that reach an endpoint without a route or a claim. On a server with a domain, these are only the server's own names.
// Otherwise shop.example.com would go to whoever serves the endpoint "shop" as soon as its claim is released or lost.

import PikoConfig
import PikoServerSettings
import PikoText
import PikoWire

/// The server's own names and domains.
struct UsualHosts {
    /// In lower case. Empty without `server.domain`.
    private let domains: [[UInt8]]
    private let names: [[UInt8]]

    init(_ config: ServerConfig) {
        let url = PublicHost(url: config.proxy.publicURL)
        func bytes(_ texts: [String]) -> [[UInt8]] { Set(texts).filter { !$0.isEmpty }.map { Array($0.lowercased().utf8) } }
        domains = config.server.domain.isEmpty ? [] : bytes([config.server.domain, url.domain ?? ""])
        names = bytes([url.name, config.proxy.nodeTLS.serverName, config.proxy.advertiseAddress.host])
    }

    /// False if the first label of any host names an endpoint.
    var areLimited: Bool { !domains.isEmpty }

    /// Whether only a route or a claim may lead from the host to an endpoint. `host` has no port and no final dot. A name without a
    /// dot can't be anybody's site. Allocates nothing for the server's own names.
    func isForeign(_ host: Span<UInt8>, _ tenants: TenantTable) -> Bool {
        if Self.includes(domains, host) || Self.includes(names, host) { return false }
        for index in host.indices where host[index] == UInt8(ascii: ".") {
            // Only one label may precede a domain: a deeper name may have been a removed tenant's.
            let parent = host.extracting(droppingFirst: index + 1)
            return !Self.includes(domains, parent) && !tenants.hasDomain(parent)
        }
        return false
    }

    private static func includes(_ names: [[UInt8]], _ host: Span<UInt8>) -> Bool {
        for name in names where ASCII.equalIgnoringCase(host, name.span) { return true }
        return false
    }
}
