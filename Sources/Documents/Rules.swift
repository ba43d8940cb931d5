// The rules of endpoints, and what `piko explain` says about a URL.

import PikoBase
import PikoConfig
package import PikoServerSettings

extension GuardList.Source: FieldWord {}

/// A guard to add. It only restricts.
package struct RuleRequest: RequestDocument {
    package var match = ""
    package var addresses: [String]?
    package var requiresToken: Bool?
    package var emails: [String]?
    package var domains: [String]?

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("match", &match, "An endpoint's name, in which * stands for any text. Write TENANT/ENDPOINT for one tenant.")
        fields.optional("allow_ip", &addresses, flag: "allow-ip BLOCK", "Admit only visitors from these addresses or networks.")
        fields.optional("require_token", &requiresToken, flag: "require-token BOOL", "Admit only visitors with a token for the endpoint.")
        fields.optional("allow_email", &emails, flag: "allow-email EMAIL", "Admit only visitors who log in with these addresses.")
        fields.optional("allow_domain", &domains, flag: "allow-domain DOMAIN", "Admit only visitors who log in with an address there.")
        let guards = requiresToken == true || [addresses, emails, domains].contains { $0?.isEmpty == false }
        fields.require(guards, field: "match", "has no guard; give allow_ip, require_token, allow_email or allow_domain")
    }
}

/// A rule in force. It never shows the values of headers.
package struct RuleDocument: ChangeAnswer {
    package var match = ""
    package var source = GuardList.Source.rule
    package var allowed: [String] = []
    package var denied: [String] = []
    package var requiresToken = false
    package var emails: [String] = []
    package var domains: [String] = []
    package var groups: [String] = []
    package var publicPaths: [String] = []
    package var forwardAuth: String?
    package var summary = ""
    package var receipt = Receipt()

    package init() {}

    /// `tenant`: set for a tenant's own rule.
    package init(_ rule: EndpointRule, from source: GuardList.Source, tenant: String? = nil) {
        match = tenant.map { "\($0)/\(rule.match)" } ?? rule.match
        self.source = source
        allowed = rule.access.allow
        denied = rule.access.deny
        requiresToken = rule.requiresToken
        emails = rule.login.people.emails
        domains = rule.login.people.domains
        groups = rule.login.groups
        publicPaths = rule.login.publicPaths
        forwardAuth = rule.hasForwardAuth ? rule.forwardAuth.endpointID : nil
        summary = demands.isEmpty ? "no guard" : demands.joined(separator: " and ")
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
        if !people.isEmpty { demands.append("a login as \(people.joined(separator: " or "))\(exceptions)") }
        if let forwardAuth { demands.append("the approval of \(forwardAuth)") }
        return demands
    }

    package static let token = "a token"

    package mutating func map(_ fields: inout Fields) {
        fields.map("match", &match)
        fields.map(
            "source", &source,
            """
            rule: added here. settings: the node's configuration. tenant: a tenant's settings. shared: applied settings that this node \
            does not use. concurrent: one of several writes at the same time. former: closes a tenant that would get a removed one's \
            routes or header values.
            """)
        fields.map("allow_ip", &allowed)
        fields.map("deny_ip", &denied)
        fields.map("require_token", &requiresToken)
        fields.map("allow_email", &emails)
        fields.map("allow_domain", &domains)
        fields.map("allow_group", &groups)
        fields.map("public_paths", &publicPaths, "The paths that need no login.")
        fields.map("forward_auth", &forwardAuth, "The endpoint that decides on each request.")
        fields.map("summary", &summary, "What a visitor needs, in words.")
        receipt.map(&fields)
    }
}

/// What the supervisor asks a worker for `piko explain`.
package struct ExplainQuestion: Document {
    package enum Scheme: String, FieldWord {
        case http, https, tls, tcp, udp
    }

    package var scheme = Scheme.https
    package var host = ""
    package var port = 0
    package var path = "/"
    /// The connected endpoints that the name could mean.
    package var similar: [String] = []

    package static let prefix = "explain "

    package init() {}

    /// A URL without a scheme means HTTPS.
    package init(url: String) throws(Refusal) {
        let parts = url.prefix { $0 != "?" && $0 != "#" }.split(separator: "/", omittingEmptySubsequences: false)
        let hasScheme = parts.count > 2 && parts[0].hasSuffix(":") && parts[1].isEmpty
        let rest = parts.dropFirst(hasScheme ? 2 : 0)
        guard let scheme = hasScheme ? Scheme(rawValue: parts[0].dropLast().lowercased()) : .https,
            let server = try? ServerURL(settingText: "\(scheme == .http ? "http" : "https")://\(rest.first ?? "")"),
            url.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else { throw Refusal(field: "url", "is not a URL such as https://ada-wiki.piko.example.com/ or tcp://piko.example.com:20001") }
        self.scheme = scheme
        host = DomainName.normalised(server.host) ?? server.host
        port = Int(server.port)
        path = "/" + rest.dropFirst().joined(separator: "/")
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("scheme", &scheme)
        fields.map("host", &host)
        fields.map("port", &port)
        fields.map("path", &path)
        fields.map("similar", &similar)
    }
}

/// Where a request for a URL goes at one node, and who gets in.
package struct Explanation: Document {
    package enum OwnerKind: String, FieldWord {
        case user, fleet, tenant, `operator`
    }

    /// What chose the endpoint.
    package enum Way: String, FieldWord {
        case name, route, claim, port, inference
    }

    package var url = ""
    package var ownerKind: OwnerKind?
    package var owner: String?
    package var endpoint: String?
    package var way: Way?
    package var agents = 0
    package var guards: [RuleDocument] = []
    package var needsToken = false
    package var refusal: String?
    package var summary = ""
    package var notes: [String] = []

    package init() {}

    package mutating func name(owner name: OwnerName) {
        switch name {
        case .user(let text): (ownerKind, owner) = (.user, text)
        case .fleet(let text): (ownerKind, owner) = (.fleet, text)
        case .tenant(let text): (ownerKind, owner) = (.tenant, text)
        case .operator: (ownerKind, owner) = (.operator, nil)
        }
    }

    package mutating func map(_ fields: inout Fields) {
        fields.map("url", &url)
        fields.map("owner_kind", &ownerKind)
        fields.map("owner", &owner)
        fields.map("endpoint", &endpoint, "With its tenant, if it has one.")
        fields.map("way", &way, "What chose the endpoint.")
        fields.map("agents", &agents, "Its tunnels in the whole cluster.")
        fields.map("guards", &guards, "A visitor must pass all of them. An agent may have more of its own.")
        fields.map("needs_token", &needsToken)
        fields.map("refusal", &refusal, "Why nobody gets in.")
        fields.map("summary", &summary, "Who gets in, in words.")
        fields.map("notes", &notes)
    }
}
