// One rule: who may visit the endpoints that it matches, and how their requests are changed (docs/rules.md).

public import PikoConfig
import PikoText

/// The rules for some endpoints.
public struct EndpointRule: SettingItem {
    /// Visitors must log in at a provider.
    public struct Login: Equatable, Sendable {
        public var provider = ""
        public var people = EmailList()
        public var groups: [String] = []
        public var publicPaths: [String] = []
    }

    /// Another endpoint decides about each request.
    public struct ForwardAuth: Equatable, Sendable {
        public var endpointID = ""
        public var path = ""
        public var copiedHeaders: [String] = []
    }

    /// Visitors must bring an access token of an issuer.
    public struct JWT: Equatable, Sendable {
        /// An ID in `proxy.issuers`.
        public var issuer = ""
        public var audience = ""
        /// Patterns in which "*" stands for any text.
        public var subjects: [String] = []
    }

    /// Changes to the headers of a message.
    public struct Headers: Equatable, Sendable {
        /// Each is "Name: value".
        public var set: [String] = []
        public var remove: [String] = []

        public var isEmpty: Bool { self.set.isEmpty && remove.isEmpty }

        /// The names of `set`.
        public var setNames: [String] { self.set.map { String(decoding: $0.utf8.prefix { $0 != UInt8(ascii: ":") }, as: UTF8.self) } }
    }

    /// An endpoint's name, in which "*" stands for any text.
    public var match = ""
    /// Patterns of the endpoints that it leaves out.
    public var except: [String] = []
    /// The paths on which its guards don't apply.
    public var exceptPaths: [String] = []
    /// Whether it is an entry of `rules`. Only its text has this mark; no file writes it.
    public var addsUp = false
    public var login = Login()
    public var jwt = JWT()
    public var forwardAuth = ForwardAuth()
    public var access = TenantConfig.AccessLists()
    /// "required", "or_user", "waived", or empty.
    var token = ""
    /// Zero stands for "not set" in these three.
    public var bodyBytesMax = 0
    public var requestRateMax = 0
    public var timeout = Duration.zero
    /// A value of `proxy.affinity`, or empty.
    private var affinityText = ""
    public var requestHeaders = Headers()
    public var responseHeaders = Headers()
    /// The request header that names the holder of the checked token.
    public var subjectHeader = ""
    /// "N/m", or empty.
    public private(set) var visitorRateText = ""
    public var corsOrigins: [String] = []

    public var hasLogin: Bool { login != Login() }
    public var hasForwardAuth: Bool { forwardAuth != ForwardAuth() }
    public var hasJWT: Bool { jwt != JWT() }
    /// Whether it has a guard that can take the place of a token.
    public var identifiesVisitors: Bool { hasLogin || hasJWT || hasForwardAuth }
    public var requiresToken: Bool { token == Self.required || acceptsUsers }
    /// Whether its guard replaces the port's or the tenant's token. In `endpoints`, every login and forward auth does.
    public var waivesToken: Bool { addsUp ? token == Self.waived : identifiesVisitors && !requiresToken }
    /// Requests a minute for each visitor; zero if it is not set.
    public var visitorRateMax: Int { Self.visitorRate(visitorRateText) ?? 0 }
    /// Whether a user's login counts as that token.
    public var acceptsUsers: Bool { token == Self.orUser }
    public var hasLimit: Bool { bodyBytesMax > 0 || requestRateMax > 0 || visitorRateMax > 0 }
    /// Whether it can refuse a request, or has another key that all nodes must agree on.
    public var restricts: Bool { isGuard || hasLimit || !subjectHeader.isEmpty || !corsOrigins.isEmpty }
    public var affinity: AffinityChoice? { AffinityChoice(rawValue: affinityText) }
    /// Whether it decides who may visit.
    public var isGuard: Bool { guardLevel != .none }

    /// How far an entry limits its visitors. An entry is no exception to a later one of a higher level.
    enum GuardLevel: Comparable { case none, bansSome, admitsSome }

    var guardLevel: GuardLevel {
        if identifiesVisitors || requiresToken || !access.allow.isEmpty { return .admitsSome }
        return access.deny.isEmpty ? .none : .bansSome
    }

