// The pages and redirects that a visitor gets during a login.

import PikoBase
import PikoTransport

/// Makes those answers. Every text is escaped, and nothing from a provider's error appears.
enum LoginPage {
    /// A way to go on.
    enum Action {
        case link(String, to: String)
        case logOut(String)
    }

    private static let common = "Cache-Control: no-store\r\nReferrer-Policy: same-origin\r\n"

    static func redirect(to url: String, cookies: String = "") -> OwnAnswer {
        OwnAnswer(status: 302, fields: Array("Location: \(url)\r\n\(common)\(cookies)".utf8))
    }

    static func denied(_ visitor: Visitor) -> OwnAnswer {
        let who = visitor.email.isEmpty ? "\(visitor.subject), without a verified email address" : visitor.email
        return page(
            403, .loginDenied, "You cannot open this site", "You are logged in as \(who). Ask the owner of the site for access.",
            .logOut("Use another account"))
    }

    /// `url`: what the visitor wanted, if that is known.
    static func failed(_ message: String, again url: String? = nil) -> OwnAnswer {
        page(403, .loginFailed, "The login did not work", message, url.map { .link("Try again", to: $0) })
    }

    static func unavailable(again url: String) -> OwnAnswer {
        page(
            503, .loginUnavailable, "The login is not available",
            "The identity provider did not confirm the login. If the problem stays, tell the owner of the site.",
            .link("Try again", to: url))
    }

    static func page(_ status: Int, _ cause: FailureCause?, _ title: String, _ message: String, _ action: Action?, cookies: String = "")
        -> OwnAnswer
    {
        let next =
            switch action {
            case .link(let text, let url): "<p><a href=\"\(escaped(url))\">\(text)</a></p>"
            case .logOut(let text): "<form method=\"post\" action=\"/_piko/logout\"><button>\(text)</button></form>"
            case nil: ""
            }
        let html = """
            <!doctype html>
            <html lang="en">
            <meta charset="utf-8">
            <meta name="viewport" content="width=device-width, initial-scale=1">
            <link rel="icon" href="data:,">
            <title>\(title)</title>
            <style>
            :root { color-scheme: light dark }
            body { font: 1.05rem/1.5 system-ui, sans-serif; max-width: 34rem; margin: 18vh auto 0; padding: 0 1.5rem }
            h1 { font-size: 1.75rem; line-height: 1.2; margin: 0 }
            p { overflow-wrap: anywhere }
            button { font: inherit; padding: .4rem 1rem }
            </style>
            <h1>\(title)</h1>
            <p>\(escaped(message))</p>
            \(next)
            </html>

            """
        let policy = "Content-Security-Policy: default-src 'none'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'none'\r\n"
        let fields = "Content-Type: text/html; charset=utf-8\r\n\(policy)\(common)\(cookies)"
        return OwnAnswer(status: status, fields: Array(fields.utf8), body: Array(html.utf8), cause: cause)
    }

    private static func escaped(_ text: String) -> String {
        String(decoding: text.utf8.flatMap { "&<>\"'".utf8.contains($0) ? Array("&#\($0);".utf8) : [$0] }, as: UTF8.self)
    }
}
