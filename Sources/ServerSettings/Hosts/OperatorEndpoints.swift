// The endpoints that the configuration names. A new owner of such a name would get the operator's traffic.

import PikoConfig

/// The endpoints of routes, ports and rules, by their owners.
public struct OperatorEndpoints: Sendable {
    /// For each user or tenant, one setting that would give it visitors or secrets.
    public private(set) var references: [OwnerName: String] = [:]
    /// For each of them, the texts of all such settings.
    public private(set) var referenceTexts: [OwnerName: [String]] = [:]
    /// The starts of patterns such as "ada*" that set headers or spare a guard. They cover longer names too.
    public private(set) var prefixReferences: [String: String] = [:]
    /// For each word, one rule that spares it a guard. Only its first owner may get that.
    public private(set) var exemptions: [String: String] = [:]
    /// For each word, one rule that only restricts it.
    public private(set) var guards: [String: String] = [:]
    /// Such a service sees the requests for other endpoints and decides on them, so no user may ever have one.
    public private(set) var authServices: [String: [String]] = [:]
    /// What the file calls the operator's list.
    private let key: String

    /// `added`: the rules of `piko rules`, for their exceptions.
    public init(_ config: ServerConfig, added: [EndpointRule] = []) {
        let key = config.rules.endpoints.key
        self.key = key
        func add(_ endpoint: String, _ use: String, _ texts: [String]) {
            let owner = Self.recipient(of: endpoint)
            references[owner] = use
            referenceTexts[owner, default: []] += texts
        }
        for route in config.proxy.routes {
            for name in route.otherEndpoints + [route.endpointID] { add(name, "proxy.routes leads to \"\(name)\"", [route.host]) }
        }
        for port in config.proxy.ports {
            add(port.endpointID, "proxy.ports leads to \"\(port.endpointID)\"", ["\(port.address.numbers.lowerBound)"])
        }
        // A rule such as "*-admin" is meant for everyone's endpoints.
        for rule in config.rules.endpoints {
            let stem = String(rule.match.prefix { $0 != "*" })
            let use = "\(key) has a rule for \"\(rule.match)\""
            guard stem.contains("/") == rule.match.contains("/") else { continue }
            if rule.givesValues {
                add(stem, use + " that sets headers", rule.requestHeaders.set + rule.responseHeaders.set)
                if let prefix = OwnerName.openPrefix(of: rule.match) { prefixReferences[prefix] = use + " that sets headers" }
            }
            if rule.isGuard || !rule.requestHeaders.isEmpty, let word = OwnerName.firstWord(of: stem) { guards[word] = use }
        }
        for (pattern, use) in Self.exemptions(in: config) + Self.exceptions(in: config.rules.endpoints + added) {
            let stem = String(pattern.prefix { $0 != "*" })
            guard stem.contains("/") == pattern.contains("/") else { continue }
            if let word = OwnerName.firstWord(of: stem) {
                exemptions[word] = use
                referenceTexts[.user(word), default: []].append(pattern)
            } else {
                add(stem, use, [pattern])
            }
            if let prefix = OwnerName.openPrefix(of: pattern) { prefixReferences[prefix] = use }
        }
        for service in Set(config.rules.endpoints.filter(\.hasForwardAuth).map(\.forwardAuth.endpointID)).sorted() {
            add(service, "the server uses \"\(service)\" for forward_auth", [service])
            if let word = OwnerName.firstWord(of: service) { authServices[word, default: []].append(service) }
        }
    }

    /// The user or tenant that would have the endpoint.
    public static func recipient(of endpoint: String) -> OwnerName {
        OwnerName.firstWord(of: endpoint).map(OwnerName.user) ?? .tenant(String(endpoint.prefix { $0 != "/" }))
    }

    /// A login or a forward auth takes the place of a token, so it would let an earlier owner's people in.
    private static func exemptions(in config: ServerConfig) -> [(pattern: String, use: String)] {
        let rules = config.rules.endpoints
        func exemption(_ rule: EndpointRule, _ skipped: String) -> (pattern: String, use: String) {
            (rule.match, "\(rules.key) has a rule for \"\(rule.match)\" that skips \(skipped)")
        }
        let usersNeedTokens = config.proxy.auth.isEnabled && !config.proxy.visitors.isHTTPPublic
        let waivers = rules.filter { $0.waivesToken && (usersNeedTokens || $0.match.contains("/")) }
        return waivers.map { exemption($0, "the token") } + LostGuards.exemptions(in: rules).map { exemption($0, "a later guard") }
    }

    /// In a rule for "acme/*", the exception "db" means "acme/db".
    private static func exceptions(in rules: [EndpointRule]) -> [(pattern: String, use: String)] {
        rules.filter(\.isGuard).flatMap { rule in
            rule.except.map { exception -> (pattern: String, use: String) in
                let isRelative = rule.match.contains("/") && !exception.contains("/")
                let pattern = isRelative ? "\(rule.match.prefix { $0 != "/" })/\(exception)" : exception
                return (pattern, "the rule for \"\(rule.match)\" has the exception \"\(exception)\"")
            }
        }
    }

    /// One message for each user who owns a forward auth service.
    func mistakes(beside users: OwnerIndex) -> [String] {
        authServices.filter { users.contains(.user($0.key)) }.map { user, services in
            "\(key): forward_auth.endpoint_id \"\(services[0])\" belongs to the user \(user), who may not serve it; "
                + "rename the service, or revoke the user"
        }.sorted()
    }
}

extension ServerConfig {
    /// Whether every agent needs a tenant. A server with a domain also has users and fleets.
    public var servesOnlyTenants: Bool { server.domain.isEmpty && upstream.hasFileTenants }
}
