// The checks that every request of the proxy port passes before it is routed. One cursor walks one list. A phase passes the request on,
// answers it, or waits. Only the end of the list makes an `Admitted`, and the router takes nothing else.
//
// To add a check, add a case to `Phase` and to the switches in `step` and `stillPasses`. Describe a guard in `Exposure` too.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// Proof that a request has passed every phase.
struct Admitted {
    let endpoint: Endpoint
    let origin: Origin
    /// The supervisor has just said that it doesn't know the endpoint.
    let isUnknown: Bool

    fileprivate init(_ endpoint: Endpoint, _ origin: Origin, isUnknown: Bool) {
        self.endpoint = endpoint
        self.origin = origin
        self.isUnknown = isUnknown
    }
}

/// What a request's token permits. It is large, so requests without a token don't carry its room.
final class AcceptedToken {
    let permission: TokenPermission

    init(_ permission: TokenPermission) { self.permission = permission }
}

/// One request's way through the phases. It is made anew for each request.
struct RequestPhases {
    /// In the order in which they run.
    private enum Phase: UInt8, CaseIterable {
        case method, loginSteps, origin, match, identity, address, kind, quota, ambiguity, rules
        case ownerQuota, forwardAuth, pace, localAnswer, cpu, memory, end
    }

    /// Why `run` stopped.
    enum Outcome {
        case admitted(Admitted)
        /// The client is at fault.
        case refuse(HTTPError)
        case respond(status: Int, error: StaticString?)
        case answer(OwnAnswer)
        case unroutable(RouteRefusal)
        /// Call `run` again after the supervisor's answer, when its ticket resumes it, or after the time.
        case awaitAnswer
        case wait(Duration)
    }

    private var cursor = Phase.method
    private(set) var origin: Origin
    private(set) var target = EndpointResolver()
    /// Nil if the request needs no token, or another process has checked it.
    private(set) var token: AcceptedToken?
    /// Set if a user's session has taken the place of that token.
    private(set) var userLogin: UserLogin?
    /// Nil unless the endpoint's rules or a login concern the request.
    private(set) var visit: Visit?
    /// Set if a rule overrides `proxy.affinity`.
    private(set) var affinity: AffinityChoice?
    /// What the request drew from quotas. Its owner gives it back.
    var drawn = QuotaHold()
    private let last: Endpoint?
    private var mustSearch = false
    private var hasSearchedAgain = false
    private var hasPaused = false
    /// The client's address, once the request has passed `address`.
    private(set) var address: IPAddress?
    private var isRaw = false
    /// The path that the agent gets. Set only if a rule has `except_paths`.
    private var path: [UInt8]?
    /// The port that a raw client has connected to; 0 for a lane of UDP flows.
    var localPort: UInt16?

    /// `last`: the endpoint of the connection's previous request.
    init(_ origin: Origin, last: Endpoint? = nil) {
        self.origin = origin
        self.origin.hop = .none
        self.last = last
    }

    /// For a client of a TCP port, which has no head. Its port or its TLS name has chosen the endpoint.
    init(_ origin: Origin, raw endpoint: Endpoint, _ port: ProxyPort) {
        self.init(origin)
        target = EndpointResolver(endpoint, port.authentications.tenants)
        address = origin.peer.ip
        isRaw = true
    }

    /// Runs the phases that apply to such a client: address, quota, rules and the owner's quota. It has no token.
    mutating func admitRaw(_ port: ProxyPort) throws(HTTPError) -> Admitted {
        guard let endpoint = target.endpoint else { preconditionFailure("a raw client has an endpoint") }
        guard target.tenant != nil || endpoint.tenant.isEmpty else { throw TenantTable.unknown }
        if let tenant = target.tenant {
            guard tenant.proxyAccess.admits(origin.peer.ip) else { throw TenantTable.notAllowed }
            if tenant.isSuspended { throw TenantTable.suspended(status: 403) }
        }
        try draw(addressQuota(of: origin.peer.ip, port), port)
        if let policy = policy(port), !policy.rules.isEmpty { visit = try RuleCheck(port, origin, target).runRaw(policy) }
        try drawFromOwner(port)
        try port.overload.memory.admit(address, to: endpoint)
        return Admitted(endpoint, origin, isUnknown: false)
    }

