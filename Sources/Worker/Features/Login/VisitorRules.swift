// A worker's copy of the operator's rules and of the login settings.

import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoMemory
import PikoServerSettings
import PikoText

/// Finds the policy of each endpoint.
final class VisitorRules {
    /// Nil if no login is configured. Headers, cookies and paths are only reserved with one.
    private(set) var login: LoginKeys?
    /// Whether the operator has configured a login or any rule.
    var isUsed: Bool { login != nil || hasRules || hasGuardLists }
    private(set) var hasGuardLists = false
    var providers: [String] { ruleSet.providers }
    let questions: LoginQuestions
    /// By their IDs.
    private(set) var issuers: [String: Issuer] = [:]
    /// Those that wait for `apply`, and get their keys meanwhile.
    private var nextIssuers: [String: Issuer]?
    /// For `max_visitor_rate`. The worker sets it before it serves.
    var rates: VisitorRateTable?
    private let tenants: TenantTable
    private let hosts: HostTable
    private var ruleSet = RuleSet<PreparedRule>()
    private var hasRules = false
    var history = RuleHistory()
    private var hasClosures = false
    private var reader = GuardList.Reader()
    private var next: RulesConfig?
    /// Changes with every configuration, which outdates the policies that endpoints have cached.
    private(set) var version = 0
    private let nodeKey: MessageAuthentication

    /// `nodeKey` lasts for the node's life, upgrades included.
    init(_ config: RulesConfig, nodeKey: [UInt8], tenants: TenantTable, hosts: HostTable, questions: LoginQuestions) {
        self.tenants = tenants
        self.hosts = hosts
        self.questions = questions
        self.nodeKey = MessageAuthentication(key: Array("piko: key of an endpoint's agents".utf8) + nodeKey)
        prepare(config)
        apply()
    }

    func prepare(_ config: RulesConfig) {
        next = config
        nextIssuers = Dictionary(config.issuers.map { ($0.id, Issuer(id: $0.id, auth: $0.auth)) }) { first, _ in first }
    }

    /// Adds a key to an issuer, preferably to the one that waits for `apply`.
    func told(issuer id: String, _ kind: TokenKeyKind, _ bytes: [UInt8]) { (nextIssuers ?? issuers)[id]?.keys.told(kind, bytes) }

    /// Nil if this node lacks the issuer that the rule's `jwt` names.
    func issuer(of rule: PreparedRule) -> Issuer? {
        if let known = rule.issuer, known.version == version { return known.found }
        rule.issuer = (version, issuers[rule.config.jwt.issuer])
        return rule.issuer?.found
    }

    /// Call it after any change of the configuration or of a tenant.
    func apply() {
        version += 1
        guard let config = next.take() else { return }
        ruleSet.configure(config)
        issuers = nextIssuers.take() ?? issuers
        hasRules = !config.endpoints.isEmpty
        login = LoginKeys(config)
    }

    /// Takes lines of `GuardList`s. Returns whether new lists have come into effect.
    func told(guards lines: [String]) -> Bool {
        guard let lists = lines.compactMap({ reader.read($0) }).last else { return false }
        hasClosures = lists.contains { $0.source == .former }
        hasGuardLists = !lists.isEmpty
        ruleSet.replaceGuards(with: lists)
        version += 1
        return true
    }

    /// Nil, at almost no cost, if nothing is configured that could concern the endpoint.
    func policy(of endpoint: Endpoint?, _ tenant: Tenant?) -> EndpointPolicy? {
        guard isUsed || tenant?.rules.isEmpty == false, let endpoint else { return nil }
        if let known = endpoint.policy, known.version == version { return known }
        // A request that has waited may hold an outdated tenant, so the table's counts.
        let policy = policy(named: endpoint.name)
        endpoint.policy = policy
        return policy
    }

    /// Call it before any change of rules or tenants.
    func remember(at now: Instant) {
        history.add(version: version, at: now) { [unowned self, ruleSet, tenants = tenants.byID] name in
            let id = NameSearch.tenant(name)
            let tenant = tenants[Array(id.utf8)]
            // A new tenant's endpoints have never been without its rules.
            guard tenant?.ownerID == self.tenants.named(id)?.ownerID else { return nil }
            return EndpointPolicy(rules(of: name, tenant, in: ruleSet), endpoint: name, version: version)
        }
    }

    /// `name`: the whole name.
    func policy(named name: String) -> EndpointPolicy {
        let rules = rules(of: name)
        let preferences = ruleSet.preferences(for: names(of: name), among: rules, hasDomain: tenants.hasUsers)
        return EndpointPolicy(rules, endpoint: name, version: version, preferences: preferences)
    }

    func rules(of name: String) -> [PreparedRule] { rules(of: name, tenants.named(NameSearch.tenant(name)), in: ruleSet) }

    private func rules(of name: String, _ tenant: Tenant?, in ruleSet: RuleSet<PreparedRule>) -> [PreparedRule] {
        ruleSet.rules(for: names(of: name), tenantRules: tenant?.rules ?? [], hasDomain: tenants.hasUsers)
    }

    private func names(of name: String) -> [String] { [name, hosts.places.map.wildcardIngress(above: name)].compactMap(\.self) }

    /// Whether the operator's rules restrict who reaches the endpoint of that whole name.
    func isRestricted(_ name: String) -> Bool { policy(named: name).rules.contains { $0.isOperators && $0.config.isGuard } }

    /// Whether nobody may visit the owner of the endpoint of that whole name.
    func hasClosedOwner(_ name: String) -> Bool { hasClosures && policy(named: name).rules.contains { $0.source == .former } }

    /// Whether one of the operator's rules asks the endpoint of that whole name for forward auth.
    func decidesForOperator(_ name: String) -> Bool {
        ruleSet.configured.contains { $0.hasForwardAuth && $0.config.forwardAuth.endpointID.utf8.elementsEqual(name.utf8) }
    }

    /// The secret by which an endpoint's agents tell our word about a visitor from a client's. A client can send any bytes to an agent
    /// through a TCP stream, or through a server that knows no logins.
    func agentKey(of endpoint: Endpoint) -> String {
        if let key = endpoint.visitorKey { return key }
        let name = endpoint.bytes
        let key = Hex.encode(nodeKey.code(for: name.span).prefix(16))
        endpoint.visitorKey = key
        return key
    }
}
