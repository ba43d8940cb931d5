// Applies an endpoint's rules to one request (docs/rules.md). The worker that has the client checks them. Every later worker and node
// demands the proof of that, so a version without rules can't lead around them.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoText
import PikoTransport
import PikoWire

/// The checks of one request whose endpoint is known.
struct RuleCheck {
    private let port: ProxyPort
    private let origin: Origin
    private let target: EndpointResolver

    static let tooMany = HTTPError(status: 429, reason: "too many requests", cause: .requestLimit)
    static let unproven = HTTPError(
        status: 503, reason: "the endpoint's rules were not checked", cause: .rulesUnproven,
        hint: "give all nodes the same version, rules and cluster key")
    private static let ownerClosed = HTTPError(
        status: 403, reason: "the endpoint's owner is closed", cause: .addressDenied, hint: "piko server status problems says why")
    private static let rulesLost = HTTPError(
        status: 403, reason: "the server has lost its access rules", cause: .addressDenied, hint: "see piko server status problems")
    private static let loginRequired = HTTPError(
        status: 401, reason: "login required", cause: .loginRequired, hint: "open the site in a browser to log in")
    static let crossOrigin = HTTPError(status: 403, reason: "request from another origin", cause: .crossOrigin)
    private static let noProvider = HTTPError(status: 503, reason: "login is not configured", cause: .loginUnavailable)
    private static let twoProviders = HTTPError(
        status: 503, reason: "the endpoint's rules name two providers", cause: .loginUnavailable,
        hint: "name the operator's provider in the tenant's rule")
    /// How often a request looks whether its version of the rules has arrived.
    private static let retryTime = Duration.milliseconds(25)
    private static let identityNames = ["x-piko-user", "x-piko-email"].map(FieldEdits.name)

    init(_ port: ProxyPort, _ origin: Origin, _ target: EndpointResolver) {
        self.port = port
        self.origin = origin
        self.target = target
    }

    private var login: LoginKeys? { port.authentications.visitors.login }

    /// Returns nil if the request passes. Sets `visit` unless nothing about the request has to change.
    func run(
        _ policy: EndpointPolicy, _ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>, caller: Caller,
        visit made: inout Visit?
    ) throws(HTTPError) -> RequestPhases.Outcome? {
        if target.tcp != nil, refusesStreams(policy) { throw .onlyHTTP }
        if let timeout = policy.timeout { ExchangeRules.limit(client, responseTimeout: timeout) }
        if head.isChunked { ExchangeRules.drop(client, requestTrailers: TrailerFilter(names: policy.droppedNames)) }
        var edits = FieldEdits()
        edits.ruledTrace = policy.ruledTrace
        let isClient = !origin.isOurs && !origin.isCheck
        let cookie = strip(head, bytes, names: isClient ? policy.droppedNames : [], policy, into: &edits)
        let proof = VisitProof.read(head, bytes, origin, port.hopProof)
        if origin.isOurs, !policy.rules.isEmpty {
            // A sibling has this node's configuration, give or take a moment.
            let digest = proof?.digest ?? "-"
            let isProven = origin.isRelayed ? digest != "-" : digest == policy.digest
            switch isProven ? .pass : verdict(onOther: proof, policy, client, head, bytes) {
            case .pass: break
            case .wait: return .wait(Self.retryTime)
            case .refuse: throw Self.unproven
            }
        }
        guard !policy.rules.isEmpty || !edits.dropped.isEmpty || proof != nil else { return nil }
        if isClient, !policy.addedLines.isEmpty { edits.added += policy.addedLines }
        let visit = Visit(policy, address: proof?.address ?? origin.client(head, bytes, port.entrances).ip, edits: edits)
        made = visit
        if let proof { visit.visitor = proof.visitor }
        guard isClient else { return nil }
        if policy.hasExceptPaths, policy.rules.contains(where: \.isExcepted) { visit.isStranger = true }
        if policy.restrictsAddresses {
            for rule in policy.rules where !rule.access.admits(visit.address) {
                if rule.source == .lost { throw Self.rulesLost }
                throw rule.source == .former ? Self.ownerClosed : TenantTable.notAllowed
            }
        }
        if policy.hasJWT, let endpoint = target.endpoint {
            try AccessTokenCheck.run(visit, head, bytes, at: endpoint, port.authentications)
        }
        let session = login.flatMap { SessionLookup(keys: $0, policy: policy, target: target, port: port).find(own: cookie, head, bytes) }
        if let outcome = try checkLogin(visit, session, head, bytes) { return outcome }
        if let bytesMax = policy.bodyBytesMax {
            if head.contentLength ?? 0 > UInt64(bytesMax) { throw ExchangeRules.bodyTooLarge }
            if head.isChunked { ExchangeRules.limit(client, chunkedBytes: bytesMax) }
        }
        if !policy.subjectLineStarts.isEmpty { caller.addSubjectLines(to: visit) }
        if policy.pinsClient { try drawRates(visit, caller) }
        return nil
    }