    /// The address lists of `admitRaw`, for the flows that share a UDP port's lane. Nil if it admits nobody.
    func rawAccess(_ port: ProxyPort) -> [AddressAccess]? {
        let policy = policy(port)
        guard target.tenant.map({ !$0.isSuspended }) ?? (target.endpoint?.tenant.isEmpty == true),
            policy?.needsHTTP != true, policy?.requiresToken != true
        else { return nil }
        return (target.tenant.map { [$0.proxyAccess] } ?? []) + (policy?.rules.map(\.access) ?? [])
    }

    /// Whether the phases that the request has passed would pass it again. A token stays good after its key is removed.
    func isStillPermitted(_ port: ProxyPort) -> Bool {
        guard origin.needsAdmission, isRaw || cursor.rawValue > Phase.rules.rawValue, let endpoint = target.endpoint else { return true }
        if target.course?.isLeftOut(port) == true { return false }
        let all = port.authentications
        if let visitor = visit?.visitor, all.visitors.login?.vouches(for: visitor) == false { return false }
        // A server without owners leaves open connections alone, as the original does.
        guard all.tenants.hasUsers || target.tenant != nil || all.visitors.hasGuardLists else { return true }
        let tenant = target.tenant.flatMap { all.tenants.named($0.id) }
        let policy = all.visitors.policy(of: endpoint, tenant)
        if Phase.allCases.allSatisfy({ stillPasses($0, endpoint, tenant, policy, port) }) { return true }
        guard let path else { return false }
        return Phase.allCases.allSatisfy { stillPasses($0, endpoint, tenant, policy?.onPath(path), port) }
    }

    /// Each phase's check of an open connection. It has no default, so that a new guard can't be forgotten here.
    private func stillPasses(_ phase: Phase, _ endpoint: Endpoint, _ tenant: Tenant?, _ policy: EndpointPolicy?, _ port: ProxyPort) -> Bool
    {
        let all = port.authentications
        switch phase {
        case .origin:
            return port.connections.reception.stillAdmits(origin.peer, at: localPort, to: endpoint.name)
        case .match:
            return port.hosts.places.stillLeads(target.host, wasOwned: target.isOwnedHost, to: endpoint.name)
        case .identity where isRaw:
            let wasPublic = target.tenant?.visitorAccess.isPublic == true
            let isPrivate = tenant?.source == .record && tenant?.visitorAccess.isPublic == false
            let hasTurnedPrivate = all.tenants.hasUsers && wasPublic && isPrivate
            return policy?.requiresToken != true && !(hasTurnedPrivate && port.claimTable.kind(of: endpoint.name) == .tls)
        case .identity:
            if let userLogin, let demands = policy?.demands, demands.requiresToken, !demands.refusesUsers {
                // Every `or_user` rule is content with a login, but not every one may waive the port's own token.
                let satisfiesPort =
                    demands.acceptsUsers(among: all.visitors.providers) || !Self.needsToken(nil, tenant, isStream: false, port)
                return satisfiesPort && userLogin.isStillValid(at: target, all)
            }
            // A tenant's audience and issuer are for its own tokens.
            let keys = token?.permission.isInvite == true ? all.proxy : Self.tokens(of: tenant, isStream: target.tcp != nil, port)
            let hasToken = token.map { keys.isContent(with: $0.permission.identity) } == true
            return hasToken || !Self.needsToken(policy, tenant, isStream: target.tcp != nil, port)
        case .address:
            return tenant?.proxyAccess.admits(address) != false
        case .loginSteps:
            // The agent's own rules may rely on the login.
            guard let used = visit?.visitor?.login?.provider, let due = all.visitors.login?.mark(ofProvider: policy?.provider) else {
                return true
            }
            return used == due
        case .rules:
            return policy?.stillAdmits(visit, from: address, isStream: isRaw || target.tcp != nil, all.visitors) != false
        case .forwardAuth:
            // `rules` demands that the same service has approved.
            return true
        case .method, .kind, .quota, .ambiguity, .ownerQuota, .pace, .localAnswer, .cpu, .memory, .end:
            // These judge only the start of a request.
            return true
        }
    }

