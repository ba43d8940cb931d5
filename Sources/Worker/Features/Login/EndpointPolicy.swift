// The rules that apply to one endpoint: the operator's and its tenant's. A request must pass all of them.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoCrypto
import PikoServerSettings
import PikoText
import PikoWire

/// One rule, in the form that requests need.
final class PreparedRule: ListedRule {
    /// Changes to the fields of a message.
    struct Headers {
        /// As `FieldEdits.name` returns them. Fields that are set are dropped first.
        let dropped: [[UInt8]]
        private(set) var lines: [(name: [UInt8], line: [UInt8])]

        /// `subject`: the name of `subject_header`, or empty.
        init(_ config: EndpointRule.Headers, subject: String = "") {
            lines = config.set.map { (FieldEdits.name($0.prefix { $0 != ":" }), Array("\($0)\r\n".utf8)) }
            dropped = config.remove.map(FieldEdits.name) + lines.map(\.name) + (subject.isEmpty ? [] : [FieldEdits.name(subject)])
        }

        /// It still drops those fields.
        func withoutValues(where isLeftOut: ([UInt8]) -> Bool) -> Headers {
            var headers = self
            headers.lines.removeAll { isLeftOut($0.name) }
            return headers
        }
    }

    let config: EndpointRule
    let isOperators: Bool
    let hasLogin: Bool
    let hasForwardAuth: Bool
    let hasJWT: Bool
    private let audience: [UInt8]
    private let subjects: [Glob]
    /// Cached by `VisitorRules`.
    var issuer: (version: Int, found: Issuer?)?
    /// Set if it stands for a rule whose `except_paths` has lifted its guards.
    private(set) var isExcepted = false
    let access: AddressAccess
    let request: Headers
    let response: Headers
    /// What forward auth supplies, so that no client may.
    let copied: [[UInt8]]
    let pattern: EndpointPattern
    let exceptions: [EndpointPattern]
    let isHidden: Bool
    let isForOwner: Bool
    private let aim: EndpointPattern.Aim
    let source: GuardList.Source

    init(
        _ config: EndpointRule, isOperators: Bool, isHidden: Bool = false, aim: EndpointPattern.Aim = .owner,
        source: GuardList.Source? = nil
    ) {
        self.source = source ?? (isOperators ? .settings : .tenant)
        self.config = config
        self.isHidden = isHidden
        self.aim = aim
        isForOwner = aim == .owner
        self.isOperators = isOperators
        (hasLogin, hasForwardAuth) = (config.hasLogin, config.hasForwardAuth)
        access = AddressAccess(allow: AddressBlocks(checked: config.access.allow), deny: AddressBlocks(checked: config.access.deny))
        hasJWT = config.hasJWT
        audience = Array(config.jwt.audience.utf8)
        subjects = config.jwt.subjects.map { Glob($0.utf8) }
        request = Headers(config.requestHeaders, subject: config.subjectHeader)
        // The response headers of a pattern such as "*" are meant for everybody's visitors.
        let isForEverybody = aim == .noTenant && config.match.hasPrefix("*")
        var responseHeaders = config.responseHeaders
        if aim != .owner, !isForEverybody { responseHeaders.set = [] }
        response = Headers(responseHeaders)
        copied = config.forwardAuth.copiedHeaders.map(FieldEdits.name)
        pattern = EndpointPattern(config.match)
        exceptions = config.except.map { EndpointPattern($0) }
    }

    /// The rule as it applies on one of its `except_paths`.
    fileprivate var withoutGuards: PreparedRule {
        let rule = PreparedRule(config.withoutGuards, isOperators: isOperators, isHidden: isHidden, aim: aim, source: source)
        rule.isExcepted = true
        return rule
    }

    /// Whether the path needs no login.
    func isPublic(path: [UInt8]) -> Bool { Self.isListed(path, in: config.login.publicPaths) }

    fileprivate func excepts(path: [UInt8]) -> Bool { Self.isListed(path, in: config.exceptPaths) }

    /// A path that a service could read as lying elsewhere never qualifies.
    private static func isListed(_ path: [UInt8], in patterns: [String]) -> Bool {
        patterns.contains { pattern in
            let folder = Wildcard.prefix(of: pattern)
            return (folder != nil || path.count == pattern.utf8.count) && RequestPath.isWithin(path, folder: (folder ?? pattern).utf8)
        }
    }

    func admits(_ visitor: Visitor) -> Bool {
        config.login.people.admits(email: visitor.email, domain: visitor.domain) || group(among: visitor.groups) != nil
    }

    func isAudience(of token: CheckedToken) -> Bool { token.claims.audiences.contains(audience) }

