// A rule with the facts about its list, and what several such rules demand together.

import PikoBase

/// Workers add what requests need. `PlainRule` adds nothing.
package protocol ListedRule: SendableMetatype {
    var config: EndpointRule { get }
    var pattern: EndpointPattern { get }
    /// The patterns of `except`.
    var exceptions: [EndpointPattern] { get }
    var source: GuardList.Source { get }
    var isOperators: Bool { get }
    /// An earlier entry hides it. Such a guard only closes: it doesn't take the place of the port's token.
    var isHidden: Bool { get }
    /// Whether it is meant for the endpoint's owner. Otherwise it only restricts: it replaces no token, and removes the request headers
    /// that it would set.
    var isForOwner: Bool { get }

    init(_ config: EndpointRule, isOperators: Bool, isHidden: Bool, aim: EndpointPattern.Aim, source: GuardList.Source?)
}

extension ListedRule {
    /// `names`: the endpoint's whole name, and that of a wildcard Ingress above it. An exception for one leaves the other's match.
    package func applies(to names: [String], hasDomain: Bool) -> Bool {
        // Tenants choose their endpoints' names, so the operator spares one only by naming a tenant, in the exception or in `match`.
        let needsTenant = hasDomain && isOperators && !pattern.namesTenant
        return names.contains { name in pattern.matches(name) && !exceptions.contains { $0.excepts(name, hasDomain: needsTenant) } }
    }
}

package final class PlainRule: ListedRule {
    package let config: EndpointRule
    package let pattern: EndpointPattern
    package let exceptions: [EndpointPattern]
    package let source: GuardList.Source
    package let isOperators: Bool
    package let isHidden: Bool
    package let isForOwner: Bool

    package init(
        _ config: EndpointRule, isOperators: Bool, isHidden: Bool = false, aim: EndpointPattern.Aim = .owner,
        source: GuardList.Source? = nil
    ) {
        self.config = config
        self.source = source ?? (isOperators ? .settings : .tenant)
        self.isOperators = isOperators
        self.isHidden = isHidden
        pattern = EndpointPattern(config.match)
        exceptions = config.except.map { EndpointPattern($0) }
        isForOwner = aim == .owner
    }
}

/// What all rules of one endpoint demand.
package struct RuleDemands {
    package let requiresToken: Bool
    /// Whether a rule requires a token, and accepts no login in its place.
    package let refusesUsers: Bool
    /// Whether a rule has `token: or_user`, and none has `token: required`.
    package let hasOrUserRule: Bool
    /// Whether a login, `jwt` or forward auth takes the place of the port's token.
    package let waivesToken: Bool
    /// Whether a rule can only be enforced on HTTP requests.
    package let needsHTTP: Bool
    /// Whether a stream may reach only an agent that has announced TCP, TLS or UDP. With `token: or_user`, an HTTP service trusts
    /// `X-Piko-Email`, and in a stream the client could write that header itself.
    package let needsStreamListener: Bool
    private let hasRate: Bool
    private let provider: String?
    private let hasOperatorsLogin: Bool
    private let hasOperatorsForwardAuth: Bool

    package init(_ rules: [any ListedRule]) {
        let identifying = rules.filter { $0.config.identifiesVisitors }
        requiresToken = rules.contains { $0.config.requiresToken }
        refusesUsers = rules.contains { $0.config.requiresToken && !$0.config.acceptsUsers }
        hasOrUserRule = rules.contains(where: Self.opensToUsers) && !refusesUsers
        provider = rules.first { $0.config.hasLogin }?.config.login.provider
        waivesToken = !requiresToken && rules.contains { $0.config.waivesToken && !$0.isHidden && $0.isForOwner }
        needsHTTP = !identifying.isEmpty || rules.contains { Self.editsMessages($0.config) }
        needsStreamListener = rules.contains { $0.config.acceptsUsers }
        hasRate = rules.contains { $0.config.requestRateMax > 0 || $0.config.visitorRateMax > 0 }
        hasOperatorsLogin = hasOrUserRule || identifying.contains { $0.isOperators && $0.config.hasLogin }
        hasOperatorsForwardAuth = identifying.contains { $0.isOperators && $0.config.hasForwardAuth }
    }

    /// A rule that may only restrict the endpoint still demands a token, but opens it to no browser.
    private static func opensToUsers(_ rule: any ListedRule) -> Bool {
        rule.config.acceptsUsers && rule.isForOwner && rule.source != .shared && rule.source != .concurrent
    }

    /// Whether a user's login counts as the token. Only the first of the server's providers vouches for users.
    package func acceptsUsers(among providers: [String]) -> Bool {
        guard hasOrUserRule, let first = providers.first else { return false }
        return provider == nil || provider == first
    }

    /// Setting a response header keeps nothing from the visitor, so it doesn't count.
    private static func editsMessages(_ rule: EndpointRule) -> Bool {
        rule.bodyBytesMax > 0 || !rule.requestHeaders.isEmpty || !rule.responseHeaders.remove.isEmpty || !rule.subjectHeader.isEmpty
    }

    /// One stream to an HTTP agent could carry any number of requests past a rate.
    func refusesStreams(to kind: EndpointKind?) -> Bool { needsHTTP || (hasRate || needsStreamListener) && kind == .http }

    /// Whether login and forward auth work at a host that an agent has claimed. An agent must not weaken the operator's guard with a
    /// host of its own choice: a login sends its ticket there, and a forward auth service chooses its policy by the host.
    package func trusts(claimedHost host: String, of endpoint: String, _ owners: OwnerMap) -> Bool {
        if hasOperatorsForwardAuth { return false }
        return !hasOperatorsLogin || owners.isGranted(host, to: owners.owner(ofEndpoint: endpoint))
    }
}