    /// Whether the endpoint's current rules keep streams from HTTP agents. Only the worker that has the agent can enforce that.
    func needsStreamListener(_ port: ProxyPort) -> Bool { policy(port)?.demands.needsStreamListener == true }

    /// Whom the request's token or session stands for. Nil if another process has checked it.
    @inline(__always)
    var identity: TokenIdentity? {
        visit?.accessToken?.claims.identity ?? token?.permission.identity ?? (origin.needsAdmission ? visit?.visitor?.identity : nil)
    }

    /// Who the visitor is. Nil for an anonymous one, and if another process has checked the request.
    var principal: Principal? {
        if let userLogin { return .user(userLogin.user) }
        if token?.permission.isInvite == true, let name = token?.permission.identity.subject { return .user(name) }
        if origin.needsAdmission, let visitor = visit?.visitor { return .login(visitor.name) }
        return token.flatMap { Principal(token: $0.permission.identity) }
    }

    /// Names the user of a request that is refused for lack of reach. Call it only once the refusal is final.
    mutating func nameRefusedUser(_ invite: TokenPermission) { token = AcceptedToken(invite) }

    /// The endpoint whose traffic this is. The node that sent a request counts it.
    var countedEndpoint: Endpoint? { origin.isNode ? nil : target.serving }

    /// Runs phases from the cursor on. A phase that waits runs again, unless it has moved the cursor.
    mutating func run(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) -> Outcome {
        do throws(HTTPError) {
            while true {
                if let outcome = try step(client, head, bytes) { return outcome }
                cursor = Phase(rawValue: cursor.rawValue + 1) ?? .end
            }
        } catch {
            return .refuse(error)
        }
    }

    /// The agent did not come back, so another endpoint may have the name now. Goes back to `match`, at most once.
    mutating func searchAgain(_ port: ProxyPort) -> Bool {
        guard target.asked != nil, !hasSearchedAgain else { return false }
        (cursor, mustSearch, hasSearchedAgain, hasPaused) = (.match, true, true, false)
        visit = nil
        userLogin = nil
        giveBack(port, withRate: true)
        return true
    }

    /// Admits the request to the next endpoint of its route, without another pass. Nil if none is left.
    mutating func moveOn(_ client: ProxyConnection) -> Admitted? {
        guard let course = target.course, course.moveOn(client.port) else { return nil }
        return admitToServing(client)
    }

    @inline(never)
    private mutating func begin(_ course: RouteCourse, _ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) -> Outcome {
        let port = client.port
        let hasEndpoint = course.begin(head, bytes, affinity: affinity ?? port.config.visitors.affinity, address: address, port)
        return hasEndpoint ? .admitted(admitToServing(client)) : .unroutable(.noAgent)
    }

    /// The timeout and the affinity are the serving endpoint's. The next worker compares the proof with that one's rules.
    private mutating func admitToServing(_ client: ProxyConnection) -> Admitted {
        guard let endpoint = target.serving else { preconditionFailure("a route has an endpoint") }
        let port = client.port
        let serving = port.authentications.visitors.policy(of: endpoint, target.tenant)
        affinity = serving?.affinity
        ExchangeRules.limit(client, responseTimeout: serving?.timeout)
        if visit == nil, serving?.rules.isEmpty == false, let judged = policy(port) { visit = Visit(judged, address: address) }
        visit?.standInPolicy = target.course?.standIn == nil ? nil : serving
        return Admitted(endpoint, origin, isUnknown: false)
    }

    /// `withRate`: the request will draw again.
    mutating func giveBack(_ port: ProxyPort, withRate: Bool = false) {
        if !drawn.isEmpty { port.quotas.giveBack(&drawn, withRate: withRate) }
    }

