// The rules that apply to one endpoint: the operator's first matching entry, and its tenant's. A request must pass all of them.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoServerSettings
import PikoText
import PikoWire

/// One entry of `endpoints`, in the form that requests need.
final class PreparedRule: ListedRule {
    /// Changes to the fields of a message.
    struct Headers {
        /// As `FieldEdits.name` returns them. Fields that are set are dropped first.
        let dropped: [[UInt8]]
        private(set) var lines: [(name: [UInt8], line: [UInt8])]

        init(_ config: EndpointRule.Headers) {
            lines = config.set.map { (FieldEdits.name($0.prefix { $0 != ":" }), Array("\($0)\r\n".utf8)) }
            dropped = config.remove.map(FieldEdits.name) + lines.map(\.name)
        }

        var withoutValues: Headers {
            var headers = self
            headers.lines = []
            return headers
        }
    }

    let config: EndpointRule
    let isOperators: Bool
    let hasLogin: Bool
    let hasForwardAuth: Bool
    let access: AddressAccess
    let request: Headers
    let response: Headers
    /// What forward auth supplies, so that no client may.
    let copied: [[UInt8]]
    let pattern: EndpointPattern
    let isHidden: Bool
    let isForOwner: Bool
    let source: GuardList.Source

    init(
        _ config: EndpointRule, isOperators: Bool, isHidden: Bool = false, aim: EndpointPattern.Aim = .owner,
        source: GuardList.Source? = nil
    ) {
        self.source = source ?? (isOperators ? .settings : .tenant)
        self.config = config
        self.isHidden = isHidden
        isForOwner = aim == .owner
        self.isOperators = isOperators
        (hasLogin, hasForwardAuth) = (config.hasLogin, config.hasForwardAuth)
        access = AddressAccess(allow: AddressBlocks(checked: config.access.allow), deny: AddressBlocks(checked: config.access.deny))
        request = Headers(config.requestHeaders)
        // The response headers of a pattern such as "*" are meant for everybody's visitors.
        let isForEverybody = aim == .noTenant && config.match.hasPrefix("*")
        var responseHeaders = config.responseHeaders
        if aim != .owner, !isForEverybody { responseHeaders.set = [] }
        response = Headers(responseHeaders)
        copied = config.forwardAuth.copiedHeaders.map(FieldEdits.name)
        pattern = EndpointPattern(config.match)
    }

    /// Whether the path needs no login. A path that a service could read as lying elsewhere never qualifies.
    func isPublic(path: [UInt8]) -> Bool {
        config.login.publicPaths.contains { pattern in
            let folder = Wildcard.prefix(of: pattern)
            return (folder != nil || path.count == pattern.utf8.count) && RequestPath.isWithin(path, folder: (folder ?? pattern).utf8)
        }
    }

    func admits(_ visitor: Visitor) -> Bool {
        config.login.people.admits(email: visitor.email, domain: visitor.domain) || group(among: visitor.groups) != nil
    }

    /// The first of the groups that this rule admits.
    func group(among groups: [String]) -> String? {
        groups.first { own in config.login.groups.contains { $0.utf8.elementsEqual(own.utf8) } }
    }
}

/// Everything that one configuration says about one endpoint's visitors.
final class EndpointPolicy {
    /// The operator's comes first.
    let rules: [PreparedRule]
    let demands: RuleDemands
    /// Equal at all nodes that have the same rules; "-" without rules.
    let digest: String
    /// The provider that the rules name.
    let provider: String?
    /// A session holds only the groups that these rules named when it began.
    let groupsDigest: String
    /// Whether a login or forward auth takes the place of the port's token.
    let waivesToken: Bool
    let requiresToken: Bool
    /// Whether a user's login may count as that token (`UserLoginCheck`).
    let hasOrUserRule: Bool
    let restrictsAddresses: Bool
    /// Whether an allow list keeps strangers out.
    let hasAllowList: Bool
    /// Whether a rule can only be enforced on HTTP requests.
    let needsHTTP: Bool
    /// Whether the next worker would repeat something that must happen once.
    let pinsClient: Bool
    let bodyBytesMax: Int?
    let timeout: Duration?
    /// Set if a rule overrides `proxy.affinity`.
    let affinity: AffinityChoice?
    /// The fields that a request loses, and those that it gains.
    let droppedNames: [[UInt8]]
    let addedLines: [UInt8]
    /// The names of those lines, whose values no log shows.
    let hiddenNames: [String]
    let ruledTrace: TraceFields
    let droppedResponseNames: [[UInt8]]
    let addedResponseLines: [UInt8]
    /// The Set-Cookie lines of a tenant's rule. They are checked as those of its service are.
    let tenantCookieLines: [[UInt8]]
    /// Whether a response may lose or gain fields.
    let changesResponses: Bool
    /// Whether a rule sets or removes the responses' Cache-Control.
    let decidesCaching: Bool
    /// The name of the endpoint's session cookie. Endpoints that share a host each have their own.
    let cookieName: [UInt8]
    /// The `VisitorRules.version` that it was made from.
    let version: Int
    /// Made for the first request that brings another digest.
    var transition: RuleTransition?

