// The two steps of a login that run at the login host: the way to the provider, and the way back.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoHelperJobs
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoText
import PikoTransport
import PikoWire

/// Answers one request at the login host.
struct LoginHost {
    private let keys: LoginKeys
    private let port: ProxyPort
    private let query: [String: String]
    private let cookies: [String: String]
    private let now = SystemClock.unixSeconds

    private static let ticketSeconds: UInt64 = 60
    /// For the callbacks of one address. Each starts a process or writes a log line.
    private static let redeemLimits = QuotaLimits(streams: 4, requestRate: 20)

    init(_ keys: LoginKeys, _ port: ProxyPort, _ head: borrowing Head, _ bytes: Span<UInt8>) {
        self.keys = keys
        self.port = port
        query = BrowserRequest.query(head, bytes)
        cookies = LoginCookie.all(head, bytes)
    }

    /// Sends the visitor to the provider.
    func authorise(_ client: ProxyConnection) -> RequestPhases.Outcome {
        guard let (request, _) = keys.request(in: query["request"], .request, now: now),
            let provider = keys.provider(named: request.provider)?.config
        else { return .answer(LoginPage.expired()) }
        return redirect(client, request, to: provider, isRetry: false)
    }

    private func policy(_ request: LoginRequest) -> EndpointPolicy { port.authentications.visitors.policy(named: request.endpoint) }

    private func wantsGroupsScope(_ request: LoginRequest, _ provider: LoginProvider) -> Bool {
        provider.scopes.isEmpty && policy(request).rules.contains { !$0.config.login.groups.isEmpty }
    }

    /// `isRetry`: the provider has refused the scope `groups`. One more field in `state` says so.
    private func redirect(_ client: ProxyConnection, _ request: LoginRequest, to provider: LoginProvider, isRetry: Bool)
        -> RequestPhases.Outcome
    {
        ask(LoginQuestion(provider: provider.id), for: client) { url, details in
            guard let url, LoginProvider.isSafe(url) else { return LoginPage.unavailable(again: request.url) }
            let (binding, verifier, nonce) = (BrowserBinding.state.bind(cookies), LoginKeys.randomText(), LoginKeys.randomText())
            let state = request.shortened(to: ReturnCookie.inlineBytesMax).fields + [binding.secret, verifier, nonce]
            let addsGroups = !isRetry && details.offersGroupsScope && wantsGroupsScope(request, provider)
            var parameters = [
                ("response_type", "code"), ("client_id", provider.clientID), ("redirect_uri", keys.config.callbackURL),
                ("scope", addsGroups ? "\(provider.scope) groups" : provider.scope), ("nonce", nonce), ("code_challenge_method", "S256"),
                ("code_challenge", LoginKeys.text(SHA256.hash(verifier))),
                ("state", keys.seal(.state, isRetry ? state + ["retry"] : state, until: now + LoginRequest.seconds)),
            ]
            if request.asksAgain { parameters.append(("prompt", provider.isGoogle ? "select_account" : "login")) }
            return LoginPage.redirect(
                to: url + (url.contains("?") ? "&" : "?") + PercentText.query(parameters),
                cookies: binding.lines + ReturnCookie(keys: keys, nonce: nonce).lines(keeping: request.target, beside: cookies, now: now))
        }
    }

    /// Takes the provider's answer, and sends the visitor back with a ticket.
    func redeem(_ client: ProxyConnection, from address: IPAddress?) -> RequestPhases.Outcome {
        guard case (var request, let secrets)? = keys.request(in: query["state"], .state, now: now), secrets.count >= 3,
            let provider = keys.provider(named: request.provider)
        else { return .answer(LoginPage.expired()) }
        guard BrowserBinding.state.holds(secrets[0], cookies) else {
            return .answer(LoginPage.failed("It began in another browser, or with cookies turned off.", again: request.url))
        }
        guard var hold = RuleCheck.draw(Self.redeemLimits, of: [0] + (address?.source.bytes ?? []), port) else {
            return .refuse(RuleCheck.tooMany)
        }
        let cookie = ReturnCookie(keys: keys, nonce: secrets[2])
        let target = cookie.target(in: cookies, now: now)
        request.target = target ?? request.target
        if let reason = refusal(by: provider.config) {
            if !hold.isEmpty { port.quotas.giveBack(&hold) }
            warn("a login failed at the provider", request, reason)
            // A provider may list a scope that it denies to this client.
            if query["error"] == "invalid_scope", secrets.count == 3, wantsGroupsScope(request, provider.config) {
                return redirect(client, request, to: provider.config, isRetry: true)
            }
            return .answer(LoginPage.failed("The identity provider refused it.", again: request.url))
        }
        let policy = policy(request)
        var question = LoginQuestion(provider: request.provider, code: query["code"] ?? "", verifier: secrets[1], nonce: secrets[2])
        question.groups = policy.rules.flatMap(\.config.login.groups)
        return ask(question, for: client, holding: hold) { [request] text, details in
            guard let identity = text.flatMap(LoginIdentity.init(text:)) else { return LoginPage.unavailable(again: request.url) }
            var answer = ticket(for: identity, details, request, provider, policy)
            if target != nil { answer.fields += cookie.deletion.utf8 }
            return answer
        }
    }

