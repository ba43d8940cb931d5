// The one answer to "whose host, port or endpoint is this?". Routing, cookies, claims, `check` and writes all ask it. Pure.

public import PikoBase
import PikoConfig

/// What a host means to a request.
public struct HostPlace: Equatable, Sendable {
    public var host = ""
    /// Nil if the host takes any name, as the server's own hosts do.
    public var owner: OwnerName?
    /// The tenant among whose endpoints the first label chooses.
    public var tenant: String?
    /// Whether only a route or a claim may lead from it to an endpoint. Otherwise shop.example.com would go to whoever serves the endpoint
    /// "shop" as soon as its claim is released.
    public var needsRoute = false

    public init() {}
}

/// All owners that one process knows.
public struct OwnerMap: Sendable {
    /// The operator and the tenants.
    public var configured = OwnerIndex()
    /// Users and fleets.
    public var recorded = OwnerIndex()
    /// The hosts that agents have claimed.
    public var claimed = OwnerIndex()
    public var server: OwnHosts

    /// Knows only the server's own names.
    public init(server config: ServerConfig) { server = OwnHosts(config) }

    /// With the operator's routes and all tenants.
    public init(_ config: ServerConfig) {
        self.init(server: config)
        configured.insert(Owner(operatorWith: config.proxy.routes, publicURL: config.proxy.publicURL))
        for tenant in config.upstream.tenants { configured.insert(Owner(tenant)) }
    }

    /// The same owners, with these users and fleets.
    public func with(_ recorded: OwnerIndex) -> OwnerMap {
        var map = self
        map.recorded = recorded
        return map
    }

    /// The same users and fleets, with these tenants instead.
    public func with(tenants: OwnerIndex) -> OwnerMap {
        var map = self
        map.configured = tenants
        return map
    }

    // MARK: Owners

    /// `endpoint`: the whole name.
    public func owner(ofEndpoint endpoint: String) -> OwnerName {
        guard let word = OwnerName.firstWord(of: endpoint) else { return .tenant(endpoint.parts(between: "/").first ?? "") }
        if recorded.contains(.user(word)) { return .user(word) }
        return recorded.contains(.fleet(word)) ? .fleet(word) : .operator
    }

    /// `host`: in lower case, without a port or a final dot.
    public func place(of host: String) -> HostPlace {
        let domains = domains(at: DomainName.parent(host))
        var place = HostPlace()
        place.host = host
        place.tenant = domains.first { $0.kind == .domain }?.owner.tenant
        place.needsRoute = server.hasDomain && domains.isEmpty && !server.isForClients(host)
        if server.key(of: host) != nil { return place }
        if server.hasDomain, place.tenant == nil { place.tenant = tenants(sharing: domains).first?.tenant }
        let routed = routes(for: host).first ?? claimed[host].first
        place.owner = routed.map(receiver) ?? place.tenant.map(OwnerName.tenant) ?? contenders(for: host).first ?? grantee(of: .host(host))
        return place
    }

    /// The oldest comes first, and has the hosts. Stored tenants may share a public URL. The operator's is for everybody.
    func tenants(sharing domains: [Holding]) -> [OwnerName] {
        domains.contains { $0.owner == .operator } ? [] : configured.oldestFirst(Array(Set(domains.map(\.owner))))
    }

    /// Whether the host's visitors can still reach the endpoint's owner. A route that moves within one owner takes nothing away.
    public func leads(_ place: HostPlace, toOwnerOf endpoint: String) -> Bool {
        let owner = owner(ofEndpoint: endpoint)
        return owner == .operator || place.owner == owner || routes(for: place.host).contains { receiver(of: $0) == owner }
    }

    /// Whether a header, a path or a label may choose the endpoint at such a host. The operator's own tokens may serve a tenant's domain.
    /// Without `server.domain`, headers choose freely, as in the original Piko.
    public func permits(_ endpoint: String, at place: HostPlace) -> Bool {
        guard server.hasDomain, let owner = place.owner else { return true }
        let chosen = self.owner(ofEndpoint: endpoint)
        return chosen == owner || chosen == .operator && owner.tenant != nil
    }

    /// The owner who would have the host, if another one gets its visitors.
    public func overridden(at host: String, by actual: OwnerName) -> OwnerName? {
        let usual = place(of: host).tenant.map(OwnerName.tenant) ?? contenders(for: host).first ?? grantee(of: .host(host))
        return usual == actual ? nil : usual
    }

    /// The owner who has been granted exactly this host or port. A number covers TCP and UDP.
    public func grantee(of name: ClaimName) -> OwnerName? { grantees(of: name).first }

    /// Whether the operator has granted the owner this host, or a wildcard above it.
    func isGranted(_ host: String, to owner: OwnerName) -> Bool {
        if grantees(of: .host(host)).contains(owner) { return true }
        return Self.ancestors(of: DomainName.parent(host)).contains { wildcardHolders(at: $0).contains(owner) }
    }

    /// For the endpoint of an Ingress's exact host: the endpoint of the wildcard Ingress whose route covers that host.
    package func wildcardIngress(above endpoint: String) -> String? {
        guard let ingress = IngressEndpoint(endpoint) else { return nil }
        return routes(for: ingress.host).contains { $0.isWhole && $0.endpoint == ingress.wildcard } ? ingress.wildcard : nil
    }

