// The `Exposure` of one tunnel, with its certificates and its agent's own guards.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoJSON
import PikoReactor
import PikoServerSettings

/// What `/status/upstream/tunnels/ENDPOINT` adds to each tunnel. `piko status` also takes an address from it.
struct TunnelExposure {
    private let proxy: ProxyPort
    private let offer: EndpointOffer
    private let entries: [EntryPoint]

    init?(_ endpoint: Endpoint, offer: EndpointOffer?, _ connections: ConnectionTable) {
        guard let proxy = connections.ports[ListenerKind.proxy.place] as? ProxyPort else { return nil }
        self.proxy = proxy
        self.offer = offer ?? EndpointOffer()
        let visitors = proxy.authentications.visitors
        var facts = EndpointFacts(name: endpoint.name)
        facts.kind = offer?.kind ?? .http
        facts.claims = offer?.names ?? []
        facts.routes = proxy.hosts.routes(to: endpoint)
        facts.standsIn = proxy.hosts.routes(withStandIn: endpoint).map { ($0, visitors.rules(of: $0.main)) }
        facts.tenant = proxy.authentications.tenants.named(NameSearch.tenant(endpoint.name))?.visitorAccess
        facts.rules = visitors.rules(of: endpoint.name)
        let owners = proxy.hosts.places.map
        let issuers = Array(visitors.issuers.keys)
        entries = Exposure(facts, proxy: proxy.config, owners: owners, providers: visitors.providers, issuers: issuers).all
    }

    func members(of tunnel: Tunnel) -> [JSONMember] {
        let barriers = entries.easiest?.guards.barriers ?? []
        return JSONValue(fields: [
            "kind": .string(kind.rawValue), "subject": .string(tunnel.token.subject), "addresses": .array(addresses.map(describe)),
            "guards": JSONValue(strings: Set(barriers.map(\.rawValue) + offer.guards.map(\.rawValue)).sorted()),
        ]).allMembers
    }

    /// The first address of a TLS endpoint at which a client needs no token.
    var publicTLSURL: String? { entries.first { $0.closure == nil && $0.address.isRaw && !$0.address.host.isEmpty }?.address.url }

    /// The URLs of the TCP and UDP ports that lead to an endpoint. No client needs a token there.
    static func publicPorts(of endpoint: Endpoint, kind: EndpointKind?, claims: [ClaimName], _ connections: ConnectionTable) -> [String] {
        let claimed = claims.compactMap(\.number).first
        let ports = (connections.ports[ListenerKind.proxy.place] as? ProxyPort)?.config.ports ?? []
        guard claimed != nil || ports.contains(where: { $0.endpointID == endpoint.name }) else { return [] }
        let offer = EndpointOffer(kind: kind, port: claimed.map(PortWish.number))
        let entries = TunnelExposure(endpoint, offer: offer, connections)?.entries ?? []
        return entries.filter { $0.closure == nil && [.tcp, .udp].contains($0.address.scheme) }.map(\.address.text)
    }

    var needsToken: Bool { entries.preferringUsable.allSatisfy(\.guards.needsToken) }

    private var kind: EndpointKind { offer.kind ?? .http }

    /// Those that are meant for its kind of service.
    private var addresses: [EndpointAddress] {
        let own = entries.preferringUsable.map(\.address).filter { $0.url != nil && $0.kind != .inference }
        return kind == .http ? own : own.filter(\.isRaw)
    }

    private func describe(_ address: EndpointAddress) -> JSONValue {
        let json = JSONValue(fields: ["url": .string(address.text)])
        if address.isRaw { return json }
        let tls = proxy.entrances.tls
        guard tls.isAutomatic(.proxy), !tls.hasFile(for: address.host, at: .proxy) else {
            return json.updating(fields: ["certificate": proxy.config.tls.isEnabled ? .string("file") : nil])
        }
        let (notAfter, error) = tls.automatic.status(of: address.host)
        let left = notAfter - Int64(SystemClock.unixSeconds)
        return json.updating(fields: [
            "certificate": .string(left > 0 ? "valid" : "missing"), "days_left": left > 0 ? .integer(left / 86_400) : nil,
            "error": left > 0 ? nil : error.map { .string($0) },
        ])
    }
}
