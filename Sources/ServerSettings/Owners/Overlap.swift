// Whether an owner may get a host or a port. Two owners on one host could take each other's visitors and read each other's cookies.

public import PikoBase
import PikoText

/// What stands in the way of one setting.
public struct Overlap: Equatable, Sendable {
    /// The key in a tenant's settings.
    public let key: String
    public let competitor: OwnerName
    public let reason: String
}

extension OwnerMap {
    /// The first thing that the owner would take from another one. What it holds already counts for nothing, so that an old overlap
    /// can't hold up a new secret.
    public func overlap(of owner: Owner, replacing before: Owner?) -> Overlap? {
        let held = Set(before?.hosts ?? [])
        for holding in owner.hosts where !held.contains(holding) {
            if let found = overlap(of: holding) { return found }
        }
        return owner.ports == before?.ports ? nil : overlap(ofPorts: owner.ports)
    }

    /// Another tenant that has one of the owner's new ports.
    public func tenant(withPortOf owner: Owner, replacing before: Owner?) -> OwnerName? {
        let gained = owner.ports.filter { wanted in before?.ports.contains { wanted.clamped(to: $0) == wanted } != true }
        if gained.isEmpty { return nil }
        let competitors = configured.owners.values.filter { other in
            other.ports.contains { taken in gained.contains { $0.overlaps(taken) } }
        }
        return competitors.map(\.name).filter { $0 != owner.name }.min()
    }

    private func overlap(ofPorts ports: [ClosedRange<UInt16>]) -> Overlap? {
        guard let port = recorded.firstSinglePort(in: ports), let user = grantee(of: .port(port)) else { return nil }
        return Overlap(key: "claims.ports", competitor: user, reason: "\(user.phrase) has \"\(port)\"")
    }

    /// `isStrict`: whether wildcard grants, and the hosts of users' and fleets' endpoints, stand in the way too.
    func overlap(of wanted: Holding, isStrict: Bool = true) -> Overlap? {
        let base = Wildcard.base(of: wanted.name)
        if wanted.kind == .grant && wanted.name.hasPrefix("*") || server.key(of: wanted.name) != nil { return nil }
        if wanted.isDomain, base == server.usual.domain {
            guard let user = recorded.owners.keys.compactMap(\.user).min() else { return nil }
            return Overlap(key: wanted.kind.rawValue, competitor: .user(user), reason: "user \"\(user)\" has endpoints in \"\(base)\"")
        }
        let above = Self.ancestors(of: base).prefix { !server.isForAllOwners(domain: $0) }
        var near = holdings(named: wanted.name) + routes(for: base) + above.flatMap(domains(at:))
        if isStrict { near += above.compactMap(endpointHolding) }
        if wanted.isWildcard, !wanted.isDomain {
            near += [claimed, recorded, configured].flatMap { index in index.names(in: base).sorted().flatMap { index[$0] } }
        }
        var found = near.first { collides(wanted, with: $0, isStrict: isStrict) }
        if found == nil, isStrict { found = wildcardRoute(hiddenBy: wanted) }
        if found == nil, wanted.isDomain { found = first(atOrBelow: base) { collides(wanted, with: $0, isStrict: isStrict) } }
        return found.map { Overlap(key: wanted.kind.rawValue, competitor: receiver(of: $0), reason: ownership(of: $0)) }
    }

    /// The operator's wildcard route that gives the host of a tenant's exact route to a third owner.
    private func wildcardRoute(hiddenBy wanted: Holding) -> Holding? {
        guard server.hasDomain, wanted.kind == .route, !wanted.isWildcard else { return nil }
        return routes(named: "*." + DomainName.parent(wanted.name)).first { ![.operator, wanted.owner].contains(receiver(of: $0)) }
    }

