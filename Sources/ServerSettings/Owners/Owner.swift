// What users, fleets, tenants and the operator have in common: a name, an age, hosts and ports (docs/access.md).

public import PikoBase

/// Whose something is.
public enum OwnerName: Hashable, Comparable, Sendable {
    /// A user or a fleet has every endpoint whose first word is its name.
    case user(String)
    case fleet(String)
    /// A tenant has the endpoints "NAME/…".
    case tenant(String)
    /// The operator has everything else.
    case `operator`

    /// The name of the user or fleet that would own an endpoint. Nil for a tenant's endpoint.
    public static func firstWord(of endpoint: String) -> String? {
        if endpoint.utf8.contains(UInt8(ascii: "/")) { return nil }
        return String(decoding: endpoint.utf8.prefix { $0 != UInt8(ascii: "-") }, as: UTF8.self).lowercased()
    }

    /// Nil if the endpoint has no tenant.
    static func tenantName(ofEndpoint endpoint: String) -> String? {
        endpoint.utf8.firstIndex(of: UInt8(ascii: "/")).map { String(decoding: endpoint.utf8[..<$0], as: UTF8.self) }
    }

    /// "ada" for the pattern "ada*", which also covers a user called "adam". Nil for "ada-*", and for "*", which means everybody.
    public static func openPrefix(of pattern: String) -> String? {
        let stem = pattern.prefix { $0 != "*" }
        return stem.isEmpty || stem == pattern || stem.contains("-") ? nil : firstWord(of: String(stem))
    }

    /// Whether the set has the word itself, or a prefix of it followed by "*".
    public static func isCovered(_ word: String, by words: Set<String>) -> Bool {
        words.contains(word) || word.indices.contains { words.contains("\(word[...$0])*") }
    }

    public var tenant: String? { if case .tenant(let name) = self { name } else { nil } }
    public var user: String? { if case .user(let name) = self { name } else { nil } }

    /// For messages.
    public var phrase: String {
        switch self {
        case .user(let name): "user \"\(name)\""
        case .fleet(let name): "fleet \"\(name)\""
        case .tenant(let name): "tenant \"\(name)\""
        case .operator: "the operator"
        }
    }
}

/// One host or domain of an owner.
public struct Holding: Hashable, Sendable {
    /// The raw value is the key in a tenant's settings.
    public enum Kind: String, Sendable {
        case route = "routes"
        case domain = "domains"
        /// Its name starts with "*." if the URL has a "*". Without `server.domain`, owners may share one.
        case publicURL = "public_url"
        /// A permission to claim. A wildcard belongs to nobody, and the first claim in it wins.
        case grant = "claims.hosts"
        case claim
        /// The host of a user's or a fleet's endpoint in the server's domain.
        case endpoint
    }

    public let kind: Kind
    /// In lower case: a host, or "*." and a domain.
    public let name: String
    public internal(set) var owner: OwnerName
    /// The whole name of the endpoint that a route or a claim leads to.
    var endpoint: String?
    /// False for a route with a path, and for a public URL whose "*" is not in the first label.
    var isWhole = true

    var isWildcard: Bool { name.hasPrefix("*.") }
    /// Whether it also covers its domain and the deeper hosts.
    var isDomain: Bool { kind == .domain || kind == .publicURL && isWildcard }

    init(_ kind: Kind, _ name: String, of owner: OwnerName) {
        self.kind = kind
        self.name = name
        self.owner = owner
    }

    /// `OwnerMap` finds a claim's owner by its endpoint.
    public init(claim host: String, by endpoint: String) {
        self.init(.claim, host, of: .operator)
        self.endpoint = endpoint
    }

    init(_ route: HostRoute, of owner: OwnerName) {
        self.init(.route, route.host, of: owner)
        endpoint = owner.tenant.map { "\($0)/\(route.endpointID)" } ?? route.endpointID
        isWhole = route.path.isEmpty
    }

    init?(url: String, of owner: OwnerName) {
        if url.isEmpty { return nil }
        let host = PublicHost(url: url)
        self.init(.publicURL, host.domain.map { "*." + $0 } ?? host.name, of: owner)
        isWhole = host.startsWithEndpoint
    }
}

/// An owner and what it holds, whether it comes from a file or from records.
public struct Owner: Equatable, Sendable {
    public let name: OwnerName
    /// When it was created, in seconds since 1970. Of two owners with one host, the older keeps it. A file has no age.
    var created = UInt64.max
    var hosts: [Holding] = []
    var ports: [ClosedRange<UInt16>] = []

    public init(fleet: String) { name = .fleet(fleet) }

    /// A user owns only exact hosts and single ports. Its wildcards only keep others' cookies and domains out.
    public init(user: String, _ scope: ClaimScope, created: UInt64) {
        name = .user(user)
        self.created = created
        let names = Self.exactNames(in: scope)
        hosts = names.filter { !$0.isPort }.map { Holding(.grant, $0.text, of: .user(user)) }
        hosts += scope.hosts.filter { $0.hasPrefix("*.") }.map { Holding(.grant, $0, of: .user(user)) }
        ports = names.compactMap(\.number).map { $0...$0 }
    }

    public init(_ tenant: TenantConfig) {
        let owner = OwnerName.tenant(tenant.id)
        let scope = tenant.claims.scope
        name = owner
        if tenant.source == .record { created = UInt64(clamping: tenant.created) }
        hosts = tenant.routes.map { Holding($0, of: owner) }
        hosts += tenant.domains.map { Holding(.domain, "*." + $0.lowercased(), of: owner) }
        if let url = Holding(url: tenant.publicURL, of: owner) { hosts.append(url) }
        hosts += scope.hosts.map { Holding(.grant, $0, of: owner) }
        ports = TenantClaims.merged(scope.ports)
    }

    public init(operatorWith routes: [HostRoute], publicURL: String) {
        name = .operator
        hosts = routes.map { Holding($0, of: .operator) }
        if let url = Holding(url: publicURL, of: .operator) { hosts.append(url) }
    }

    /// The names that a scope makes its user's own.
    public static func exactNames(in scope: ClaimScope) -> [ClaimName] {
        scope.hosts.filter { !$0.hasPrefix("*") }.map(ClaimName.host) + scope.ports.filter { $0.count == 1 }.map { .port($0.lowerBound) }
    }
}
