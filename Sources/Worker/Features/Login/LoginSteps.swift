// The steps of a login. Each may run at another node, because the browser carries everything, sealed.
//
//     endpoint's host    any page         sets the visit cookie        ──request──►
//     login host         /_piko/login     sets the browser cookie      ──state────►  the provider
//     login host         /_piko/callback  has the code redeemed        ──ticket───►
//     endpoint's host    /_piko/session   sets the session cookie      ───────────►  the page

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoHelperJobs
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoText
import PikoTransport
import PikoWire

/// What a visitor asked for before the login.
private struct Wish {
    var provider: String
    /// With its port. The configuration names it as a host of the endpoint.
    var authority: String
    var endpoint: String
    var target: String
    /// The value of the visit cookie.
    var visit: String
    var asksAgain: Bool

    static let fieldCount = 6

    var fields: [String] { [provider, authority, endpoint, target, visit, asksAgain ? "1" : ""] }
    /// Always absolute, so that a target such as //example.com stays a path.
    var url: String { "https://\(authority)\(target)" }
    var host: [UInt8] { Array(authority.utf8.prefix { $0 != UInt8(ascii: ":") }) }
}

extension Wish {
    init?(_ fields: [String]) {
        guard fields.count >= Self.fieldCount else { return nil }
        self.init(
            provider: fields[0], authority: fields[1], endpoint: fields[2], target: fields[3], visit: fields[4],
            asksAgain: !fields[5].isEmpty)
    }
}

/// Answers one request of a login.
struct LoginSteps {
    private let keys: LoginKeys
    private let port: ProxyPort
    private let now = SystemClock.unixSeconds

    /// For the visitor at the provider, and for the way back from there.
    private static let loginSeconds: UInt64 = 900
    private static let ticketSeconds: UInt64 = 60
    /// A longer target would not fit into `state`; the visitor then returns to its path, or to "/".
    private static let targetBytesMax = 2_048
    /// For the codes of one address. Each starts a process, and one stranger must not occupy all of a provider's.
    private static let redeemLimits = QuotaLimits(streams: 4, requestRate: 20)
    private static let expired = "It took too long, or it began in another browser. Open the site again."

    init(_ keys: LoginKeys, _ port: ProxyPort) {
        self.keys = keys
        self.port = port
    }

    // MARK: At the endpoint's host

    /// Sends the visitor to the login host.
    func begin(_ head: borrowing Head, _ bytes: Span<UInt8>, _ target: EndpointResolver, provider: LoginKeys.Provider) -> OwnAnswer {
        let policy = port.authentications.visitors.policy(of: target.endpoint, target.tenant)
        let host = String(decoding: EndpointName.host(from: head, bytes: bytes), as: UTF8.self)
        guard let endpoint = target.endpoint, EndpointHosts.isOwn(host, of: target, policy, port) else {
            return LoginPage.failed("This is not the site's own address. Use that address, or ask the operator to set public_url.")
        }
        let cookies = LoginCookie.all(head, bytes)
        let whole = PercentText.encode(BrowserRequest.text(bytes, head.originTarget), keeping: "!$%&'()*+,/:;=?@[]^`{|}")
        let choices = [whole, String(whole.prefix { $0 != "?" })]
        let suffix = BrowserRequest.authority(head, bytes).drop { $0 != ":" }
        let wish = Wish(
            provider: provider.config.id, authority: host + (UInt16(suffix.dropFirst()).map { ":\($0)" } ?? ""), endpoint: endpoint.name,
            target: choices.first { $0.hasPrefix("/") && $0.utf8.count <= Self.targetBytesMax } ?? "/",
            visit: Self.reused(cookies[LoginCookie.visit]), asksAgain: cookies[LoginCookie.loggedOut] != nil)
        return LoginPage.redirect(
            to: "https://\(keys.config.host)/_piko/login?request=\(keys.seal(.request, wish.fields, until: now + Self.loginSeconds))",
            cookies: LoginCookie.line(LoginCookie.visit, wish.visit, seconds: 2 * Self.loginSeconds))
    }

    /// Logins in several tabs share one random value.
    private static func reused(_ value: String?) -> String { value.flatMap { $0.utf8.count == 43 ? $0 : nil } ?? LoginKeys.randomText() }