    private func collides(_ wanted: Holding, with other: Holding, isStrict: Bool) -> Bool {
        if receiver(of: other) == wanted.owner { return false }
        switch other.kind {
        case .grant: return !other.isWildcard || isStrict && wanted.isWildcard
        case .publicURL:
            let mayShare = wanted.kind == .publicURL && wanted.name == other.name && !(server.hasDomain && wanted.isWildcard)
            return other.owner != .operator && !mayShare
        // The operator's route wins over everything but a tenant's exact route, so it loses nothing.
        case .route: return other.owner != .operator
        case .domain, .claim, .endpoint: return true
        }
    }

    private func ownership(of holding: Holding) -> String {
        let owner = receiver(of: holding)
        if holding.isDomain { return "\(owner.phrase) has the domain \"\(Wildcard.base(of: holding.name))\"" }
        if holding.kind != .claim || owner.user != nil { return "\(owner.phrase) has \"\(holding.name)\"" }
        return "\(owner.tenant == nil ? "an agent" : owner.phrase) has claimed \"\(holding.name)\""
    }

    /// Where the main file covers a user's names. `check` and a reload refuse these.
    public static func mistakes(of config: ServerConfig, beside users: OwnerIndex) -> [String] {
        if users.owners.isEmpty { return [] }
        let map = OwnerMap(server: config).with(users)
        var found = OperatorEndpoints(config).mistakes(beside: users)
        for (index, tenant) in config.upstream.tenants.enumerated() where !tenant.isFromFile && tenant.source == .file {
            let owner = Owner(tenant)
            // A stored domain may lie on a user's endpoint, which must not stop an upgrade. `contestedHosts` lists it.
            let host = owner.hosts.lazy.compactMap { map.overlap(of: $0, isStrict: false) }.first
            guard let overlap = host ?? map.overlap(ofPorts: owner.ports) else { continue }
            found.append("upstream.tenants.\(index).\(overlap.key): \(overlap.reason); remove it from one of them")
        }
        return found
    }

    /// One message for each host that two owners would have.
    public var contestedHosts: [String] { contestedEndpoints + contestedURLs + contestedGrants + contestedPorts }

    private var contestedGrants: [String] {
        let grants = configured.owners.values.lazy.flatMap(\.hosts).filter { $0.kind == .grant }
        return grants.compactMap { grant in
            competitor(ofGrant: grant).map { Self.contest(grant.owner, $0, over: "\"\(grant.name)\"") }
        }.sorted()
    }

    private var contestedPorts: [String] {
        let owners = [configured, recorded].lazy.flatMap(\.owners.values)
        let ranges = owners.flatMap { owner in owner.ports.map { (ports: $0, owner: owner.name) } }
        var furthest: (ports: ClosedRange<UInt16>, owner: OwnerName)?
        var messages: [String] = []
        for range in ranges.sorted(by: { ($0.ports.lowerBound, $0.owner) < ($1.ports.lowerBound, $1.owner) }) {
            // A user's own status tells of another user.
            if let furthest, furthest.ports.overlaps(range.ports), furthest.owner.tenant ?? range.owner.tenant != nil {
                messages.append(Self.contest(furthest.owner, range.owner, over: "port \(range.ports.lowerBound)"))
            }
            if range.ports.upperBound > furthest?.ports.upperBound ?? 0 { furthest = range }
        }
        return messages
    }

    private static func contest(_ one: OwnerName, _ other: OwnerName, over name: String) -> String {
        "\(one.phrase) and \(other.phrase) both have \(name); take it from one of them"
    }

    /// The other owner that has a granted host, or the domain of a wildcard. Nothing refuses such a grant in a tenant's file.
    func competitor(ofGrant grant: Holding) -> OwnerName? {
        guard grant.kind == .grant, grant.name != "*" else { return nil }
        let above = Self.ancestors(of: grant.name).lazy.compactMap { domains(at: $0).first { $0.kind == .domain } }.first
        let owner = (grant.isWildcard ? nil : place(of: grant.name).owner).flatMap { $0 == grant.owner ? nil : $0 } ?? above?.owner
        return owner == grant.owner || owner == .operator ? nil : owner
    }