    /// Nil if the callback has a code to redeem.
    private func refusal(by provider: LoginProvider) -> String? {
        if let error = query["error"] {
            return query["error_description"].map { "\(error): \($0.split(separator: "+").joined(separator: " "))" } ?? error
        }
        // RFC 9207: all providers share this callback, so a code must come from the one that was asked.
        if let issuer = query["iss"], issuer != provider.issuer { return "the callback names another issuer: \(issuer)" }
        let code = (query["code"] ?? "").utf8
        return (1...4_096).contains(code.count) && code.allSatisfy { $0 > 0x20 && $0 < 0x7f } ? nil : "the callback has no valid code"
    }

    private func ticket(
        for identity: LoginIdentity, _ details: LoginDetails, _ request: LoginRequest, _ provider: LoginKeys.Provider,
        _ policy: EndpointPolicy
    ) -> OwnAnswer {
        let visitor = Visitor(
            subject: identity.subject, email: identity.email, domain: identity.domain,
            groups: policy.rules.compactMap { $0.group(among: identity.groups) })
        let advice = MissingClaims.advice(for: visitor, details, policy)
        if let failure = details.userinfoFailure {
            warn(advice.isEmpty ? "a login goes on without userinfo" : "a login failed at the provider", request, "userinfo: \(failure)")
            // A session without those claims would lock the visitor out until it ends.
            if !advice.isEmpty { return LoginPage.unavailable(again: request.url) }
        }
        if identity.lacksGroups, policy.rules.contains(where: { !$0.config.login.groups.isEmpty && !$0.admits(visitor) }) {
            warn("a login lacks a claim", request, "the visitor has too many groups; use application roles and groups_claim", visitor)
            return LoginPage.failed(
                "You are in more groups than your identity provider reports. Ask the operator to use application roles.")
        }
        for sentence in advice { warn("a login lacks a claim", request, sentence, visitor) }
        let began = SystemClock.unixSeconds
        let session = Session(
            provider: provider.mark, terms: provider.terms, host: request.host, endpoint: Array(request.endpoint.utf8), began: began,
            groupsDigest: policy.groupsDigest, visitor: visitor)
        let ticket = keys.seal(.ticket, request.fields + session.fields, until: began + Self.ticketSeconds)
        return LoginPage.redirect(to: "https://\(request.authority)/_piko/session?ticket=\(ticket)")
    }

    private func warn(_ message: StaticString, _ request: LoginRequest, _ reason: String, _ visitor: Visitor? = nil) {
        port.telemetry.log.warn(.proxy, message) {
            $0.field("provider", request.provider)
            $0.field("endpoint-id", request.endpoint)
            if let visitor { $0.field("visitor", visitor.name) }
            $0.field("err", ProviderText.shown(reason))
        }
    }

    /// The client may leave while the supervisor works.
    private func ask(
        _ question: LoginQuestion, for client: ProxyConnection, holding hold: QuotaHold = QuotaHold(),
        then answer: @escaping (String?, LoginDetails) -> OwnAnswer
    ) -> RequestPhases.Outcome {
        port.authentications.visitors.questions.ask(question) { [weak client, started = client.summary.started] value in
            var hold = hold
            if !hold.isEmpty { port.quotas.giveBack(&hold) }
            guard let client, client.isRouting, client.summary.started == started else { return }
            let lines = value?.split(separator: "\n").map(String.init) ?? []
            answer(lines.first, LoginDetails(text: lines.dropFirst().first ?? "")).send(on: client)
        }
        return .awaitAnswer
    }
}