    /// Runs one phase. Nil passes the request on.
    private mutating func step(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) -> Outcome? {
        let port = client.port
        switch cursor {
        case .method:
            if head.method == .connect { throw HTTPError(status: 501, reason: "CONNECT is not supported") }
            if !origin.isRelayed, !origin.isCheck { try port.entrances.roles.checkClient(head, bytes) }
            if TokenStatus.isAsked(head, bytes), try answersStatus(client, head, bytes) { return .awaitAnswer }
        case .loginSteps:
            guard let login = port.authentications.visitors.login, !origin.isCheck else { break }
            return LoginSteps.outcome(client, head, bytes, origin, login)
        case .origin:
            return try findOrigin(head, bytes, client)
        case .match:
            if mustSearch, !target.search(port, ask: { client.router.lookUp($0, for: client) }) { return .awaitAnswer }
        case .identity:
            guard origin.needsAdmission else { break }
            let policy = policy(port)
            if let policy, policy.mayExcuseToken { return try checkTokenUnlessExcused(policy, head, bytes, port) }
            token = try checkToken(head, bytes, port, for: target.endpoint, policy)
        case .address:
            guard origin.needsAdmission else { break }
            // The connection may be older than the port's address lists.
            if port.authentications.tenants.hasUsers, !port.entrances.mayConnect(.proxy, origin.peer) { throw TenantTable.notAllowed }
            address = origin.client(head, bytes, port.entrances).ip
            guard let tenant = target.tenant else { break }
            guard tenant.proxyAccess.admits(address) else { throw TenantTable.notAllowed }
            if tenant.isSuspended { throw TenantTable.suspended(status: 403) }
        case .kind:
            if target.tcp == nil, refusesOtherKinds(port), let endpoint = target.endpoint { try Self.checkKind(of: endpoint.name, port) }
        case .quota:
            guard origin.needsAdmission else { break }
            try draw(token?.permission.quotas ?? addressQuota(head, bytes, port), port)
        case .ambiguity:
            guard case .severalTenants? = target.choice else { break }
            port.telemetry.accessLog.warnOfTenants(target.endpoint?.name ?? "", port.context.loop.now)
            return .unroutable(.noAgent)
        case .rules:
            guard let policy = policy(port) else { break }
            affinity = policy.affinity
            return try checkRules(policy, client, head, bytes)
        case .ownerQuota:
            if origin.needsAdmission { try drawFromOwner(port) }
        case .forwardAuth:
            guard let visit, visit.policy.pinsClient, !origin.isOurs, !origin.isCheck else { break }
            if try ForwardCheck.startNext(visit, client, head, bytes, origin, target) { return .awaitAnswer }
        case .pace:
            return try keepPace(client)
        case .localAnswer:
            if let answer = target.course?.answer(head, bytes) { return .answer(answer) }
            if let line = StrippedPrefix.slashRedirect(target.routed, head, bytes) { return .answer(OwnAnswer(status: 302, fields: line)) }
            if origin.needsAdmission { try CDNLoop.check(head, bytes) }
            guard origin.needsAdmission, MaxForwards.isSpent(head, bytes) else { break }
            let status = MaxForwards.status(for: head.method)
            return .respond(status: status, error: status == 200 ? nil : "Max-Forwards: 0 ends this request here")
        case .cpu:
            guard !origin.isCheck, port.overload.requests.delays(client, to: target.endpoint) else { break }
            cursor = .memory
            return .awaitAnswer
        case .memory:
            if client.hasBodyToSend || head.upgradePresent, !origin.namesClient(port.entrances) {
                port.overload.memory.expectUpload(from: client.channel, to: target.endpoint)
            }
            try port.overload.memory.admit(address, to: target.endpoint)
            guard client.http2 != nil, try port.overload.streams.delays(client, to: target.endpoint) else { break }
            cursor = .end
            return .awaitAnswer
        case .end:
            if let course = target.course { return begin(course, client, head, bytes) }
            guard let endpoint = target.endpoint else { preconditionFailure("the origin phase names an endpoint or throws") }
            return .admitted(Admitted(endpoint, origin, isUnknown: mustSearch && target.choice == AskedName.Choice.none))
        }
        return nil
    }

