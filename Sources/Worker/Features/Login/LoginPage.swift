// The pages and redirects that a visitor gets during a login.

import PikoBase
import PikoText
import PikoTransport
import PikoWire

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

    static func expired(again url: String? = nil) -> OwnAnswer {
        failed("It took too long, or it began in another browser. Open the site again.", again: url)
    }

    /// A redirect would lose the form's contents without a word.
    static func formNotSent(from url: String) -> OwnAnswer {
        page(
            401, .loginRequired, "Your form was not sent",
            "You are not logged in, or your session has expired. To keep your entries, open the link in a new tab and then reload this page.",
            .link("Log in", to: url))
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
            case .link(let text, let url): "<p><a href=\"\(HTMLText.escape(url))\">\(text)</a></p>"
            case .logOut(let text): "<form method=\"post\" action=\"/_piko/logout\"><button>\(text)</button></form>"
            case nil: ""
            }
        let html = """
            \(OwnPage.start(title: title, style: "p { overflow-wrap: anywhere } button { font: inherit; padding: .4rem 1rem }"))
            <p>\(HTMLText.escape(message))</p>
            \(next)
            </html>

            """
        let policy = "Content-Security-Policy: \(OwnPage.securityPolicy); frame-ancestors 'none'\r\n"
        let fields = "Content-Type: text/html; charset=utf-8\r\n\(policy)\(common)\(cookies)"
        return OwnAnswer(status: status, fields: Array(fields.utf8), body: Array(html.utf8), cause: cause)
    }
}