    init(_ rules: [PreparedRule], endpoint: String, version: Int, preferences: RulePreferences = RulePreferences()) {
        let configs = rules.map(\.config)
        affinity = preferences.affinity
        timeout = preferences.timeout
        self.rules = rules
        self.version = version
        digest = rules.isEmpty ? "-" : Self.digest(configs.map(\.settingText))
        provider = configs.first(where: \.hasLogin)?.login.provider
        groupsDigest = Self.digest(configs.flatMap(\.login.groups))
        demands = RuleDemands(rules)
        requiresToken = demands.requiresToken
        hasOrUserRule = demands.hasOrUserRule
        restrictsAddresses = rules.contains { !$0.access.isOpen }
        hasAllowList = rules.contains { $0.access.allow.isRestrictive }
        waivesToken = demands.waivesToken
        needsHTTP = demands.needsHTTP
        pinsClient = configs.contains { $0.hasForwardAuth || $0.requestRateMax > 0 }
        bodyBytesMax = configs.map(\.bodyBytesMax).filter { $0 > 0 }.min()
        ruledTrace = TraceFields(among: rules.flatMap(\.request.dropped))
        // A tracestate means nothing without its traceparent.
        let orphans = ruledTrace.contains(.parent) ? [FieldEdits.name("tracestate")] : []
        droppedNames = rules.flatMap { $0.request.dropped + $0.copied } + orphans
        addedLines = Self.lines(rules.map { $0.isForOwner ? $0.request : $0.request.withoutValues }).flatMap(\.self)
        hiddenNames = configs.flatMap(\.requestHeaders.setNames)
        droppedResponseNames = rules.flatMap(\.response.dropped)
        decidesCaching = droppedResponseNames.contains(FieldEdits.name("cache-control"))
        let responseLines = Self.lines(rules.map(\.response))
        let cookies = rules.filter { !$0.isOperators }.flatMap(\.response.lines).filter { $0.name == Self.setCookie }.map(\.line)
        addedResponseLines = responseLines.filter { !cookies.contains($0) }.flatMap(\.self)
        tenantCookieLines = responseLines.filter { cookies.contains($0) }
        changesResponses = configs.contains { $0.hasForwardAuth || !$0.responseHeaders.isEmpty }
        cookieName = Array(LoginCookie.sessionName(endpoint).utf8)
    }

    private static let setCookie = FieldEdits.name("set-cookie")

    /// Whether a running request may go on that was admitted under other rules.
    func stillAdmits(_ visit: Visit?, from address: IPAddress?, isStream: Bool) -> Bool {
        let passed = visit?.policy.rules.map(\.config) ?? []
        return rules.allSatisfy { rule in
            guard rule.access.admits(address) else { return false }
            if isStream { return !rule.hasLogin && !rule.hasForwardAuth }
            if rule.hasForwardAuth, !passed.contains(where: { $0.forwardAuth == rule.config.forwardAuth }) { return false }
            guard rule.hasLogin, !passed.contains(where: { $0.login == rule.config.login }) else { return true }
            if let visitor = visit?.visitor { return visit?.policy.provider ?? provider == provider && rule.admits(visitor) }
            // An anonymous visitor has come by a public path.
            return passed.contains { $0.hasLogin && Set($0.login.publicPaths).isSubset(of: rule.config.login.publicPaths) }
        }
    }

    /// The operator has the last word on a field.
    private static func lines(_ all: [PreparedRule.Headers]) -> [[UInt8]] {
        all.indices.flatMap { index in
            all[index].lines.filter { line in !all[..<index].contains { $0.dropped.contains(line.name) } }.map(\.line)
        }
    }

    /// 16 hexadecimal digits.
    static func digest(_ lines: [String]) -> String { Hex.encode(SHA256.hash(lines.joined(separator: "\n")).prefix(8)) }
}