    private var contestedURLs: [String] {
        guard server.hasDomain else { return [] }
        let names = Set(configured.owners.values.lazy.flatMap(\.hosts).filter { $0.kind == .publicURL && $0.isWildcard }.map(\.name))
        return names.sorted().compactMap { name in
            let sharers = tenants(sharing: domains(at: Wildcard.base(of: name)))
            guard sharers.count > 1, let owner = place(of: name).owner, let other = sharers.first(where: { $0 != owner }) else {
                return nil
            }
            return "\(other.phrase) is blocked for \"\(name)\", which \(owner.phrase) has; give the tenant another public_url"
        }
    }

    /// The hosts that are both a tenant's domain and a user's or a fleet's endpoint.
    private var contestedEndpoints: [String] {
        guard let domain = server.usual.domain, !recorded.owners.isEmpty else { return [] }
        let messages = configured.names(in: domain).compactMap { host -> String? in
            guard let label = host.parts(between: ".").first, owner(ofEndpoint: label) != .operator else { return nil }
            let owners = contenders(for: host)
            guard owners.count > 1 else { return nil }
            return "\(owners[1].phrase) is blocked for \"\(host)\", which \(owners[0].phrase) had first; give the tenant another domain"
        }
        return messages.sorted()
    }

    // MARK: Users

    /// Which other owner has a part of what a new user of this name would get, or nil.
    public func use(ofName name: String) -> String? {
        if recorded.contains(.fleet(name)) { return "a fleet has devices named \(name)-*" }
        guard let domain = server.usual.domain else { return nil }
        if let tenant = domains(at: domain).first(where: { $0.kind == .domain }) { return "\(tenant.owner.phrase) has the server's domain" }
        for host in configured.names(in: domain) where host.hasPrefix(name) {
            guard server.usual.endpoint(of: host).flatMap(OwnerName.firstWord) == name else { continue }
            if let found = first(atOrBelow: host, where: { $0.owner != .operator && $0.kind != .grant }) { return ownership(of: found) }
        }
        return nil
    }

    /// Who else has the host or port, or nil. A route to one of the user's own endpoints takes nothing.
    public func competitor(of user: String, for name: ClaimName) -> String? {
        let grantee = grantee(of: name)?.user
        if let grantee, grantee != user { return "the user \(grantee)" }
        if grantee == nil, let tenant = tenant(thatMayClaim: name) { return "the tenant \(tenant)" }
        guard case .host(let host) = name, let reason = reservation(of: host, against: user) else { return nil }
        if reason == .routed, routes(for: host).first(where: \.isWhole)?.endpoint.flatMap(OwnerName.firstWord) == user { return nil }
        let tenant = overlap(of: Holding(.grant, host, of: .user(user)))?.competitor.tenant
        if reason == .routed { return tenant.map { "a route of the tenant \($0)" } ?? "a route" }
        return tenant.map { "the tenant \($0)" } ?? "the server"
    }

    /// What to do about a name that can't be granted to the user. Nobody can claim a free name below the server's domain, but a route
    /// may use it.
    public func advice(to user: String, refused name: ClaimName) -> String {
        guard case .host(let host) = name, server.isForAllOwners(domain: DomainName.parent(host)), server.key(of: host) == nil,
            (place(of: host).owner ?? .user(user)) == .user(user)
        else { return "choose another one" }
        let route = "{host: \(host), endpoint_id: \(user)-NAME}"
        return "to use it, add \(route) to proxy.routes, and run the agent without --host."
            + " piko server apply replaces that list, so include the routes that piko server check prints"
    }

    // MARK: Claims

    private func tenant(thatMayClaim name: ClaimName) -> String? {
        if let tenant = grantees(of: name).compactMap(\.tenant).first { return tenant }
        if name.isPort { return nil }
        return Self.ancestors(of: name.text).dropFirst().flatMap { configured["*." + $0] }.first { $0.kind == .grant }?.owner.tenant
    }

