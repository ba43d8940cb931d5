// One entry of `endpoints`: who may visit the endpoints that it matches, and how their requests are changed (docs/visitors.md).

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
    public var login = Login()
    public var forwardAuth = ForwardAuth()
    public var access = TenantConfig.AccessLists()
    /// "required", "or_user", or empty.
    var token = ""
    /// Zero stands for "not set" in these three.
    public var bodyBytesMax = 0
    public var requestRateMax = 0
    public var timeout = Duration.zero
    /// A value of `proxy.affinity`, or empty.
    private var affinityText = ""
    public var requestHeaders = Headers()
    public var responseHeaders = Headers()

    public var hasLogin: Bool { login != Login() }
    public var hasForwardAuth: Bool { forwardAuth != ForwardAuth() }
    public var requiresToken: Bool { !token.isEmpty }
    /// Whether a user's login counts as that token.
    public var acceptsUsers: Bool { token == Self.orUser }
    public var hasLimit: Bool { bodyBytesMax > 0 || requestRateMax > 0 }
    /// Whether it can refuse a request.
    public var restricts: Bool { isGuard || hasLimit }
    public var affinity: AffinityChoice? { AffinityChoice(rawValue: affinityText) }
    /// Whether it decides who may visit.
    public var isGuard: Bool { guardLevel != .none }

    /// How far an entry limits its visitors. An entry is no exception to a later one of a higher level.
    enum GuardLevel: Comparable { case none, bansSome, admitsSome }

    var guardLevel: GuardLevel {
        if hasLogin || hasForwardAuth || requiresToken || !access.allow.isEmpty { return .admitsSome }
        return access.deny.isEmpty ? .none : .bansSome
    }

    /// Whether it sets headers, whose values may be secrets.
    public var givesValues: Bool { !requestHeaders.set.isEmpty || !responseHeaders.set.isEmpty }

    /// The rule without its limits and header changes.
    public var onlyGuard: EndpointRule {
        var rule = EndpointRule()
        (rule.match, rule.login, rule.forwardAuth, rule.access, rule.token) = (match, login, forwardAuth, access, token)
        return rule
    }

    /// The rule with only the keys that can refuse a request.
    var onlyRestrictions: EndpointRule {
        var rule = onlyGuard
        rule.bodyBytesMax = bodyBytesMax
        rule.requestRateMax = requestRateMax
        return rule
    }

    /// What the rule does to a request, wherever it applies and whichever endpoint serves that.
    var effect: EndpointRule {
        var rule = self
        (rule.match, rule.timeout, rule.affinityText) = ("", .zero, "")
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
    /// The most entries of one list.
    static let countMax = 256

    public init() {}

    /// Reads KEY=VALUE&KEY=VALUE. A list repeats its key, and values are percent-encoded.
    public init(settingText text: String) throws(SettingError) {
        for pair in text.utf8.split(separator: UInt8(ascii: "&")) {
            let parts = pair.split(separator: UInt8(ascii: "="), maxSplits: 1).map { String(decoding: $0, as: UTF8.self) }
            guard parts.count == 2, let setting = Self.schema.settings.first(where: { $0.path == parts[0] }),
                let value = PercentText.decode(parts[1])
            else { throw SettingError("is not a rule; write a map with match and other keys, as in docs/visitors.md") }
            do throws(SettingError) {
                try setting.assign(&self, value)
            } catch {
                throw SettingError("has a \(setting.path) that \(error.message)")
            }
        }
        if let problem { throw SettingError("is not a valid rule: \(problem)") }
    }

    /// Sets a key, or adds to its list.
    public mutating func assign(_ text: String, to key: String) throws(SettingError) {
        // An empty item would leave the list open.
        guard !text.allSatisfy({ $0.isWhitespace || $0 == "," }) else { throw SettingError("is empty") }
        try Self.schema.settings.first { $0.path == key }?.assign(&self, text)
    }

    public var settingText: String {
        chosenSettings.flatMap { setting in setting.texts(self).map { "\(setting.path)=\(PercentText.encode($0, keeping: "/*@:"))" } }
            .joined(separator: "&")
    }

    /// The other keys may hold a header's value, even with a mistake in their names.
    @Sendable private static func shown(_ text: String) -> String {
        text.split(separator: "&").first { $0.hasPrefix("match=") }.map { "the rule with \($0.prefix(255))" } ?? "the value"
    }

    private var chosenSettings: [Setting<EndpointRule>] { Self.schema.settings.filter { $0.texts(self) != $0.texts(EndpointRule()) } }

    package var problem: String? {
        if match.isEmpty { return "match is missing" }
        if chosenSettings.count == 1 { return "\"\(match)\" has no rule; add one, or write access: {allow: [0.0.0.0/0, \"::/0\"]}" }
        if hasLogin, login.provider.isEmpty { return "login.provider is missing" }
        if hasLogin, login.people.isEmpty, login.groups.isEmpty { return "login names nobody; add emails, email_domains or groups" }
        if hasForwardAuth, forwardAuth.endpointID.isEmpty { return "forward_auth.endpoint_id is missing" }
        if hasForwardAuth, forwardAuth.path.isEmpty { return "forward_auth.path is missing" }
        return max(access.allow.count, access.deny.count) > 1_024 ? "access has more than 1,024 blocks in a list" : nil
    }

    package static let schema = Schema<EndpointRule>(
        [
            Setting("match", \.match, isRequired: true, check: VisitorRule.pattern, ""),
            Setting("login.provider", \.login.provider, check: VisitorRule.providerID, ""),
            Setting("login.emails", list: \.login.people.emails, placeholder: "EMAIL", check: VisitorRule.email, ""),
            Setting("login.email_domains", list: \.login.people.domains, placeholder: "DOMAIN", check: TenantRule.domain, ""),
            Setting("login.groups", list: \.login.groups, placeholder: "GROUP", check: VisitorRule.line, ""),
            Setting("login.public_paths", list: \.login.publicPaths, placeholder: "PATH", check: VisitorRule.publicPath, ""),
            Setting("forward_auth.endpoint_id", \.forwardAuth.endpointID, check: VisitorRule.endpoint, ""),
            Setting("forward_auth.path", \.forwardAuth.path, check: VisitorRule.target, ""),
            Setting("forward_auth.copy_headers", list: \.forwardAuth.copiedHeaders, placeholder: "NAME", check: VisitorRule.headerName, ""),
            Setting("token", \.token, check: { [required, orUser].contains($0) ? nil : "is not \"required\" or \"or_user\"" }, ""),
            Setting("max_body_bytes", \.bodyBytesMax, check: Rule.within(1...Int.max), ""),
            Setting("max_request_rate", \.requestRateMax, check: Rule.within(1...1_000_000), ""),
            Setting("timeout", \.timeout, check: Rule.positive, ""),
            Setting("affinity", \.affinityText, check: { AffinityChoice(rawValue: $0) == nil ? "is not off, address or cookie" : nil }, ""),
        ]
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
        let start = TextPosition(line: 1, column: 1)
        var entries: [YAMLEntry] = []
        for setting in chosenSettings {
            let isQuoted = setting.form != .scalar(mayBeQuoted: false)
            let texts = setting.texts(self).map { setting.isSecret ? "\($0.prefix { $0 != ":" }): \(YAML.hiddenSecret)" : $0 }
            let values = texts.map { YAMLNode(.scalar(text: $0, isQuoted: isQuoted), at: start) }
            let keys = setting.path.split(separator: ".").map(String.init)
            let leaf = YAMLEntry(
                key: keys[keys.count - 1], at: start, value: setting.form == .list ? YAMLNode(.list(values), at: start) : values[0])
            if keys.count == 1 {
                entries.append(leaf)
            } else if entries.last?.key == keys[0], case .map(let others)? = entries.last?.value.content {
                entries[entries.count - 1].value.content = .map(others + [leaf])
            } else {
                entries.append(YAMLEntry(key: keys[0], at: start, value: YAMLNode(.map([leaf]), at: start)))
            }
        }
        return YAMLNode(.map(entries), at: start)
    }

    /// The key `endpoints` of the server or of a tenant.
    static func setting<Root>(_ property: Property<Root, [EndpointRule]>, _ help: String) -> Setting<Root> {
        var setting = Setting<Root>("endpoints", items: property, help)
        (setting.refusesNull, setting.showsValue) = (true, shown)
        return setting.restriction
    }
}

extension [EndpointRule] {
    /// Whether an entry has the key `affinity`.
    public var setAffinity: Bool { contains { $0.affinity != nil } }
}
