// The rules of endpoints.

import PikoBase
package import PikoConfig
package import PikoServerSettings

extension GuardList.Source: FieldWord {}
extension AffinityChoice: FieldWord {}

/// The guards, limits and preferences of one pattern.
package struct RuleSettings: RequestDocument {
    package var addresses: [String]?
    package var requiresToken: Bool?
    package var acceptsUsers: Bool?
    package var emails: [String]?
    package var domains: [String]?
    package var groups: [String]?
    package var publicPaths: [String]?
    package var bodyBytesMax: Int?
    package var requestRateMax: Int?
    package var timeout: String?
    package var provider: String?
    package var isWithoutTenant: Bool?
    package var affinity: AffinityChoice?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional(
            "allow_ip", &addresses, limits: .items(1_024), flag: "allow-ip BLOCK", "Admit only visitors from these addresses or networks.")
        fields.optional("require_token", &requiresToken, flag: "require-token BOOL", "Admit only visitors with a token for the endpoint.")
        fields.optional(
            "token_or_user", &acceptsUsers, flag: "token-or-user BOOL",
            "Admit only visitors with a token for the endpoint, and users who may reach it and log in with their email address.")
        fields.optional(
            "allow_email", &emails, limits: .items(1_024), flag: "allow-email EMAIL", "Admit only visitors who log in with these addresses."
        )
        fields.optional(
            "allow_domain", &domains, limits: .items(1_024), flag: "allow-domain DOMAIN",
            "Admit only visitors who log in with an address there.")
        fields.optional(
            "allow_group", &groups, limits: .items(1_024), flag: "allow-group GROUP",
            "Admit only visitors who log in as members of these groups. Repeat the flag for each group.")
        fields.optional(
            "public_paths", &publicPaths, flag: "public-path PATH", "Paths that need no login by this rule, such as /healthz or /static/*.")
        fields.optional(
            "max_body_bytes", &bodyBytesMax, limits: .range(1...Int.max), flag: "max-body-bytes NUMBER",
            "Refuse requests with a longer body. The lowest limit of all rules applies.")
        fields.optional(
            "max_request_rate", &requestRateMax, limits: .range(1...1_000_000), flag: "max-request-rate NUMBER",
            "How many requests an endpoint may get per second on each node. The lowest limit of all rules applies.")
        fields.optional(
            "timeout", &timeout, flag: "timeout DURATION", "How long to wait for a response, such as 10m, in place of proxy.timeout.")
        fields.optional("provider", &provider, flag: "provider ID", "Where visitors log in. By default, the endpoint's provider.")
        fields.optional(
            "without_tenant", &isWithoutTenant, flag: "without-tenant BOOL",
            "Leave the endpoints of tenants out. An existing rule keeps its choice unless you give this.")
        fields.optional(
            "affinity", &affinity, flag: "affinity MODE", "Keep each client at one agent: by cookie, by address, or off.")
        fields.require(
            requiresToken != true || acceptsUsers != true, field: "token_or_user", "can't be combined with require_token; give one of them")
        let hasList = [addresses, emails, domains, groups, publicPaths].contains { $0?.isEmpty == false }
        let hasValue = bodyBytesMax != nil || requestRateMax != nil || timeout != nil || affinity != nil
        fields.require(
            requiresToken == true || acceptsUsers == true || hasList || hasValue, field: "match",
            "has no guard; give one, such as allow_ip, require_token or allow_email, or a limit, timeout or affinity")
    }
}

/// A guard to add.
package struct RuleRequest: RequestDocument {
    package var match = ""
    package var settings = RuleSettings()

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("match", &match, "An endpoint's name, in which * stands for any text. Write TENANT/ENDPOINT for one tenant.")
        settings.map(&fields)
    }
}

