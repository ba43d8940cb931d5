// Binds a login to the browser that began it, with a random secret in a cookie.
//
// Tabs that start together each get a secret, so each secret has a cookie name of its own. Later logins reuse a secret, which keeps the
// cookies few. The cookie with the bare name lets the next login reuse the secret.

import PikoCrypto

/// One family of such cookies. `cookies` are those of `LoginCookie.all`.
struct BrowserBinding {
    /// Binds the ticket, at the endpoint's host.
    static let visit = BrowserBinding(name: "__Host-piko-visit", seconds: 2 * LoginRequest.seconds)
    /// Binds `state`, at the login host.
    static let state = BrowserBinding(name: "__Host-piko-login", seconds: LoginRequest.seconds)

    let name: String
    let seconds: UInt64

    /// The browser's secret or a new one, and the field lines that set it.
    func bind(_ cookies: [String: String]) -> (secret: String, lines: String) {
        let secret = cookies[name].flatMap { $0.utf8.count == 43 ? $0 : nil } ?? LoginKeys.randomText()
        return (secret, names(of: secret).map { LoginCookie.line($0, secret, seconds: seconds) }.joined())
    }

    func holds(_ secret: String, _ cookies: [String: String]) -> Bool {
        names(of: secret).compactMap { cookies[$0] }.contains { SealedBox.isSame(Array(secret.utf8), Array($0.utf8).span) }
    }

    private func names(of secret: String) -> [String] { [name, "\(name)-\(secret.prefix(6))"] }
}
