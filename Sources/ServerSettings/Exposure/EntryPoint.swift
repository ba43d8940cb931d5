// One entry point through which visitors reach an endpoint, and what they need there.

import PikoBase
import PikoConfig

/// An address of an endpoint.
package struct EndpointAddress: Hashable, Sendable {
    /// What chooses the endpoint.
    package enum Kind: String, CaseIterable, Sendable {
        case name, route, claim, port, inference, header, connect
    }

    package enum Scheme: String, CaseIterable, Sendable {
        case http, https, tls, tcp, udp
    }

    package var kind: Kind
    package var scheme: Scheme
    /// Empty if the server doesn't know its name.
    package var host: String
    package var port: UInt16
    package var path = ""
    /// Whether the port is one of `proxy.ports`. Otherwise it leads to the proxy port.
    package var isExtraPort = false

    package init(_ kind: Kind, _ scheme: Scheme, host: String = "", port: UInt16 = 0) {
        self.kind = kind
        self.scheme = scheme
        self.host = host
        self.port = port
    }

    /// Whether the server reads no HTTP there, and so can ask for no token.
    package var isRaw: Bool { scheme != .http && scheme != .https }

    /// Nil for the entry points that work at any of the server's hosts.
    package var url: String? {
        if kind == .header || kind == .connect { return nil }
        let isUsualPort = !isRaw && (port == 0 || port == (scheme == .https ? 443 : 80))
        return "\(scheme.rawValue)://\(host)\(isUsualPort ? "" : ":\(port)")\(path)"
    }

    package var text: String { url ?? (kind == .connect ? "piko connect" : "the x-piko-endpoint header") }
}

/// What a visitor must pass at one entry point.
package struct EntryGuards: Equatable, Sendable {
    /// A rule, or the address lists of a port or a tenant.
    package struct Entry: Equatable, Sendable {
        package let rule: EndpointRule
        package let source: GuardList.Source
        /// Set if it is a tenant's own.
        package let tenant: String?
    }

    /// What keeps a stranger out.
    package enum Barrier: String, CaseIterable, Sendable {
        case token, login, jwt
        case forwardAuth = "forward-auth"
        case allowList = "allow-list"
        case clientCertificate = "client-certificate"
    }

    package var entries: [Entry] = []
    package var needsToken = false
    /// Whether a user's login counts as that token.
    package var acceptsUsers = false
    package var needsCertificate = false
    /// The paths that `except_paths` frees from the token.
    var pathsWithoutToken: [String] = []
    /// The paths that `except_paths` frees from every barrier.
    package internal(set) var publicPaths: [String] = []
    /// The origins whose pages may read the responses.
    var origins: Set<String> = []

    package var barriers: [Barrier] { Barrier.allCases.filter(has) }

    func has(_ barrier: Barrier) -> Bool {
        switch barrier {
        case .token: needsToken
        case .login: entries.contains(where: \.rule.hasLogin)
        case .jwt: entries.contains(where: \.rule.hasJWT)
        case .forwardAuth: entries.contains(where: \.rule.hasForwardAuth)
        case .allowList: entries.contains { Self.restricts($0.rule.access.allow) }
        case .clientCertificate: needsCertificate
        }
    }

    mutating func add(_ lists: TenantConfig.AccessLists, of tenant: String? = nil) {
        if lists == .init() { return }
        var rule = EndpointRule()
        rule.match = "*"
        rule.access = lists
        entries.append(Entry(rule: rule, source: tenant == nil ? .settings : .tenant, tenant: tenant))
    }

    /// Whether they refuse everybody whom the former ones refused. In doubt, they don't.
    func keep(_ former: EntryGuards) -> Bool {
        if former.needsToken, !needsToken { return false }
        if former.needsToken, !former.acceptsUsers, acceptsUsers { return false }
        if former.needsCertificate, !needsCertificate { return false }
        if former.needsToken, !Self.cover(former.pathsWithoutToken, pathsWithoutToken) { return false }
        guard origins.isSubset(of: former.origins) else { return false }
        return former.entries.flatMap(\.rule.singleGuards).filter { !$0.requiresToken }.allSatisfy { single in
            entries.contains { LostGuards.keeps($0.rule, single) }
        }
    }

    /// Whether anyone gets in somewhere, where the former ones kept strangers out.
    func open(after former: EntryGuards) -> Bool {
        !former.barriers.isEmpty && (barriers.isEmpty || !Self.cover(former.publicPaths, publicPaths))
    }

    private static func cover(_ outer: [String], _ inner: [String]) -> Bool { inner.allSatisfy { EndpointRule.paths(outer, cover: $0) } }

    var admitNoAddress: Bool {
        let lists = entries.filter(\.rule.exceptPaths.isEmpty).map(\.rule.access)
        if lists.contains(where: { $0.allow == EndpointRule.closed.access.allow || Self.namesEverybody($0.deny) }) { return true }
        // A report asks this for each entry point of each endpoint, so it can't compare long lists.
        let blocksMax = 16
        let short = lists.map(\.allow).filter { (1...blocksMax).contains($0.count) }
        guard short.count > 1 else { return false }
        let allowed: [[AddressBlock]] = short.map { $0.compactMap { AddressBlock(masking: $0) } }
        func passesAll(_ block: AddressBlock) -> Bool { allowed.allSatisfy { list in list.contains { $0.contains(block) } } }
        return !allowed.joined().contains(where: passesAll)
    }

    private static func restricts(_ allow: [String]) -> Bool { AddressBlocks(allow.compactMap { try? AddressBlock($0) }).isRestrictive }

    private static func namesEverybody(_ blocks: [String]) -> Bool { blocks.contains("0.0.0.0/0") && blocks.contains("::/0") }
}

/// An address, and who gets in there.
package struct EntryPoint: Equatable, Sendable {
    /// Why nobody gets in.
    package enum Closure: String, Sendable {
        case unknownTenant = "unknown tenant"
        case suspendedTenant = "tenant suspended"
        case suspendedUser = "the user is suspended"
        case closedTenant = "the tenant is closed"
        case closedUser = "the user is closed"
        case otherEndpoint = "the host does not lead to this endpoint"
        case leftOut = "the route leaves this endpoint out"
        case onlyHTTP = "the endpoint's rules allow only HTTP"
        case notHTTP = "not an http endpoint"
        case otherProtocol = "only one of the port and the agent uses UDP"
        case notPassedThrough = "this port passes no TLS through to the tenant"
        case noAddress = "the access lists admit nobody"
        case noKey = "a token is needed, but proxy.auth has no key to check it"
        case noIssuer = "the rule's issuer is not in proxy.issuers"
        case noProvider = "the login's provider is not in login.providers"
        case twoProviders = "the endpoint's rules name two providers"
        case claimedHost = "the operator's login or forward auth needs a route for this host"
    }

    package let address: EndpointAddress
    package let guards: EntryGuards
    package let closure: Closure?
}

extension [EntryPoint] {
    /// The entry points that are not closed, or all if each one is.
    package var preferringUsable: [EntryPoint] {
        let usable = filter { $0.closure == nil }
        return usable.isEmpty ? self : usable
    }

    /// The first entry point that demands the least.
    package var easiest: EntryPoint? {
        preferringUsable.min { $0.guards.barriers.count < $1.guards.barriers.count }
    }
}