    /// For a token of its issuer.
    func admits(_ token: CheckedToken) -> Bool {
        if token.admittingRule === self { return true }
        guard isAudience(of: token), subjects.contains(where: { $0.matches(token.claims.subject[...]) }) else { return false }
        token.admittingRule = self
        return true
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
    /// Whether a login, `jwt` or forward auth takes the place of the port's token.
    let waivesToken: Bool
    let requiresToken: Bool
    /// Whether a user's login may count as that token (`UserLoginCheck`).
    let hasOrUserRule: Bool
    let hasExceptPaths: Bool
    let hasJWT: Bool
    let crossOrigin: CrossOriginPolicy?
    /// Whether some requests may get in without a token that the others need.
    let mayExcuseToken: Bool
    /// "NAME: " for each `subject_header`.
    let subjectLineStarts: [[UInt8]]
    /// Whether those name the subject of `jwt`, and never that of a Piko token.
    let namesAccessToken: Bool
    let requestRateMax: Int?
    let visitorRateMax: Int?
    /// Cached by `Caller`.
    var rateSecret: UInt64?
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
    /// For each rule, the fields of its `copy_headers` that a rule of a higher rank supplies.
    let overruledCopies: [[[UInt8]]]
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
    private let endpoint: String
    private let preferences: RulePreferences
    /// The results of `onPath`, by the indexes of the rules that they lift.
    private var lifted: [[Int]: EndpointPolicy] = [:]

    private static let liftedMax = 16

    /// `whole`: set if `except_paths` has lifted some of that policy's guards.
    init(
        _ rules: [PreparedRule], endpoint: String, version: Int, preferences: RulePreferences = RulePreferences(),
        partOf whole: EndpointPolicy? = nil
    ) {
        let configs = rules.map(\.config)
        let ranked = RuleSet<PreparedRule>.ranked(rules)
        self.endpoint = endpoint
        self.preferences = preferences
        affinity = preferences.affinity
        timeout = preferences.timeout
        self.rules = rules
        self.version = version
        digest = whole?.digest ?? (rules.isEmpty ? "-" : Self.digest(configs.map(\.settingText)))
        provider = configs.first(where: \.hasLogin)?.login.provider
        groupsDigest = Self.digest(configs.flatMap(\.login.groups))
        demands = RuleDemands(rules)
        requiresToken = demands.requiresToken
        hasOrUserRule = demands.hasOrUserRule
        hasExceptPaths = configs.contains { !$0.exceptPaths.isEmpty }
        hasJWT = rules.contains(where: \.hasJWT)
        let crossOrigin = CrossOriginPolicy(rules)
        self.crossOrigin = crossOrigin
        mayExcuseToken = hasOrUserRule || hasExceptPaths || crossOrigin != nil
        subjectLineStarts = whole?.subjectLineStarts ?? Self.subjectHeaders(of: ranked).map { Array("\($0): ".utf8) }
        namesAccessToken = whole?.hasJWT ?? hasJWT
        requestRateMax = configs.map(\.requestRateMax).filter { $0 > 0 }.min()
        visitorRateMax = configs.map(\.visitorRateMax).filter { $0 > 0 }.min()
        restrictsAddresses = rules.contains { !$0.access.isOpen }
        hasAllowList = rules.contains { $0.access.allow.isRestrictive }
        waivesToken = demands.waivesToken
        needsHTTP = demands.needsHTTP
        pinsClient = configs.contains { $0.hasForwardAuth || $0.requestRateMax > 0 || $0.visitorRateMax > 0 }
        bodyBytesMax = configs.map(\.bodyBytesMax).filter { $0 > 0 }.min()
        ruledTrace = TraceFields(among: rules.flatMap(\.request.dropped))
        // A tracestate means nothing without its traceparent.
        let orphans = ruledTrace.contains(.parent) ? [FieldEdits.name("tracestate")] : []
        // Another owner's service could use the token at the API that it was made for.
        let tokens = rules.contains { $0.hasJWT && !$0.isForOwner } ? [FieldEdits.name("authorization")] : []
        droppedNames = whole?.droppedNames ?? rules.flatMap { $0.request.dropped + $0.copied } + orphans + tokens
        addedLines = whole?.addedLines ?? Self.requestLines(of: ranked)
        overruledCopies = whole?.overruledCopies ?? rules.map { rule in rule.copied.filter { Self.isOverruled($0, of: rule, in: ranked) } }
        hiddenNames = configs.flatMap(\.requestHeaders.setNames)
        droppedResponseNames = rules.flatMap(\.response.dropped)
        decidesCaching = droppedResponseNames.contains(FieldEdits.name("cache-control"))
        let responseLines = Self.lines(ranked.map(\.response)).filter {
            crossOrigin == nil || !ASCII.lowercased($0).starts(with: CrossOriginPolicy.fieldPrefix)
        }
        let cookies = rules.filter { !$0.isOperators }.flatMap(\.response.lines).filter { $0.name == Self.setCookie }.map(\.line)
        addedResponseLines = responseLines.filter { !cookies.contains($0) }.flatMap(\.self)
        tenantCookieLines = responseLines.filter { cookies.contains($0) }
        changesResponses = configs.contains { $0.hasForwardAuth || !$0.responseHeaders.isEmpty }
        cookieName = Array(LoginCookie.sessionName(endpoint).utf8)
    }

    private static let setCookie = FieldEdits.name("set-cookie")

    /// The policy for a request with that path, without the guards that `except_paths` lifts there.
    func onPath(_ path: [UInt8]) -> EndpointPolicy {
        let indexes = rules.indices.filter { rules[$0].excepts(path: path) }
        if indexes.isEmpty { return self }
        if let known = lifted[indexes] { return known }
        let left = rules.indices.map { indexes.contains($0) ? rules[$0].withoutGuards : rules[$0] }
        let policy = EndpointPolicy(left, endpoint: endpoint, version: version, preferences: preferences, partOf: self)
        if lifted.count == Self.liftedMax { lifted = [:] }
        lifted[indexes] = policy
        return policy
    }

    /// Whether a running request may go on that was admitted under other rules.
    func stillAdmits(_ visit: Visit?, from address: IPAddress?, isStream: Bool, _ all: VisitorRules) -> Bool {
        let passed = visit?.policy.rules.map(\.config) ?? []
        let skipped = visit?.skippedLogins ?? []
        let logins = (visit?.policy.rules ?? []).filter { rule in rule.hasLogin && !skipped.contains { $0 === rule } }.map(\.config.login)
        return rules.allSatisfy { rule in
            guard rule.access.admits(address) else { return false }
            if isStream { return !rule.config.identifiesVisitors && rule.config.subjectHeader.isEmpty }
            if rule.hasForwardAuth, !passed.contains(where: { $0.forwardAuth == rule.config.forwardAuth }) { return false }
            if rule.hasJWT {
                if let token = visit?.accessToken, all.issuer(of: rule)?.name == token.claims.issuer, rule.admits(token) { return true }
                if !rule.hasLogin { return false }
            }
            guard rule.hasLogin, !rule.isExcepted, !logins.contains(rule.config.login) else { return true }
            if let visitor = visit?.visitor { return visit?.policy.provider ?? provider == provider && rule.admits(visitor) }
            // An anonymous visitor has come by a public path.
            return logins.contains { Set($0.publicPaths).isSubset(of: rule.config.login.publicPaths) }
        }
    }

    /// As with `lines`, a rule of a higher rank that sets or removes the field decides. Forward auth's fields are its own.
    private static func subjectHeaders(of ranked: [PreparedRule]) -> [String] {
        let deciding = ranked.indices.filter { index in
            let rule = ranked[index]
            guard rule.isForOwner, !rule.config.subjectHeader.isEmpty else { return false }
            let name = FieldEdits.name(rule.config.subjectHeader)
            return !ranked[..<index].contains { $0.request.dropped.contains(name) || $0.copied.contains(name) }
        }
        return deciding.map { ranked[$0].config.subjectHeader }
    }

    /// Whether a rule of a higher rank gives the request's field a value. Between entries of `endpoints`, forward auth adds to that.
    private static func isOverruled(_ name: [UInt8], of rule: PreparedRule, in ranked: [PreparedRule]) -> Bool {
        ranked.prefix { $0 !== rule }.contains { higher in
            guard higher.isForOwner else { return false }
            if FieldEdits.name(higher.config.subjectHeader) == name { return true }
            guard higher.config.addsUp || rule.config.addsUp else { return false }
            return higher.copied.contains(name) || higher.request.lines.contains { $0.name == name }
        }
    }

    private static func requestLines(of ranked: [PreparedRule]) -> [UInt8] {
        let headers = ranked.map { rule in rule.request.withoutValues { !rule.isForOwner || isOverruled($0, of: rule, in: ranked) } }
        return lines(headers).flatMap(\.self)
    }

    /// The first rule that names a field decides about it.
    private static func lines(_ all: [PreparedRule.Headers]) -> [[UInt8]] {
        all.indices.flatMap { index in
            all[index].lines.filter { line in !all[..<index].contains { $0.dropped.contains(line.name) } }.map(\.line)
        }
    }

    /// 16 hexadecimal digits.
    static func digest(_ lines: [String]) -> String { Hex.encode(SHA256.hash(lines.joined(separator: "\n")).prefix(8)) }
}