    @inline(never)
    private mutating func checkRules(_ policy: EndpointPolicy, _ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>)
        throws(HTTPError) -> Outcome?
    {
        let caller = Caller(identity: token?.permission.identity, isInvite: token?.permission.isInvite == true, user: userLogin?.user)
        let applied = path.map(policy.onPath) ?? policy
        return try RuleCheck(client.port, origin, target).run(applied, client, head, bytes, caller: caller, visit: &visit)
    }

    /// Whether an HTTP request must not reach an agent with a TCP, TLS or UDP listener.
    func refusesOtherKinds(_ port: ProxyPort) -> Bool {
        port.config.visitors.refusesOtherKinds || target.tenant?.visitorAccess.opensOnlyHTTP(at: port.config) == true
    }

    /// Refuses HTTP for an endpoint whose agents serve something else.
    private static func checkKind(of endpoint: String, _ port: ProxyPort) throws(HTTPError) {
        guard port.claimTable.kind(of: endpoint) ?? .http != .http else { return }
        throw HTTPError(status: 403, reason: "not an http endpoint", cause: .wrongKind)
    }

    // MARK: Origin

    /// A node's proof covers the endpoint's name, so this phase reads the name too.
    private mutating func findOrigin(_ head: borrowing Head, _ bytes: Span<UInt8>, _ client: ProxyConnection) throws(HTTPError) -> Outcome?
    {
        let port = client.port
        let claimsNode = head.contains(.xPikoNode) || head.contains(.xPikoForward)
        try readName(head, bytes, isOurs: origin.isRelayed || origin.isCheck || claimsNode, port)
        if claimsNode, let endpoint = target.endpoint {
            origin.hop = port.judgeHop(head, bytes, endpoint, from: origin)
            origin.node = NodeHash.sender(head, bytes)
            // That node has removed the client's token, so only that node can admit the request.
            if origin.hop == .stale, tokens(port).isEnabled { return .unroutable(.backToNode) }
            if origin.hop != .none, let meant = OwnerTag(head, bytes), let owner = target.owner(port), meant != owner {
                return .unroutable(.backToNode)
            }
            if !origin.isOurs {
                target = EndpointResolver()
                try readName(head, bytes, isOurs: false, port)
            }
        }
        // Before any guard, because a browser reconnects only after a 421.
        if port.config.passthrough.isEnabled, client.isSecure, !origin.isOurs { try ServerNames(port).checkRequest(head, bytes, target) }
        mustSearch = !origin.isOurs && !origin.isCheck && target.allowSimilar(head, port)
        // A search needs a token, unless it must first find the tenant whose keys apply.
        if mustSearch, target.asked?.findsTenant != true { try checkAnyToken(head, bytes, port) }
        return nil
    }

    private mutating func readName(_ head: borrowing Head, _ bytes: Span<UInt8>, isOurs: Bool, _ port: ProxyPort) throws(HTTPError) {
        do throws(HTTPError) {
            try target.read(head, bytes, isOurs: isOurs, last: last, port)
        } catch {
            // Check the token first, so that errors don't leak to unauthenticated clients.
            if !origin.isRelayed { try checkAnyToken(head, bytes, port) }
            throw error
        }
    }

    // MARK: Identity

    private func tokens(_ port: ProxyPort) -> PortAuthentication { Self.tokens(of: target.tenant, isStream: target.tcp != nil, port) }

    /// The keys that judge a client. A public tenant has none, which opens its HTTP. Its streams need the port's token.
    private static func tokens(of tenant: Tenant?, isStream: Bool, _ port: ProxyPort) -> PortAuthentication {
        guard let own = tenant?.proxy, own.isEnabled || !isStream else { return port.authentications.proxy }
        return own
    }

    private func ofTenant(_ endpoint: Endpoint?) -> TenantTarget? { target.tenant.map { ($0, endpoint) } }

    private func policy(_ port: ProxyPort) -> EndpointPolicy? { port.authentications.visitors.policy(of: target.endpoint, target.tenant) }

