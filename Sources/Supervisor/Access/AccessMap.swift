// What decides who reaches the cluster's endpoints, now or after a change. It gathers the facts for `Exposure`. Does no I/O.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoGossip
import PikoOwners
import PikoServerSettings

/// What the agents at all nodes announce and claim at one moment.
struct AgentOffers {
    /// Nil for HTTP.
    let kind: (_ endpoint: ExactName) -> EndpointKind?
    /// The claims that get visitors if the settings permit them.
    let claims: [ExactName: [ClaimName]]
}

/// One version of the settings and the records. It builds its tables when they are first needed.
final class AccessMap {
    let config: ServerConfig
    let owners: OwnerMap
    let guards: [GuardList]
    private let isSuspended: (_ user: String) -> Bool

    private lazy var claimPolicy: ClaimPolicy = ClaimPolicy(config, owners: owners)
    private lazy var routes: [String: [HostRoute]] = Dictionary(grouping: config.proxy.routes, by: \.endpointID)
    private(set) lazy var plannedRoutes: [OwnedRoute] = config.plannedRoutes
    /// The routes of each stand-in.
    private(set) lazy var standIns: [String: [OwnedRoute]] = plannedRoutes.reduce(into: [:]) { all, route in
        for name in route.standIns { all[name, default: []].append(route) }
    }
    private lazy var tenantIndex: [String: Int] = Dictionary(zip(config.upstream.tenants.map(\.id), 0...)) { $1 }
    private lazy var ruleSet: RuleSet<PlainRule> = makeRules()
    private var tenantRules: [String: [PlainRule]] = [:]

    init(_ config: ServerConfig, owners: OwnerMap, guards: [GuardList], isSuspended: @escaping (String) -> Bool) {
        self.config = config
        self.owners = owners
        self.guards = guards
        self.isSuspended = isSuspended
    }

    func with(guards: [GuardList]) -> AccessMap { AccessMap(config, owners: owners, guards: guards, isSuspended: isSuspended) }

    func with(_ settings: TenantSet) -> AccessMap {
        AccessMap(settings.config, owners: settings.owners.with(owners.recorded), guards: guards, isSuspended: isSuspended)
    }

    func tenant(named name: String) -> TenantConfig? {
        if name.isEmpty { return nil }
        return tenantIndex[name].map { config.upstream.tenants[$0] }
    }

    /// For a connected endpoint.
    func facts(of name: String, _ offers: AgentOffers) -> EndpointFacts {
        let tenant = self.tenant(named: NameSearch.tenant(name))
        let ownName = NameSearch.ownName(name)
        var facts = EndpointFacts(name: name)
        facts.kind = offers.kind(ExactName(name)) ?? .http
        facts.claims = (offers.claims[name] ?? []).filter { claimPolicy.objection(to: $0, of: name, isNew: false) == nil }.sorted()
        facts.routes = (routes[name] ?? []) + (tenant?.routes ?? []).filter { $0.endpointID == ownName }
        facts.standsIn = (standIns[name] ?? []).map { ($0, rules(of: $0.main)) }
        facts.tenant = tenant.map(TenantAccess.init)
        facts.rules = rules(for: ruleNames(of: name))
        facts.hasSuspendedUser = owners.owner(ofEndpoint: name).user.map(isSuspended) ?? false
        return facts
    }

    func rules(of name: String) -> [any ListedRule] { rules(for: ruleNames(of: name)) }

    /// Why a route leaves the stand-in out.
    func objection(to standIn: String, of route: OwnedRoute, kind: EndpointKind?) -> StandInObjection? {
        var facts = EndpointFacts(name: standIn)
        facts.kind = kind
        facts.rules = rules(of: standIn)
        return exposure(of: facts).objection(toServing: route.main, rules(of: route.main))
    }

    func affinity(of name: String) -> AffinityChoice { inForce(at: name).preferences.affinity ?? config.proxy.visitors.affinity }

    /// The timeout, the limits and the origins that rules give the endpoint, in words. Nil without any.
    func limitsNote(of name: String) -> String? {
        let (listed, preferences) = inForce(at: name)
        var merged = EndpointRule()
        merged.timeout = preferences.timeout ?? .zero
        merged.bodyBytesMax = listed.map(\.config.bodyBytesMax).filter { $0 > 0 }.min() ?? 0
        merged.requestRateMax = listed.map(\.config.requestRateMax).filter { $0 > 0 }.min() ?? 0
        let own = listed.filter(\.isForOwner).map(\.config)
        merged.corsOrigins = Set(own.flatMap(\.corsOrigins)).sorted()
        merged.subjectHeader = Set(own.map(\.subjectHeader)).subtracting([""]).sorted().joined(separator: " ")
        let rates = listed.map(\.config.visitorRateMax).filter { $0 > 0 }
        if let rate = rates.min() { try? merged.assign("\(rate)/m", to: "max_visitor_rate") }
        let values = RuleDocument(merged, from: .rule).values
        return values.isEmpty ? nil : "Its rules set \(values.joined(separator: ", "))."
    }

    /// The rules that apply to the endpoint, and those that its name is an exception to.
    func documents(ofRulesAt name: String) -> (applied: [RuleDocument], excepted: [RuleDocument]) {
        let names = ruleNames(of: name)
        let tenant = self.tenant(named: NameSearch.tenant(name))
        func document(_ rule: PlainRule) -> RuleDocument {
            if let list = guards.first(where: { $0.source == .rule && rule.source == .rule && $0.entries == [rule.config] }) {
                return RuleDocument(rule.config, in: list)
            }
            return RuleDocument(rule.config, from: rule.source, tenant: rule.isOperators ? nil : tenant?.id)
        }
        let hasDomain = owners.server.hasDomain
        let excepted = ruleSet.excepted(for: names, tenantRules: tenant.map(ownRules) ?? [], hasDomain: hasDomain)
        return ((rules(for: names) + ruleSet.onlyPreferring(for: names, hasDomain: hasDomain)).map(document), excepted.map(document))
    }

    /// The endpoint's name, and that of a wildcard Ingress above it.
    private func ruleNames(of name: String) -> [String] { [name, owners.wildcardIngress(above: name)].compactMap(\.self) }

    private func rules(for names: [String]) -> [PlainRule] {
        let own = tenant(named: NameSearch.tenant(names[0])).map(ownRules) ?? []
        return ruleSet.rules(for: names, tenantRules: own, hasDomain: owners.server.hasDomain)
    }

    private func inForce(at name: String) -> (rules: [PlainRule], preferences: RulePreferences) {
        let names = ruleNames(of: name)
        let listed = rules(for: names)
        return (listed, ruleSet.preferences(for: names, among: listed, hasDomain: owners.server.hasDomain))
    }

    func exposure(of endpoint: EndpointFacts) -> Exposure {
        Exposure(
            endpoint, proxy: config.proxy, owners: owners, providers: config.rules.providers.map(\.id),
            issuers: config.rules.issuers.map(\.id))
    }

    private func makeRules() -> RuleSet<PlainRule> {
        var rules = RuleSet<PlainRule>()
        rules.configure(config.rules)
        rules.replaceGuards(with: guards)
        return rules
    }

    private func ownRules(of tenant: TenantConfig) -> [PlainRule] {
        let own = tenantRules[tenant.id] ?? tenant.endpoints.map { PlainRule($0, isOperators: false) }
        tenantRules[tenant.id] = own
        return own
    }
}