    /// Turns a ticket into a session.
    private func finish(_ head: borrowing Head, _ bytes: Span<UInt8>) -> OwnAnswer {
        guard let (wish, rest) = open(.ticket, BrowserRequest.query(head, bytes)["ticket"]), let session = Session(fields: rest),
            BrowserRequest.hasHost(wish.host, head, bytes)
        else { return LoginPage.failed(Self.expired, again: "/") }
        guard Self.isSame(LoginCookie.all(head, bytes)[LoginCookie.visit], wish.visit) else {
            return LoginPage.failed("It began in another browser, without HTTPS, or with cookies turned off.", again: wish.url)
        }
        let (value, seconds) = keys.cookie(for: session)
        var cookies = LoginCookie.line(LoginCookie.sessionName(wish.endpoint), value, seconds: seconds)
        if wish.asksAgain { cookies += LoginCookie.line(LoginCookie.loggedOut, "", seconds: 0) }
        return LoginPage.redirect(to: wish.url, cookies: cookies)
    }

    private func logOut(_ head: borrowing Head, _ bytes: Span<UInt8>) -> OwnAnswer {
        guard !BrowserRequest.isCrossOrigin(head, bytes) else {
            return LoginPage.page(200, nil, "Log out?", "Another site sent you here.", .logOut("Log out"))
        }
        // Without the visit cookie, a ticket in the browser's history is of no use.
        let names = LoginCookie.all(head, bytes).keys.filter(LoginCookie.isSession).sorted() + [LoginCookie.visit]
        let cookies = names.map { LoginCookie.line($0, "", seconds: 0) } + [LoginCookie.line(LoginCookie.loggedOut, "1", seconds: 86_400)]
        return LoginPage.page(
            200, nil, "You are logged out", "You may still be logged in at your identity provider.", .link("Log in again", to: "/"),
            cookies: cookies.joined())
    }

    // MARK: Requests that are ours

    /// Answers everything at the login host, and two paths at other hosts. Nil for a request that is for an endpoint.
    static func outcome(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>, _ origin: Origin, _ keys: LoginKeys)
        -> RequestPhases.Outcome?
    {
        let (path, isLoginHost) = (head.path(in: bytes), BrowserRequest.hasHost(keys.hostName, head, bytes))
        guard isLoginHost || equals(bytes, path, "/_piko/session") || equals(bytes, path, "/_piko/logout") else { return nil }
        let steps = LoginSteps(keys, client.port)
        switch (isLoginHost, head.method, BrowserRequest.text(bytes, path.prefix(32))) {
        case (true, .get, "/_piko/login"): return steps.authorise(client, head, bytes)
        case (true, .get, "/_piko/callback"):
            return steps.redeem(client, head, bytes, from: origin.client(head, bytes, client.port.entrances).ip)
        case (false, .get, "/_piko/session"): return .answer(steps.finish(head, bytes))
        case (false, .get, "/_piko/logout"), (false, .post, "/_piko/logout"): return .answer(steps.logOut(head, bytes))
        default: return .refuse(HTTPError(status: 404, reason: "not found", cause: .misdirected))
        }
    }

    private func open(_ purpose: LoginKeys.Purpose, _ text: String?) -> (wish: Wish, rest: [String])? {
        guard let text, let fields = keys.open(purpose, Array(text.utf8), now: now)?.fields, let wish = Wish(fields) else { return nil }
        return (wish, Array(fields.dropFirst(Wish.fieldCount)))
    }

    private static func isSame(_ given: String?, _ secret: String) -> Bool {
        SealedBox.isSame(Array(secret.utf8), Array((given ?? "").utf8).span)
    }

    // MARK: At the login host