    /// Whether it sets headers, whose values may be secrets.
    public var givesValues: Bool { !requestHeaders.set.isEmpty || !responseHeaders.set.isEmpty }

    /// Whether it has a key that tells a service about its callers, or lets pages call it.
    var servesCallers: Bool { hasJWT || !subjectHeader.isEmpty || !corsOrigins.isEmpty }

    /// The rule without its limits and header changes.
    public var onlyGuard: EndpointRule {
        var rule = EndpointRule()
        (rule.match, rule.login, rule.forwardAuth, rule.access, rule.token) = (match, login, forwardAuth, access, token)
        rule.jwt = jwt
        rule.except = except
        rule.exceptPaths = exceptPaths
        rule.addsUp = addsUp
        return rule
    }

    /// The rule as it applies on one of its `exceptPaths`. Its login stays, with every path public, so that it still names its visitors.
    public var withoutGuards: EndpointRule {
        var rule = self
        if hasLogin { rule.login.publicPaths = ["/*"] }
        if requiresToken { rule.token = "" }
        rule.jwt = JWT()
        rule.forwardAuth = ForwardAuth()
        rule.access = .init()
        return rule
    }

    /// Whether `exceptPaths` has every path of the pattern.
    func excepts(pathPattern pattern: String) -> Bool { Self.paths(exceptPaths, cover: pattern) }

    static func paths(_ patterns: [String], cover pattern: String) -> Bool {
        patterns.contains { $0 == pattern || Wildcard.prefix(of: $0).map(pattern.hasPrefix) == true }
    }

    /// The first of its keys that an entry of `endpoints` can't have.
    public var keyOnlyOfRules: String? {
        let keys: KeyValuePairs = [
            "except": !except.isEmpty, "except_paths": !exceptPaths.isEmpty, "jwt": hasJWT, "token: waived": token == Self.waived,
            "subject_header": !subjectHeader.isEmpty, "max_visitor_rate": !visitorRateText.isEmpty, "cors_origins": !corsOrigins.isEmpty,
        ]
        return keys.first(where: \.value)?.key
    }

    /// The rule with only the keys that `restricts` counts.
    var onlyRestrictions: EndpointRule {
        var rule = onlyGuard
        rule.bodyBytesMax = bodyBytesMax
        rule.requestRateMax = requestRateMax
        rule.visitorRateText = visitorRateText
        rule.subjectHeader = subjectHeader
        rule.corsOrigins = corsOrigins
        return rule
    }

    /// What the rule does to a request, wherever it applies and whichever endpoint serves that.
    var effect: EndpointRule {
        var rule = self
        (rule.match, rule.except, rule.addsUp) = ("", [], false)
        (rule.timeout, rule.affinityText) = (.zero, "")
        return rule
    }

    /// Whether a header's value was copied from the output of `check`.
    var hasMaskedHeader: Bool { (requestHeaders.set + responseHeaders.set).contains { $0.hasSuffix(": \(YAML.hiddenSecret)") } }

    /// Admits nobody to any endpoint.
    public static var closed: EndpointRule {
        var rule = EndpointRule()
        (rule.match, rule.access.allow, rule.access.deny) = ("*", ["0.0.0.0/32"], ["0.0.0.0/0"])
        return rule
    }

    public static let placeholder = "RULE"
    /// The values of `token`.
    public static let required = "required"
    public static let orUser = "or_user"
    public static let waived = "waived"
    /// The most entries of one list, and the most exceptions, subjects or origins of one rule.
    static let countMax = 256
    private static let exceptPathsMax = 64
    /// A release without `rules` can't read this pair, so it never takes such a list for `endpoints`.
    package static let mark = "adds_up=true"

    public init() {}

    /// Reads KEY=VALUE&KEY=VALUE.
    public init(settingText text: String) throws(SettingError) {
        let pairs = ItemKeys<Self>.pairs(in: text)
        addsUp = pairs.contains(Self.mark)
        try Self.keys.assign(pairs.filter { $0 != Self.mark }, to: &self)
        if let problem { throw SettingError("is not a valid rule: \(problem)") }
    }

