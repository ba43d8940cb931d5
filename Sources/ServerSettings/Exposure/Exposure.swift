// All entry points of one endpoint: hosts, routes, ports, TLS by name and `piko connect`. Pure.
//
// `piko explain`, the status page and the report of a change all ask here. This only describes. The workers' `RequestPhases` enforce,
// and `script/soak owners` checks that both agree.

package import PikoBase
import PikoConfig

/// What a node knows about one endpoint.
package struct EndpointFacts {
    /// With its tenant, if it has one.
    package let name: String
    /// Nil while no agent is connected.
    package var kind: EndpointKind?
    package var claims: [ClaimName] = []
    /// The operator's and the tenant's routes that lead to it.
    package var routes: [HostRoute] = []
    /// The routes in which it stands in for another endpoint, with that one's rules.
    package var standsIn: [(route: OwnedRoute, rules: [any ListedRule])] = []
    package var tenant: TenantAccess?
    package var rules: [any ListedRule] = []
    package var hasSuspendedUser = false
    /// Whether another owner has an endpoint of this name, so that no tenant can be inferred.
    package var sharesName = false

    package init(name: String) { self.name = name }
}

/// Lists an endpoint's addresses, and judges each.
package struct Exposure {
    package let endpoint: EndpointFacts
    private let proxy: ServerConfig.Proxy
    private let owners: OwnerMap
    private let providers: [String]
    private let issuers: [String]
    private let demands: RuleDemands

    /// `providers` and `issuers`: their IDs.
    package init(_ endpoint: EndpointFacts, proxy: ServerConfig.Proxy, owners: OwnerMap, providers: [String], issuers: [String] = []) {
        self.issuers = issuers
        self.endpoint = endpoint
        self.proxy = proxy
        self.owners = owners
        self.providers = providers
        demands = RuleDemands(endpoint.rules)
    }

    package var all: [EntryPoint] {
        let addresses = EndpointAddresses(endpoint, proxy: proxy, owners: owners)
        return own(addresses.all) + endpoint.standsIn.map { entry(at: addresses.address(of: $0.route.route), for: $0.route.main, $0.rules) }
    }

    private func own(_ addresses: [EndpointAddress]) -> [EntryPoint] {
        addresses.map { address in
            let entry = self.entry(at: address)
            return leadsElsewhere(address) ? EntryPoint(address: address, guards: entry.guards, closure: .otherEndpoint) : entry
        }
    }

    /// For an address that is known to lead to the endpoint.
    package func entry(at address: EndpointAddress) -> EntryPoint {
        let isStream = address.isRaw || address.kind == .connect
        var guards = self.guards(at: address, of: endpoint.rules, demands)
        if !isStream { addExceptions(to: &guards, at: address) }
        let ofProtocol = isStream ? closure(ofStreamAt: address) : closure(ofRequestAt: address)
        return EntryPoint(address: address, guards: guards, closure: closureOfOwner ?? ofProtocol ?? closure(by: guards))
    }

    /// Why the endpoint may not stand in for one with these rules.
    package func objection(toServing main: String, _ rules: [any ListedRule]) -> StandInObjection? {
        StandInObjection(
            kind: endpoint.kind, hasSameOwner: owners.owner(ofEndpoint: main) == owners.owner(ofEndpoint: endpoint.name),
            ownRule: StandInObjection.firstRule(of: endpoint.rules, missingFrom: rules))
    }

    /// The visitors of a stand-in pass the guards of the route's `endpoint_id`.
    private func entry(at address: EndpointAddress, for main: String, _ rules: [any ListedRule]) -> EntryPoint {
        var judged = EndpointFacts(name: main)
        judged.rules = rules
        judged.tenant = endpoint.tenant
        judged.hasSuspendedUser = endpoint.hasSuspendedUser
        let entry = Exposure(judged, proxy: proxy, owners: owners, providers: providers, issuers: issuers).entry(at: address)
        return objection(toServing: main, rules) == nil ? entry : EntryPoint(address: address, guards: entry.guards, closure: .leftOut)
    }

    private func extraPort(of address: EndpointAddress) -> TCPPortConfig? {
        guard address.isExtraPort else { return nil }
        return proxy.ports.first { $0.isUDP == (address.scheme == .udp) && $0.address.numbers.contains(address.port) }
    }

    // MARK: Guards

    private func guards(at address: EndpointAddress, of rules: [any ListedRule], _ demands: RuleDemands) -> EntryGuards {
        let port = extraPort(of: address)
        let tenant = endpoint.tenant
        var guards = EntryGuards()
        guards.add(.init(port?.entrance ?? proxy.entrance))
        if let tenant { guards.add(tenant.lists, of: tenant.name) }
        for rule in rules where rule.config.isGuard {
            var config = rule.config.onlyGuard
            // A stream has no path.
            if address.isRaw || address.kind == .connect { config.exceptPaths = [] }
            guards.entries.append(.init(rule: config, source: rule.source, tenant: rule.isOperators ? nil : tenant?.name))
        }
        let tls = address.isRaw ? port?.tls : proxy.tls
        guards.needsCertificate = tls?.clientAuthorities.isEmpty == false
        guards.needsToken = !address.isRaw && needsToken(isStream: address.kind == .connect, demands)
        guards.acceptsUsers = guards.needsToken && acceptsUsers(at: address)
        return guards
    }

    /// Adds what `except_paths` and `cors_origins` allow.
    private func addExceptions(to guards: inout EntryGuards, at address: EndpointAddress) {
        guards.origins = Set(endpoint.rules.filter { $0.isForOwner }.flatMap { $0.config.corsOrigins })
        for path in Set(endpoint.rules.flatMap { $0.config.exceptPaths }).sorted() {
            let rules = endpoint.rules.map { rule -> any ListedRule in
                guard rule.config.excepts(pathPattern: path) else { return rule }
                var config = rule.config.withoutGuards
                config.login = EndpointRule.Login()
                return PlainRule(config, isOperators: rule.isOperators, isHidden: rule.isHidden, aim: rule.isForOwner ? .owner : .noTenant)
            }
            let left = self.guards(at: address, of: rules, RuleDemands(rules))
            if guards.needsToken, !left.needsToken { guards.pathsWithoutToken.append(path) }
            if left.barriers.isEmpty { guards.publicPaths.append(path) }
        }
    }

    /// A login works only at the endpoint's own hosts.
    private func acceptsUsers(at address: EndpointAddress) -> Bool {
        guard demands.acceptsUsers(among: providers), address.url != nil, !address.host.isEmpty else { return false }
        return address.kind != .claim || demands.trusts(claimedHost: address.host, of: endpoint.name, owners)
    }

    private func needsToken(isStream: Bool, _ demands: RuleDemands) -> Bool {
        if demands.requiresToken { return true }
        if endpoint.tenant?.isPublic == true, !isStream { return false }
        if demands.waivesToken, !hasClosedKeys { return false }
        if proxy.visitors.isHTTPPublic, !isStream, endpoint.tenant == nil { return false }
        return hasKeys
    }

    private var hasKeys: Bool { endpoint.tenant?.hasKeys == true || proxy.auth.isEnabled }

    private var hasClosedKeys: Bool {
        if let tenant = endpoint.tenant, tenant.hasKeys { return tenant.hasClosedKeys }
        return proxy.auth.isClosed
    }

    // MARK: Closures

    /// Whether a route, a claim or another owner has the host that the endpoint's name gives.
    private func leadsElsewhere(_ address: EndpointAddress) -> Bool {
        guard address.kind == .name || address.kind == .inference, !address.host.isEmpty else { return false }
        if address.kind == .inference, endpoint.sharesName { return true }
        let overriding = owners.routes(for: address.host) + owners.claimed[address.host]
        if !overriding.isEmpty { return !overriding.contains { $0.isWhole && $0.endpoint == endpoint.name } }
        let place = owners.place(of: address.host)
        // In TLS, only the host can name the tenant.
        if address.scheme == .tls, let tenant = endpoint.tenant, place.tenant != tenant.name { return true }
        return owners.server.answersItself(address.host) || !owners.permits(endpoint.name, at: place)
    }

    private var closureOfOwner: EntryPoint.Closure? {
        let hasTenant = OwnerName.tenantName(ofEndpoint: endpoint.name) != nil
        if hasTenant, endpoint.tenant == nil { return .unknownTenant }
        if endpoint.tenant?.isSuspended == true { return .suspendedTenant }
        if endpoint.hasSuspendedUser { return .suspendedUser }
        guard endpoint.rules.contains(where: { $0.source == .former }) else { return nil }
        return hasTenant ? .closedTenant : .closedUser
    }

    private func closure(ofStreamAt address: EndpointAddress) -> EntryPoint.Closure? {
        if demands.refusesStreams(to: endpoint.kind) { return .onlyHTTP }
        guard address.isRaw else { return nil }
        if demands.requiresToken { return .onlyHTTP }
        if let kind = endpoint.kind, (kind == .udp) != (address.scheme == .udp) { return .otherProtocol }
        guard address.scheme == .tls, let tenant = endpoint.tenant else { return nil }
        let passes = extraPort(of: address)?.admits(tenant) ?? tenant.getsPassThrough(at: proxy)
        return passes ? nil : .notPassedThrough
    }

    private func closure(ofRequestAt address: EndpointAddress) -> EntryPoint.Closure? {
        let refusesOtherKinds = proxy.visitors.refusesOtherKinds || endpoint.tenant?.opensOnlyHTTP(at: proxy) == true
        if refusesOtherKinds, endpoint.kind ?? .http != .http { return .notHTTP }
        let everywhere = endpoint.rules.map { $0.config }.filter(\.exceptPaths.isEmpty)
        if everywhere.contains(where: { $0.hasJWT && !$0.hasLogin && !issuers.contains($0.jwt.issuer) }) { return .noIssuer }
        // A token of `jwt` skips its rule's login.
        let providersNamed = endpoint.rules.filter { $0.config.hasLogin && !$0.config.hasJWT }.map { $0.config.login.provider }
        if Set(providersNamed).count > 1 { return .twoProviders }
        let logins = everywhere.filter { $0.hasLogin && !$0.hasJWT }.map(\.login)
        let hasForwardAuth = everywhere.contains(where: \.hasForwardAuth)
        // Public paths stay open where nobody can log in.
        guard hasForwardAuth || logins.contains(where: \.publicPaths.isEmpty) else { return nil }
        if logins.contains(where: { !providers.contains($0.provider) }) { return .noProvider }
        guard address.kind == .claim else { return nil }
        return demands.trusts(claimedHost: address.host, of: endpoint.name, owners) ? nil : .claimedHost
    }

    private func closure(by guards: EntryGuards) -> EntryPoint.Closure? {
        if guards.admitNoAddress { return .noAddress }
        return guards.needsToken && guards.pathsWithoutToken.isEmpty && (!hasKeys || hasClosedKeys) ? .noKey : nil
    }
}