/// A rule in force. It never shows the values of headers.
package struct RuleDocument: ChangeAnswer {
    package var match = ""
    package var source = GuardList.Source.rule
    package var allowed: [String] = []
    package var denied: [String] = []
    package var requiresToken = false
    package var acceptsUsers = false
    package var emails: [String] = []
    package var domains: [String] = []
    package var groups: [String] = []
    package var publicPaths: [String] = []
    package var forwardAuth: String?
    package var provider: String?
    package var isWithoutTenant: Bool?
    package var affinity: AffinityChoice?
    package var timeout: String?
    package var bodyBytesMax: Int?
    package var requestRateMax: Int?
    package var summary = ""
    package var result: String?
    package var receipt = Receipt()

    package init() {}

    /// `tenant`: set for a tenant's own rule.
    package init(_ rule: EndpointRule, from source: GuardList.Source, tenant: String? = nil) {
        match = tenant.map { "\($0)/\(rule.match)" } ?? rule.match
        self.source = source
        allowed = rule.access.allow
        denied = rule.access.deny
        requiresToken = rule.requiresToken && !rule.acceptsUsers
        acceptsUsers = rule.acceptsUsers
        emails = rule.login.people.emails
        domains = rule.login.people.domains
        groups = rule.login.groups
        publicPaths = rule.login.publicPaths
        forwardAuth = rule.hasForwardAuth ? rule.forwardAuth.endpointID : nil
        bodyBytesMax = rule.bodyBytesMax > 0 ? rule.bodyBytesMax : nil
        requestRateMax = rule.requestRateMax > 0 ? rule.requestRateMax : nil
        summarize(with: RulePreferences([rule]))
    }

    private mutating func summarize(with preferences: RulePreferences) {
        affinity = preferences.affinity
        timeout = preferences.timeout?.settingText
        summary = demands.isEmpty ? "no guard" : demands.joined(separator: " and ")
        if !values.isEmpty { summary += " (\(values.joined(separator: ", ")))" }
    }

    /// The keys that are no guards, as a file has them.
    package var values: [String] {
        let all: KeyValuePairs<String, String?> = [
            "timeout": timeout, "max_body_bytes": bodyBytesMax?.description, "max_request_rate": requestRateMax?.description,
            "affinity": affinity?.rawValue,
        ]
        return all.compactMap { key, value in value.map { "\(key): \($0)" } }
    }

    package init(_ rule: EndpointRule, in list: GuardList) {
        self.init(rule, from: list.source, tenant: list.tenant)
        summarize(with: list.preferences)
        if list.options.contains(.namesProvider) { provider = rule.login.provider }
        guard list.options.contains(.withoutTenant) else { return }
        isWithoutTenant = true
        summary += " (not for tenants' endpoints)"
    }

    /// The address lists of a port or a tenant. Nil if they admit everybody.
    package init?(_ lists: TenantConfig.AccessLists, match: String = "*", tenant: String? = nil) {
        if lists == .init() { return nil }
        var rule = EndpointRule()
        rule.match = match
        rule.access = lists
        self.init(rule, from: tenant == nil ? .settings : .tenant, tenant: tenant)
    }

    /// What a visitor needs, in words.
    package var demands: [String] {
        let people = emails + domains.map { "anyone at \($0)" } + groups.map { "a member of \($0)" }
        let exceptions = publicPaths.isEmpty ? "" : " (not for \(publicPaths.joined(separator: ", ")))"
        var demands: [String] = []
        if !allowed.isEmpty { demands.append("an address in \(allowed.joined(separator: " or "))") }
        if !denied.isEmpty { demands.append("an address outside \(denied.joined(separator: ", "))") }
        if requiresToken { demands.append(Self.token) }
        if acceptsUsers { demands.append(Self.tokenOrUser) }
        if !people.isEmpty { demands.append("a login as \(people.joined(separator: " or "))\(exceptions)") }
        if let forwardAuth { demands.append("the approval of \(forwardAuth)") }
        return demands
    }

    package static let token = "a token"
    package static let tokenOrUser = "a token or a user's login"

    package mutating func map(_ fields: inout Fields) {
        fields.map("match", &match)
        fields.map(
            "source", &source,
            """
            rule: added here. settings: the node's configuration. tenant: a tenant's settings. shared: applied settings that this node \
            does not use. concurrent: one of several writes at the same time. former: closes a tenant that would get a removed one's \
            routes or header values. lost: closes every endpoint, because this node has lost its rules.
            """)
        fields.map("allow_ip", &allowed)
        fields.map("deny_ip", &denied)
        fields.map("require_token", &requiresToken)
        fields.map("token_or_user", &acceptsUsers, "Like require_token, but a user's login counts as that user's token.")
        fields.map("allow_email", &emails)
        fields.map("allow_domain", &domains)
        fields.map("allow_group", &groups)
        fields.map("public_paths", &publicPaths, "The paths that need no login.")
        fields.map("forward_auth", &forwardAuth, "The endpoint that decides on each request.")
        fields.optional("provider", &provider, "Set if an added rule names its provider.")
        fields.optional("without_tenant", &isWithoutTenant, "Set if an added rule leaves the endpoints of tenants out.")
        fields.optional("affinity", &affinity, "Set if the rule overrides proxy.affinity.")
        fields.optional("timeout", &timeout, "Set if the rule overrides proxy.timeout.")
        fields.optional("max_body_bytes", &bodyBytesMax)
        fields.optional("max_request_rate", &requestRateMax)
        fields.map("summary", &summary, "What a visitor needs, in words.")
        fields.optional("result", &result, "After a change: what a visitor of one of the rule's endpoints needs, with all other guards.")
        receipt.map(&fields)
    }
}