    /// Sets a key, or adds to its list.
    public mutating func assign(_ text: String, to key: String) throws(SettingError) {
        // An empty item would leave the list open.
        guard !text.allSatisfy({ $0.isWhitespace || $0 == "," }) else { throw SettingError("is empty") }
        try Self.schema.settings.first { $0.path == key }?.assign(&self, text)
    }

    public var settingText: String { (Self.keys.pairs(of: self) + (addsUp ? [Self.mark] : [])).joined(separator: "&") }

    private static let keys = ItemKeys(
        schema.settings, defaults: EndpointRule(), refusal: "is not a rule; write a map with match and other keys, as in docs/rules.md")

    package var problem: String? {
        if match.isEmpty { return "match is missing" }
        if Self.keys.chosen(in: self).count == (except.isEmpty ? 1 : 2) {
            return "\"\(match)\" has no rule; add a guard, a limit or another key"
        }
        if let problem = problemOfExceptions ?? problemOfTokens { return problem }
        if hasLogin, login.provider.isEmpty { return "login.provider is missing" }
        if hasLogin, login.people.isEmpty, login.groups.isEmpty { return "login names nobody; add emails, email_domains or groups" }
        if hasForwardAuth, forwardAuth.endpointID.isEmpty { return "forward_auth.endpoint_id is missing" }
        if hasForwardAuth, forwardAuth.path.isEmpty { return "forward_auth.path is missing" }
        return max(access.allow.count, access.deny.count) > 1_024 ? "access has more than 1,024 blocks in a list" : nil
    }

    private var problemOfExceptions: String? {
        if !exceptPaths.isEmpty, !isGuard { return "except_paths lifts only this rule's own guards, and it has none" }
        if exceptPaths.count > Self.exceptPathsMax { return "except_paths has more than \(Self.exceptPathsMax) paths; merge some with /*" }
        let lists: KeyValuePairs = ["except": except, "jwt.subjects": jwt.subjects, "cors_origins": corsOrigins]
        return lists.first { $0.value.count > Self.countMax }.map { "\($0.key) has more than \(Self.countMax) items; merge some with *" }
    }

    private var problemOfTokens: String? {
        if token == Self.waived, !identifiesVisitors { return "token: waived needs login, jwt or forward_auth in the same rule" }
        let supplied = requestHeaders.setNames + forwardAuth.copiedHeaders
        if supplied.contains(where: { $0.lowercased() == subjectHeader.lowercased() }) {
            return "subject_header names a header that the rule also sets or copies; choose another name"
        }
        guard hasJWT else { return nil }
        if jwt.issuer.isEmpty { return "jwt.issuer is missing" }
        if jwt.audience.isEmpty { return "jwt.audience is missing" }
        return jwt.subjects.isEmpty ? "jwt.subjects is missing; write [\"*\"] if every holder of such a token may call" : nil
    }

    private static func visitorRate(_ text: String) -> Int? {
        guard text.hasSuffix("/m"), let count = Int(text.dropLast(2)), "\(count)/m" == text else { return nil }
        return (1...1_000_000).contains(count) ? count : nil
    }

    private static let tokenWords = [required, orUser, waived]

    /// The keys for an API's callers.
    private static let callerSettings: [Setting<EndpointRule>] = [
        Setting("jwt.issuer", \.jwt.issuer, check: TokenIssuer.checkID, ""),
        Setting("jwt.audience", \.jwt.audience, check: VisitorRule.line, ""),
        Setting("jwt.subjects", list: \.jwt.subjects, placeholder: "PATTERN", check: VisitorRule.line, ""),
        Setting("subject_header", \.subjectHeader, placeholder: "NAME", check: VisitorRule.headerName, ""),
        Setting(
            "max_visitor_rate", \.visitorRateText, placeholder: "RATE",
            check: { visitorRate($0) == nil ? "is not 1 to 1000000 requests a minute (for example 600/m)" : nil }, ""),
        Setting(
            "cors_origins", list: \.corsOrigins, placeholder: "ORIGIN",
            check: { OriginPattern($0) == nil ? "is not an origin; write https://app.example.com, without a path; * is one label" : nil },
            ""),
    ]

