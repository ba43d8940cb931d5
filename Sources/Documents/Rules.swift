// The rules of endpoints.

import PikoBase
package import PikoConfig
package import PikoServerSettings

extension GuardList.Source: FieldWord {}
extension AffinityChoice: FieldWord {}

/// The keys of a rule for exceptions and for an API's callers. Requests and answers have them in the same form.
package struct CallerSettings: Sendable, Equatable {
    package var except: [String]?
    package var exceptPaths: [String]?
    package var issuer: String?
    package var audience: String?
    package var subjects: [String]?
    package var subjectHeader: String?
    package var visitorRateMax: String?
    package var origins: [String]?

    package init() {}

    init(_ rule: EndpointRule) {
        func given<Value: Collection>(_ value: Value) -> Value? { value.isEmpty ? nil : value }
        except = given(rule.except)
        exceptPaths = given(rule.exceptPaths)
        issuer = given(rule.jwt.issuer)
        audience = given(rule.jwt.audience)
        subjects = given(rule.jwt.subjects)
        subjectHeader = given(rule.subjectHeader)
        visitorRateMax = given(rule.visitorRateText)
        origins = given(rule.corsOrigins)
    }

    /// Whether it has more than exceptions.
    var hasEffect: Bool { [issuer, audience, subjectHeader, visitorRateMax, subjects?.first, origins?.first].contains { $0 != nil } }

    mutating func map(_ fields: inout Fields) {
        fields.optional("except", &except, limits: .items(256), flag: "except PATTERN", "Leave these endpoints out.")
        fields.optional(
            "except_paths", &exceptPaths, limits: .items(64), flag: "except-path PATH",
            "Skip this rule's guards on these paths, such as /webhook or /static/*.")
        fields.optional(
            "jwt_issuer", &issuer, flag: "jwt-issuer ID", "Admit only visitors with an access token of this entry of proxy.issuers.")
        fields.optional("jwt_audience", &audience, flag: "jwt-audience TEXT", "The audience that the access token must have.")
        fields.optional(
            "jwt_subjects", &subjects, limits: .items(256), flag: "jwt-subject PATTERN",
            "The subjects whose access tokens count; * stands for any text. Repeat the flag for each pattern.")
        fields.optional(
            "subject_header", &subjectHeader, flag: "subject-header NAME", "Tell the service the checked token's subject in this header.")
        fields.optional(
            "max_visitor_rate", &visitorRateMax, flag: "max-visitor-rate RATE",
            "How many requests one visitor may send per minute to an endpoint on each node, such as 600/m.")
        fields.optional(
            "cors_origins", &origins, limits: .items(256), flag: "cors-origin ORIGIN",
            "Let pages of these origins call the endpoint, without cookies. * stands for one label, or alone for every origin.")
    }
}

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
    package var callers = CallerSettings()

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
        callers.map(&fields)
        fields.require(
            requiresToken != true || acceptsUsers != true, field: "token_or_user", "can't be combined with require_token; give one of them")
        let hasList = [addresses, emails, domains, groups, publicPaths].contains { $0?.isEmpty == false }
        let hasValue = bodyBytesMax != nil || requestRateMax != nil || timeout != nil || affinity != nil || callers.hasEffect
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
    package var callers = CallerSettings()
    package var waivesToken: Bool?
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
        callers = CallerSettings(rule)
        waivesToken = rule.addsUp && rule.waivesToken ? true : nil
        summarize(with: RulePreferences([rule]))
    }

    private mutating func summarize(with preferences: RulePreferences) {
        affinity = preferences.affinity
        timeout = preferences.timeout?.settingText
        summary = demands.isEmpty ? "no guard" : demands.joined(separator: " and ")
        if !values.isEmpty { summary += " (\(values.joined(separator: ", ")))" }
        if waivesToken == true { summary += " (in place of the usual token)" }
        if let except = callers.except { summary += " (not for \(except.joined(separator: ", ")))" }
    }

    /// The keys that are no guards, as a file has them.
    package var values: [String] {
        let all: KeyValuePairs<String, String?> = [
            "timeout": timeout, "max_body_bytes": bodyBytesMax?.description, "max_request_rate": requestRateMax?.description,
            "affinity": affinity?.rawValue, "max_visitor_rate": callers.visitorRateMax, "subject_header": callers.subjectHeader,
            "cors_origins": callers.origins?.joined(separator: " "),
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
        let login = people.isEmpty ? nil : "a login as \(people.joined(separator: " or "))\(exceptions)"
        let proofs = [accessToken, login].compactMap(\.self)
        if !proofs.isEmpty { demands.append(proofs.joined(separator: ", or ")) }
        if let forwardAuth { demands.append("the approval of \(forwardAuth)") }
        guard let paths = callers.exceptPaths else { return demands }
        return demands.map { "\($0) (except on \(paths.joined(separator: ", ")))" }
    }

    private var accessToken: String? {
        guard let issuer = callers.issuer, let audience = callers.audience, let subjects = callers.subjects else { return nil }
        let holders = subjects == ["*"] ? "any subject" : "the subject \(subjects.joined(separator: " or "))"
        return "an access token of \(issuer) for \(audience) with \(holders)"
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
        callers.map(&fields)
        fields.optional("token_waived", &waivesToken, "Set if the rule's guard replaces the port's or the tenant's token.")
        fields.map("summary", &summary, "What a visitor needs, in words.")
        fields.optional("result", &result, "After a change: what a visitor of one of the rule's endpoints needs, with all other guards.")
        receipt.map(&fields)
    }
}