    /// Users first, and the oldest first. Both sides of a partition may have granted a name.
    public func grantees(of name: ClaimName) -> [OwnerName] {
        (name.text.hasPrefix("*") ? [configured] : [recorded, configured]).flatMap { index in
            name.number.map(index.owners(ofPort:)) ?? index.oldestFirst(index[name.text].filter { $0.kind == .grant }.map(\.owner))
        }
    }

    /// Those of them that may claim it. Tenants from files have no age, so there can be several.
    public func oldestGrantees(of name: ClaimName) -> [OwnerName] {
        let all = grantees(of: name)
        guard let age = all.first.flatMap({ configured.owners[$0]?.created }) else { return Array(all.prefix(1)) }
        return all.filter { configured.owners[$0]?.created == age }
    }

    /// The user or fleet whose endpoint the host names, and the tenant whose domain it is. The oldest comes first, and has the host.
    func contenders(for host: String) -> [OwnerName] {
        let tenants = domains(at: host).map(\.owner).filter { $0 != .operator }.prefix(1)
        guard let named = endpointHolding(host)?.owner else { return server.isForAllOwners(domain: host) ? [] : Array(tenants) }
        guard let tenant = tenants.first else { return [named] }
        // Neither a file nor a fleet has an age. A file that came later would not have got the domain.
        let isTenantOlder = configured.owners[tenant]?.created ?? .max <= recorded.owners[named]?.created ?? .max
        return isTenantOlder ? [tenant, named] : [named, tenant]
    }

    // MARK: Cookies

    /// Whether a cookie for `domain` from the owner's service at `host` would also go to another owner.
    /// `infersTenant`: any host without an owner may be another tenant's.
    public func isShared(cookieDomain domain: String, host: String, by owner: OwnerName, infersTenant: Bool) -> Bool {
        let isForAll = server.usual.domain.map { Self.ancestors(of: $0).contains(domain) } ?? false
        if isForAll, server.hasDomain || owner.tenant == nil { return true }
        if owner == .operator { return false }
        if server.hasDomain, let other = place(of: domain).owner, other != owner { return true }
        let foreign = first(atOrBelow: domain) { holding in
            // A wildcard counts before its first claim, because browsers keep cookies.
            (server.hasDomain || holding.kind == .domain) && receiver(of: holding) != owner && !isVoid(holding, beside: owner)
        }
        if foreign != nil { return true }
        if server.hasDomain, domain != host, isOpenToClaims(domain, against: owner) { return true }
        guard owner.tenant != nil, domain != host else { return false }
        func isInOwnDomain(_ name: String) -> Bool {
            Self.ancestors(of: name).contains { domains(at: $0).contains { $0.kind == .domain && $0.owner == owner } }
        }
        return !isInOwnDomain(domain) && (infersTenant || !isInOwnDomain(host))
    }

    /// Whether it only grants a name that the owner has already.
    private func isVoid(_ holding: Holding, beside owner: OwnerName) -> Bool { competitor(ofGrant: holding) == owner }

    /// Whether another owner could still claim a host in the domain, from a wildcard above it.
    private func isOpenToClaims(_ domain: String, against owner: OwnerName) -> Bool {
        for name in Self.ancestors(of: domain) {
            let wildcards = holdings(named: "*." + name).filter { $0.kind == .grant && $0.owner != owner }
            if wildcards.contains(where: { !isVoid($0, beside: owner) }) { return true }
            if place(of: name).owner == owner { return false }
        }
        return false
    }

    // MARK: Holdings

    /// The owners that may claim hosts below the name.
    func wildcardHolders(at name: String) -> [OwnerName] { holdings(named: "*." + name).filter { $0.kind == .grant }.map(\.owner) }

    /// The name and every domain above it.
    static func ancestors(of name: String) -> some Sequence<String> {
        sequence(first: name) { DomainName.parent($0) }.prefix { !$0.isEmpty }
    }

    /// Who gets the visitors. The operator's route gives them to the owner of its endpoint.
    func receiver(of holding: Holding) -> OwnerName { holding.endpoint.map(owner(ofEndpoint:)) ?? holding.owner }

    func holdings(named name: String) -> [Holding] { claimed[name] + recorded[name] + configured[name] }

    func domains(at name: String) -> [Holding] { configured["*." + name].filter(\.isDomain) }

    func routes(named name: String) -> [Holding] { configured[name].filter { $0.kind == .route } }

    /// The host's own routes, or else those of its wildcard.
    func routes(for host: String) -> [Holding] {
        let exact = routes(named: host)
        return exact.isEmpty ? routes(named: "*." + DomainName.parent(host)) : exact
    }

    func endpointHolding(_ host: String) -> Holding? {
        let isInDomain = server.hasDomain && DomainName.parent(host) == server.domain
        guard let label = server.usual.endpoint(of: host) ?? (isInDomain ? host.parts(between: ".").first : nil) else { return nil }
        let owner = owner(ofEndpoint: label)
        return owner == .operator ? nil : Holding(.endpoint, host, of: owner)
    }

    /// Searches a domain, but not the server's domain below it.
    func first(atOrBelow name: String, where isWanted: (Holding) -> Bool) -> Holding? {
        if let found = holdings(named: name).first(where: isWanted) { return found }
        let indexes = [claimed, recorded, configured]
        for (place, index) in indexes.enumerated() {
            for child in index.names(in: name) where child != server.domain {
                if indexes[..<place].contains(where: { $0.names(in: name).contains(child) }) { continue }
                if let found = first(atOrBelow: child, where: isWanted) { return found }
            }
        }
        return nil
    }
}