    package static let schema = Schema<EndpointRule>(
        [
            Setting("match", \.match, isRequired: true, check: VisitorRule.pattern, ""),
            Setting("except", list: \.except, placeholder: "PATTERN", check: VisitorRule.pattern, ""),
            Setting("except_paths", list: \.exceptPaths, placeholder: "PATH", check: VisitorRule.publicPath, ""),
            Setting("login.provider", \.login.provider, check: VisitorRule.providerID, ""),
            Setting("login.emails", list: \.login.people.emails, placeholder: "EMAIL", check: VisitorRule.email, ""),
            Setting("login.email_domains", list: \.login.people.domains, placeholder: "DOMAIN", check: TenantRule.domain, ""),
            Setting("login.groups", list: \.login.groups, placeholder: "GROUP", check: VisitorRule.line, ""),
            Setting("login.public_paths", list: \.login.publicPaths, placeholder: "PATH", check: VisitorRule.publicPath, ""),
            Setting("forward_auth.endpoint_id", \.forwardAuth.endpointID, check: VisitorRule.endpoint, ""),
            Setting("forward_auth.path", \.forwardAuth.path, check: VisitorRule.target, ""),
            Setting("forward_auth.copy_headers", list: \.forwardAuth.copiedHeaders, placeholder: "NAME", check: VisitorRule.headerName, ""),
            Setting("token", \.token, check: { tokenWords.contains($0) ? nil : "is not \"required\", \"or_user\" or \"waived\"" }, ""),
            Setting("max_body_bytes", \.bodyBytesMax, check: Rule.within(1...Int.max), ""),
            Setting("max_request_rate", \.requestRateMax, check: Rule.within(1...1_000_000), ""),
            Setting("timeout", \.timeout, check: Rule.positive, ""),
            Setting("affinity", \.affinityText, check: { AffinityChoice(rawValue: $0) == nil ? "is not off, address or cookie" : nil }, ""),
        ]
            + callerSettings
            + Setting.group("access", \.access, TenantConfig.AccessLists.settings("clients"))
            + Setting.group("request_headers", \.requestHeaders, headerSettings)
            + Setting.group("response_headers", \.responseHeaders, headerSettings))

    private static let headerSettings: [Setting<Headers>] = [
        Setting("set", list: \.set, placeholder: "HEADER", check: VisitorRule.header, isSecret: true, ""),
        Setting("remove", list: \.remove, placeholder: "NAME", check: VisitorRule.headerName, ""),
    ]

    // MARK: In files

    /// Refuses empty values, which would switch a rule off silently. Turns the maps under `set` into lists of lines.
    package static func prepared(_ node: YAMLNode) throws(YAMLError) -> YAMLNode {
        guard case .map(var entries) = node.content else { return node }
        for index in entries.indices {
            let entry = entries[index]
            if entry.value.isNothing { throw YAMLError("\(entry.key) is empty; give it a value, or remove the key", at: entry.position) }
            if entry.value.variable == .cut { throw YAMLError("\(entry.key): write the variable in double quotes", at: entry.position) }
            entries[index].value = try prepared(entry.value)
            guard entry.key == "set", case .map(let headers) = entry.value.content else { continue }
            var lines: [YAMLNode] = []
            for header in headers {
                guard case .scalar(let text, _) = header.value.content else {
                    throw YAMLError("\(header.key) must have one value", at: header.position)
                }
                lines.append(YAMLNode(.scalar(text: "\(header.key): \(text)", isQuoted: true), at: header.position))
            }
            entries[index].value.content = .list(lines)
        }
        return YAMLNode(.map(entries), at: node.position)
    }

    package var node: YAMLNode {
        Self.keys.node(of: self) { setting, lines in
            setting.isSecret ? YAMLNode(list: lines.map { YAMLNode(scalar: "\($0.prefix { $0 != ":" }): \(YAML.hiddenSecret)") }) : nil
        }
    }
}