    private static func waivesToken(_ policy: EndpointPolicy?, _ tenant: Tenant?, isStream: Bool, _ port: ProxyPort) -> Bool {
        // A browser can't send a token, so a login takes its place. A port that a mistake has closed stays closed.
        if policy?.waivesToken == true, !(tenant?.proxy ?? port.authentications.proxy).isClosed { return true }
        return port.config.visitors.isHTTPPublic && policy?.requiresToken != true && !isStream && tenant == nil
    }

    /// Whether a request without a token is refused.
    static func needsToken(_ policy: EndpointPolicy?, _ tenant: Tenant?, isStream: Bool, _ port: ProxyPort) -> Bool {
        if waivesToken(policy, tenant, isStream: isStream, port) { return false }
        return policy?.requiresToken == true || tokens(of: tenant, isStream: isStream, port).isEnabled
    }

    /// For a request whose endpoint is not settled. Where a rule may excuse the token, `identity` decides alone.
    private mutating func checkAnyToken(_ head: borrowing Head, _ bytes: Span<UInt8>, _ port: ProxyPort) throws(HTTPError) {
        let policy = policy(port)
        if policy?.mayExcuseToken != true { _ = try checkToken(head, bytes, port, for: nil, policy) }
    }

    /// A preflight needs no token, and neither may an excepted path or a user.
    @inline(never)
    private mutating func checkTokenUnlessExcused(_ whole: EndpointPolicy, _ head: borrowing Head, _ bytes: Span<UInt8>, _ port: ProxyPort)
        throws(HTTPError) -> Outcome?
    {
        if let answer = whole.crossOrigin?.answer(toPreflight: head, bytes) {
            try draw(addressQuota(head, bytes, port), port)
            return .answer(answer)
        }
        if whole.hasExceptPaths, target.tcp == nil { path = RuleCheck(port, origin, target).servicePath(head, bytes) }
        let policy = path.map(whole.onPath) ?? whole
        if policy.hasOrUserRule { return try checkTokenOrUser(policy, head, bytes, port) }
        // On an excepted path, a user's login still counts as the tenant's token.
        if whole.hasOrUserRule, Self.needsToken(policy, target.tenant, isStream: false, port) {
            return try checkTokenOrUser(whole, head, bytes, port)
        }
        token = try checkToken(head, bytes, port, for: target.endpoint, policy)
        return nil
    }

    /// The session comes first, because a browser's `Authorization` is meant for the service.
    @inline(never)
    private mutating func checkTokenOrUser(_ policy: EndpointPolicy, _ head: borrowing Head, _ bytes: Span<UInt8>, _ port: ProxyPort)
        throws(HTTPError) -> Outcome?
    {
        let check = UserLoginCheck(policy, target, port, head, bytes)
        userLogin = check?.login
        do throws(HTTPError) {
            token = userLogin == nil ? try checkToken(head, bytes, port, for: target.endpoint, policy) : nil
            return nil
        } catch {
            guard error.status != 429, let outcome = check?.outcome(from: origin, head, bytes) else { throw error }
            return outcome
        }
    }

    /// Without an endpoint, any valid token passes. A failure counts against the rate of the client's address.
    private mutating func checkToken(
        _ head: borrowing Head, _ bytes: Span<UInt8>, _ port: ProxyPort, for endpoint: Endpoint?, _ policy: EndpointPolicy?
    ) throws(HTTPError) -> AcceptedToken? {
        if Self.waivesToken(policy, target.tenant, isStream: target.tcp != nil, port) { return nil }
        do throws(HTTPError) {
            if policy?.requiresToken == true, let endpoint, !tokens(port).isEnabled {
                // A public tenant has no keys of its own.
                let all = port.authentications
                guard let permission = try all.proxy.authorise(head, bytes, endpoint: endpoint.bytes, all, at: ofTenant(endpoint)) else {
                    throw HTTPError(status: 401, reason: "missing authorization", cause: .tokenMissing, hint: "the server needs proxy.auth")
                }
                return AcceptedToken(permission)
            }
            guard let endpoint else {
                try tokens(port).authenticate(head, bytes, port.authentications, at: ofTenant(nil))
                return nil
            }
            // A tenant's own tokens name its endpoints without the tenant.
            let name = tokens(port) === port.authentications.proxy ? endpoint.bytes : endpoint.ownBytes
            let permission = try tokens(port).authorise(head, bytes, endpoint: name, port.authentications, at: ofTenant(endpoint))
            return permission.map(AcceptedToken.init)
        } catch {
            try draw(addressQuota(head, bytes, port), port)
            throw error
        }
    }

