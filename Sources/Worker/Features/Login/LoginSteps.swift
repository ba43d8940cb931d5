// The steps of a login. Each may run at another node, because the browser carries everything, sealed.
//
//     endpoint's host    any page         sets the visit cookie        ──request──►
//     login host         /_piko/login     sets the browser cookie      ──state────►  the provider
//     login host         /_piko/callback  has the code redeemed        ──ticket───►
//     endpoint's host    /_piko/session   sets the session cookie      ───────────►  the page

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoText
import PikoTransport
import PikoWire

/// Answers one request of a login.
struct LoginSteps {
    private let keys: LoginKeys
    private let port: ProxyPort
    private let now = SystemClock.unixSeconds

    /// The target must fit into a `ReturnCookie`.
    private static let targetBytesMax = 2_048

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
        let binding = BrowserBinding.visit.bind(cookies)
        let suffix = BrowserRequest.authority(head, bytes).drop { $0 != ":" }
        let request = LoginRequest(
            provider: provider.config.id, authority: host + (UInt16(suffix.dropFirst()).map { ":\($0)" } ?? ""), endpoint: endpoint.name,
            target: whole, visit: binding.secret, asksAgain: cookies[LoginCookie.loggedOut] != nil)
        let sealed = keys.seal(.request, request.shortened(to: Self.targetBytesMax).fields, until: now + LoginRequest.seconds)
        return LoginPage.redirect(to: "https://\(keys.config.host)/_piko/login?request=\(sealed)", cookies: binding.lines)
    }

    /// Turns a ticket into a session.
    private func finish(_ head: borrowing Head, _ bytes: Span<UInt8>) -> OwnAnswer {
        guard let (request, rest) = keys.request(in: BrowserRequest.query(head, bytes)["ticket"], .ticket, now: now),
            let session = Session(fields: rest),
            BrowserRequest.hasHost(request.host, head, bytes)
        else { return LoginPage.expired(again: "/") }
        guard BrowserBinding.visit.holds(request.visit, LoginCookie.all(head, bytes)) else {
            return LoginPage.failed("It began in another browser, without HTTPS, or with cookies turned off.", again: request.url)
        }
        let (value, seconds) = keys.cookie(for: session)
        var cookies = LoginCookie.line(LoginCookie.sessionName(request.endpoint), value, seconds: seconds)
        if request.asksAgain { cookies += LoginCookie.line(LoginCookie.loggedOut, "", seconds: 0) }
        return LoginPage.redirect(to: request.url, cookies: cookies)
    }

    private func logOut(_ head: borrowing Head, _ bytes: Span<UInt8>) -> OwnAnswer {
        guard !BrowserRequest.isCrossOrigin(head, bytes) else {
            return LoginPage.page(200, nil, "Log out?", "Another site sent you here.", .logOut("Log out"))
        }
        // Without the visit cookies, a ticket in the browser's history is of no use.
        let names = LoginCookie.all(head, bytes).keys.filter { LoginCookie.isSession($0) || $0.hasPrefix(BrowserBinding.visit.name) }
            .sorted()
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
        case (true, .get, "/_piko/login"): return LoginHost(keys, client.port, head, bytes).authorise(client)
        case (true, .get, "/_piko/callback"):
            return LoginHost(keys, client.port, head, bytes).redeem(client, from: origin.client(head, bytes, client.port.entrances).ip)
        case (false, .get, "/_piko/session"): return .answer(steps.finish(head, bytes))
        case (false, .get, "/_piko/logout"), (false, .post, "/_piko/logout"): return .answer(steps.logOut(head, bytes))
        default: return .refuse(HTTPError(status: 404, reason: "not found", cause: .misdirected))
        }
    }
}