    /// The sender has checked other rules than this worker's, or none.
    private func verdict(
        onOther proof: VisitProof?, _ policy: EndpointPolicy, _ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>
    ) -> RuleTransition.Verdict {
        guard origin.isRelayed || origin.isNode, let endpoint = target.endpoint else { return .refuse }
        if proof == nil, head.contains(.xPikoCredential) { return .refuse }
        let address = proof?.address ?? origin.client(head, bytes, port.entrances).ip
        let applied = policy.hasExceptPaths && target.tcp == nil ? policy.onPath(servicePath(head, bytes)) : policy
        guard applied.rules.allSatisfy({ $0.access.admits(address) }) else { return .refuse }
        if policy.transition == nil {
            policy.transition = RuleTransition(former: port.authentications.visitors.history.digests(of: endpoint.name, besides: policy))
        }
        let hasOnlyLists = !policy.needsHTTP && !policy.requiresToken && !policy.pinsClient
        let verdict = policy.transition?.verdict(
            on: proof?.digest ?? "-", isAdmittedHere: hasOnlyLists, arrived: client.summary.started, now: port.context.loop.now)
        return verdict ?? .refuse
    }

    /// Like `run`, for a client of a TCP port, or one whose TLS is passed through.
    func runRaw(_ policy: EndpointPolicy) throws(HTTPError) -> Visit {
        if refusesStreams(policy) || policy.requiresToken { throw .onlyHTTP }
        for rule in policy.rules where !rule.access.admits(origin.peer.ip) { throw TenantTable.notAllowed }
        let visit = Visit(policy, address: origin.peer.ip)
        try drawRates(visit, Caller(identity: nil, isInvite: false, user: nil))
        return visit
    }

    /// One stream to an HTTP listener could carry any number of requests, so a rate permits streams only if the agents announce TCP or TLS.
    private func refusesStreams(_ policy: EndpointPolicy) -> Bool {
        policy.needsHTTP || policy.pinsClient && !origin.isOurs && target.endpoint.flatMap { port.claimTable.kind(of: $0.name) } == nil
    }

    // MARK: Fields

    /// Drops the named fields, the identity fields and our cookies. Returns the place of the endpoint's session cookie.
    private func strip(
        _ head: borrowing Head, _ bytes: Span<UInt8>, names: [[UInt8]], _ policy: EndpointPolicy, into edits: inout FieldEdits
    )
        -> Range<Int>?
    {
        let (isReserving, hasNames) = (login != nil, !names.isEmpty)
        var session: Range<Int>?
        for field in head.fields {
            let isDropped = hasNames && FieldEdits.isNamed(field, bytes, anyOf: names) || isReserving && Self.isIdentity(field, bytes)
            var (hasOurs, hasOthers) = (false, false)
            if isReserving, field.known == .cookie {
                LoginCookie.forEach(in: field.value, bytes) { pair in
                    guard LoginCookie.isOurs(bytes, pair) else { return hasOthers = true }
                    hasOurs = true
                    session = session ?? LoginCookie.value(of: policy.cookieName, in: pair, bytes)
                }
            }
            if isDropped || hasOurs { edits.dropped.append(field.name.lowerBound) }
            guard hasOurs, hasOthers, !isDropped, !field.isConnectionNamed else { continue }
            LoginCookie.appendOthers(in: field.value, bytes, to: &edits.added)
        }
        return session
    }

    private static func isIdentity(_ field: HeaderField, _ bytes: Span<UInt8>) -> Bool {
        ASCII.lowercased(bytes[field.name.lowerBound]) == UInt8(ascii: "x") && FieldEdits.isNamed(field, bytes, anyOf: identityNames)
    }

    // MARK: Login