    /// The request ends here if this returns true. A failure counts against the rate of the client's address.
    private mutating func answersStatus(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) -> Bool {
        let port = client.port
        guard !origin.isRelayed, !origin.isCheck else { return false }
        do throws(HTTPError) {
            return try port.tokenStatus?.answers(client: client, bytes, from: origin.client(head, bytes, port.entrances).ip) == true
        } catch {
            try draw(addressQuota(head, bytes, port), port)
            throw error
        }
    }

    // MARK: Quota and pace

    func ownerQuotas(_ port: ProxyPort) -> OwnerQuotas? {
        target.tenant?.visitorQuotas ?? port.authentications.users.quotas(of: target.endpoint)
    }

    /// The quota of a request without a valid token (`proxy.limits.max_request_rate_per_ip`), or nothing.
    private func addressQuota(_ head: borrowing Head, _ bytes: Span<UInt8>, _ port: ProxyPort) -> [Quota] {
        port.config.strangerRateMax > 0 && !origin.isOurs ? addressQuota(of: origin.client(head, bytes, port.entrances).ip, port) : []
    }

    private func addressQuota(of address: IPAddress?, _ port: ProxyPort) -> [Quota] {
        let rate = port.config.strangerRateMax
        guard rate > 0, let address, !port.entrances.isTrusted(address) else { return [] }
        return [Quota(subject: port.authentications.subject(of: address), limits: QuotaLimits(requestRate: UInt32(rate)))]
    }

    /// After the rules, so that refused strangers cost the owner nothing. Before forward auth, so that its questions stay bounded.
    private mutating func drawFromOwner(_ port: ProxyPort) throws(HTTPError) {
        if let quotas = ownerQuotas(port)?.requests { try draw(quotas, port) }
    }

    private mutating func draw(_ quotas: [Quota], _ port: ProxyPort) throws(HTTPError) {
        if quotas.isEmpty { return }
        do throws(QuotaRefusal) {
            let earlier = exchange(&drawn, with: QuotaHold())
            drawn = try port.quotas.draw(quotas, after: earlier, now: port.context.loop.now.nanoseconds)
        } catch {
            if let endpoint = countedEndpoint { port.telemetry.usage?.add(endpoint, .refusedByQuota) }
            switch error {
            case .streams:
                port.telemetry.refusedByQuota(.refusedQuotaStreams)
                throw HTTPError(status: 429, reason: "too many streams", cause: .streamLimit)
            case .requests, .noRoom:
                port.telemetry.refusedByQuota(.refusedQuotaRequests)
                throw HTTPError(status: 429, reason: "too many requests", cause: .requestLimit)
            }
        }
    }

    /// Sets the pace of the bodies. The request waits first if its owner is ahead of its byte rate.
    private mutating func keepPace(_ client: ProxyConnection) throws(HTTPError) -> Outcome? {
        guard !origin.isOurs, !origin.isCheck, let rate = ownerQuotas(client.port)?.byteRate else {
            client.pace = nil
            return nil
        }
        let port = client.port
        let known = (client.pace as? TenantPace).flatMap { $0.rate == rate ? $0 : nil }
        let pace = known ?? TenantPace(rate, port.quotas, port.context.loop, port.telemetry)
        client.pace = pace
        let pause = hasPaused ? .zero : pace.pause
        guard pause > .zero else { return nil }
        guard pause <= TenantPace.pauseMax else { throw HTTPError(status: 429, reason: "too many bytes", cause: .byteLimit) }
        port.telemetry.transferSlowed()
        hasPaused = true
        return .wait(pause)
    }
}