    /// Sends the visitor to the provider.
    private func authorise(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>) -> RequestPhases.Outcome {
        guard let (wish, _) = open(.request, BrowserRequest.query(head, bytes)["request"]),
            let provider = keys.provider(named: wish.provider)?.config
        else { return .answer(LoginPage.failed(Self.expired)) }
        let browser = Self.reused(LoginCookie.all(head, bytes)[LoginCookie.browser])
        return ask(LoginQuestion(provider: provider.id), for: client) { url in
            guard let url, LoginProvider.isSafe(url) else { return LoginPage.unavailable(again: wish.url) }
            let (verifier, nonce) = (LoginKeys.randomText(), LoginKeys.randomText())
            var query = [
                ("response_type", "code"), ("client_id", provider.clientID), ("redirect_uri", keys.config.callbackURL),
                ("scope", provider.scope), ("nonce", nonce), ("code_challenge_method", "S256"),
                ("code_challenge", LoginKeys.text(SealedBox.digest(Array(verifier.utf8)))),
                ("state", keys.seal(.state, wish.fields + [browser, verifier, nonce], until: now + Self.loginSeconds)),
            ]
            if wish.asksAgain { query.append(("prompt", provider.isGoogle ? "select_account" : "login")) }
            return LoginPage.redirect(
                to: url + (url.contains("?") ? "&" : "?") + PercentText.query(query),
                cookies: LoginCookie.line(LoginCookie.browser, browser, seconds: Self.loginSeconds))
        }
    }

    /// Takes the provider's answer, and sends the visitor back with a ticket.
    private func redeem(_ client: ProxyConnection, _ head: borrowing Head, _ bytes: Span<UInt8>, from address: IPAddress?)
        -> RequestPhases.Outcome
    {
        let query = BrowserRequest.query(head, bytes)
        guard let (wish, secrets) = open(.state, query["state"]), secrets.count == 3, let provider = keys.provider(named: wish.provider)
        else {
            return .answer(LoginPage.failed(Self.expired))
        }
        guard Self.isSame(LoginCookie.all(head, bytes)[LoginCookie.browser], secrets[0]) else {
            return .answer(LoginPage.failed("It began in another browser, or with cookies turned off.", again: wish.url))
        }
        // RFC 9207: all providers share this callback, so a code must come from the one that was asked.
        guard query["error"] == nil, query["iss"] ?? provider.config.issuer == provider.config.issuer, let code = query["code"],
            (1...4_096).contains(code.utf8.count), code.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else { return .answer(LoginPage.failed("The identity provider refused it.", again: wish.url)) }
        guard let hold = RuleCheck.draw(Self.redeemLimits, of: [0] + (address?.source.bytes ?? []), port) else {
            return .refuse(RuleCheck.tooMany)
        }
        let question = LoginQuestion(provider: wish.provider, code: code, verifier: secrets[1], nonce: secrets[2])
        return ask(question, for: client, holding: hold) { text in
            guard let identity = text.flatMap(LoginIdentity.init(text:)) else { return LoginPage.unavailable(again: wish.url) }
            return ticket(for: identity, wish, provider)
        }
    }

    private func ticket(for identity: LoginIdentity, _ wish: Wish, _ provider: LoginKeys.Provider) -> OwnAnswer {
        let policy = port.authentications.visitors.policy(named: wish.endpoint)
        let visitor = Visitor(
            subject: identity.subject, email: identity.email, domain: identity.domain,
            groups: policy.rules.compactMap { $0.group(among: identity.groups) })
        if identity.lacksGroups, policy.rules.contains(where: { !$0.config.login.groups.isEmpty && !$0.admits(visitor) }) {
            return LoginPage.failed(
                "You are in more groups than your identity provider reports. Ask the operator to use application roles.")
        }
        let began = SystemClock.unixSeconds
        let session = Session(
            provider: provider.mark, host: wish.host, endpoint: Array(wish.endpoint.utf8), began: began, groupsDigest: policy.groupsDigest,
            visitor: visitor)
        let ticket = keys.seal(.ticket, wish.fields + session.fields, until: began + Self.ticketSeconds)
        return LoginPage.redirect(to: "https://\(wish.authority)/_piko/session?ticket=\(ticket)")
    }

    /// The client may leave while the supervisor works.
    private func ask(
        _ question: LoginQuestion, for client: ProxyConnection, holding hold: QuotaHold = QuotaHold(),
        then answer: @escaping (String?) -> OwnAnswer
    ) -> RequestPhases.Outcome {
        port.authentications.visitors.questions.ask(question) { [weak client, started = client.summary.started] value in
            var hold = hold
            if !hold.isEmpty { port.quotas.giveBack(&hold) }
            guard let client, client.isRouting, client.summary.started == started else { return }
            answer(value).send(on: client)
        }
        return .awaitAnswer
    }
}