    private func checkLogin(_ visit: Visit, _ session: Session?, _ head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError)
        -> RequestPhases.Outcome?
    {
        let isForgeable = session != nil && BrowserRequest.isForgeable(head, bytes)
        if isForgeable { visit.isForgeable = true }
        let isRevoked = session?.visitor.isRevoked(port.authentications.revoked, tenant: target.endpoint?.tenant ?? []) ?? false
        var isKnown = !isForgeable && !isRevoked
        if isKnown, let session, session.verdict(of: visit.policy) == true {
            visit.visitor = session.visitor
            return nil
        }
        var (isAdmitted, isSkipped) = (false, false)
        for rule in visit.policy.rules where rule.hasLogin {
            let isOptional = rule.isExcepted || visit.skippedLogins.contains { $0 === rule }
            let hasProvider = rule.config.login.provider == visit.policy.provider
            guard hasProvider || isOptional else { throw Self.twoProviders }
            if hasProvider, isKnown, let session, rule.admits(session.visitor) {
                isAdmitted = true
                continue
            }
            if isOptional {
                isSkipped = true
                continue
            }
            // On a public path, a visitor whom the rule does not admit is anonymous.
            if isPublic(rule, head, bytes) {
                isKnown = false
                visit.isStranger = true
                continue
            }
            if visit.isForgeable { throw Self.crossOrigin }
            guard let session, isRevoked || session.groupsDigest == visit.policy.groupsDigest else {
                return demandLogin(visit.policy.provider, head, bytes)
            }
            visit.visitor = session.visitor
            return deny(session.visitor, head, bytes)
        }
        // The service must not take a visitor whom no login admits for one of its people.
        if isKnown, isAdmitted || !isSkipped { visit.visitor = session?.visitor }
        // Otherwise an agent's rule would ask for one login after another.
        guard isRevoked, visit.policy.provider == nil, let session else { return nil }
        return deny(session.visitor, head, bytes)
    }

    /// Judges the path that the service gets, and nothing else of the request.
    func isPublic(_ rule: PreparedRule, _ head: borrowing Head, _ bytes: Span<UInt8>) -> Bool {
        !rule.config.login.publicPaths.isEmpty && rule.isPublic(path: servicePath(head, bytes))
    }

    /// The path that this server sends to the agent.
    func servicePath(_ head: borrowing Head, _ bytes: Span<UInt8>) -> [UInt8] {
        var sent = ByteBuffer()
        HeadWriter.writeTarget(head, bytes, routed: target.routed, into: &sent)
        return Array([UInt8](copying: sent.span).prefix { $0 != UInt8(ascii: "?") })
    }

    func demandLogin(_ provider: String?, _ head: borrowing Head, _ bytes: Span<UInt8>) -> RequestPhases.Outcome {
        guard let login, let provider = login.provider(named: provider) else { return .refuse(Self.noProvider) }
        // The page asks for a reload, which must not send another site's form with the visitor's session.
        if head.method == .post, ErrorPage.isWanted(head, bytes), !BrowserRequest.isCrossOrigin(head, bytes) {
            return .answer(LoginPage.formNotSent(from: BrowserRequest.ownReferrer(head, bytes) ?? "/"))
        }
        guard BrowserRequest.isPageLoad(head, bytes) else { return .refuse(Self.loginRequired) }
        return .answer(LoginSteps(login, port).begin(head, bytes, target, provider: provider))
    }

    func deny(_ visitor: Visitor, _ head: borrowing Head, _ bytes: Span<UInt8>) -> RequestPhases.Outcome {
        ErrorPage.isWanted(head, bytes)
            ? .answer(LoginPage.denied(visitor)) : .refuse(HTTPError(status: 403, reason: "visitor not allowed", cause: .loginDenied))
    }

    /// What the client gets after an agent's refusal. Nil: the agent's own answer.
    func outcome(ofAgent cause: FailureCause, _ visit: Visit?, _ head: borrowing Head, _ bytes: Span<UInt8>) -> RequestPhases.Outcome? {
        switch (cause, visit?.visitor) {
        case (.loginRequired, nil):
            visit?.isForgeable == true ? .refuse(Self.crossOrigin) : demandLogin(visit?.policy.provider, head, bytes)
        case (.loginRequired, _): .refuse(Self.unproven)
        case (.loginDenied, let visitor?): deny(visitor, head, bytes)
        case (.addressDenied, _): .refuse(TenantTable.notAllowed)
        default: nil
        }
    }

    // MARK: Rates

    /// The visitor's own rate comes first, so that its refused requests cost the others nothing.
    private func drawRates(_ visit: Visit, _ caller: Caller) throws(HTTPError) {
        guard let endpoint = target.endpoint else { return }
        guard caller.drawRate(visit, at: endpoint, port) else { throw Self.tooMany }
        guard let rate = visit.policy.requestRateMax else { return }
        guard var hold = Self.draw(QuotaLimits(requestRate: UInt32(rate)), of: [1] + endpoint.bytes, port) else { throw Self.tooMany }
        port.quotas.giveBack(&hold)
    }

    /// Counts one request against limits that all workers of the node share. Returns nil if one is reached.
    static func draw(_ limits: QuotaLimits, of name: [UInt8], _ port: ProxyPort) -> QuotaHold? {
        let quota = Quota(subject: port.authentications.subject(ofRule: name), limits: limits)
        guard let hold = try? port.quotas.draw([quota], now: port.context.loop.now.nanoseconds) else {
            port.telemetry.refusedByQuota(.refusedQuotaRequests)
            return nil
        }
        return hold
    }
}