    /// Whether the name is set aside for an owner that does not have the endpoint.
    public func isSetAside(_ name: ClaimName, against endpoint: String) -> Bool {
        let grantees = oldestGrantees(of: name)
        let claimant = owner(ofEndpoint: endpoint)
        if let user = grantees.first?.user { return claimant != .user(user) }
        if claimant.tenant != nil { return !grantees.isEmpty && !grantees.contains(claimant) }
        return tenant(thatMayClaim: name) != nil && !(grantees.isEmpty && hasNearestWildcard(claimant, above: name))
    }

    /// The same for the names of tenants that are not in effect. An owner keeps what it has here.
    public func isKept(_ name: ClaimName, for absent: OwnerIndex, against endpoint: String) -> Bool {
        if absent.owners.isEmpty { return false }
        let claimant = owner(ofEndpoint: endpoint)
        if grantees(of: name).contains(claimant) || !name.isPort && place(of: name.text).owner == claimant { return false }
        let others = with(tenants: absent)
        let holder = name.isPort ? nil : others.place(of: name.text).owner?.tenant
        return holder.map { $0 != claimant.tenant } ?? others.isSetAside(name, against: endpoint)
    }

    /// A user shares a tenant's wildcard if its own is the same, or narrower.
    private func hasNearestWildcard(_ user: OwnerName, above name: ClaimName) -> Bool {
        for domain in Self.ancestors(of: name.text).dropFirst() {
            let holders = wildcardHolders(at: domain)
            if holders.contains(user) { return true }
            if holders.contains(where: { $0.tenant != nil }) { return false }
        }
        return false
    }

    /// Whether the host lies below another owner's, whose cookies would cover it. Only the operator may nest owners, with a grant
    /// below the other's host. `claimant` gives a claimed host's endpoint.
    public func isBelowForeignHost(_ host: String, for endpoint: String, claimant: (String) -> String?) -> Bool {
        let wanting = owner(ofEndpoint: endpoint)
        guard server.hasDomain, wanting != .operator, grantee(of: .host(host)) == nil else { return false }
        for name in Self.ancestors(of: host).dropFirst() {
            if wildcardHolders(at: name).contains(wanting) { return false }
            guard let other = claimant(name).map(owner(ofEndpoint:)) ?? place(of: name).owner, other != .operator else { continue }
            return other != wanting
        }
        return false
    }

    /// Why an agent of the endpoint can't claim the host, or nil. The nearest domain above the host decides.
    public func reservation(of host: String, against endpoint: String) -> ClaimRefusal.Reason? {
        if server.key(of: host) != nil || configured[host].contains(where: { $0.kind == .publicURL }) { return .reserved }
        let routes = routes(for: host)
        if let route = routes.first {
            let target = routes.first(where: \.isWhole)?.endpoint
            // A claim that agrees with the route takes nothing. An Ingress always claims its host, and needs a route for the operator's login.
            if !route.isWildcard { return target.map(ExactName.init) == ExactName(endpoint) ? nil : .routed }
            guard let ingress = IngressEndpoint(endpoint), ingress.host == host else { return .routed }
            // The route already gives the host to this controller, so it is nobody's usual name, even in a reserved domain.
            return ingress.wildcard == target ? nil : .routed
        }
        let claimant = owner(ofEndpoint: endpoint)
        if contenders(for: host).dropFirst().contains(claimant) { return .reserved }
        for (depth, name) in Self.ancestors(of: host).enumerated() {
            if name == server.domain { return .reserved }
            let domains = domains(at: name)
            if domains.isEmpty { continue }
            let isOwn = claimant.tenant != nil && domains.allSatisfy { $0.isWhole && $0.owner == claimant }
            // Not even its own usual name: clients may use that host with x-piko-endpoint, and a claim would override the header.
            return isOwn && depth != 1 ? nil : .reserved
        }
        return nil
    }
}
