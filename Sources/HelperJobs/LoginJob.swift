// The job of talking to a login provider, and its result. The result's first line is the authorization URL or a `LoginIdentity`.
// A second line has the `LoginDetails`.

import PikoJSON
package import PikoServerSettings
import PikoText

/// Finds a provider's authorization URL, or exchanges a code for an identity.
package struct LoginJob: HelperJob, Equatable, Sendable {
    package static let word = "ask-provider"
    /// The result must fit into one field of a control message.
    package static let bytesMax = LoginIdentity.bytesMax + 1_000
    private static let variable = "PIKO_LOGIN_JOB"
    private static let optionsVariable = "PIKO_LOGIN_OPTIONS"

    package var provider = LoginProvider()
    package var callbackURL = ""
    /// Without a code, the helper only finds the authorization URL.
    package var code = ""
    package var verifier = ""
    package var nonce = ""
    /// The only groups to report. Nil: all.
    package var groups: [String]?

    package init(_ provider: LoginProvider, callbackURL: String) {
        self.provider = provider
        self.callbackURL = callbackURL
    }

    package var arguments: [String] { [] }

    package var environment: [String: String] {
        let own = [provider.issuer, provider.clientID, provider.clientSecret, provider.groupsClaim, "\(provider.trustsEmail)"]
        let options = JSONValue(fields: [
            "root_cas": .string(provider.rootAuthorities), "trust_unverified_email": .bool(provider.trustsUnverifiedEmail),
            "groups": groups.map { JSONValue(strings: $0) },
        ])
        return [Self.variable: line(own + [callbackURL, code, verifier, nonce]), Self.optionsVariable: options.documentText]
    }

    package init?(environment: [String: String]) {
        let words = words(environment[Self.variable] ?? "")
        guard words.count == 9 else { return nil }
        (provider.issuer, provider.clientID, provider.clientSecret, provider.groupsClaim) = (words[0], words[1], words[2], words[3])
        provider.trustsEmail = words[4] == "true"
        (callbackURL, code, verifier, nonce) = (words[5], words[6], words[7], words[8])
        let options = json(environment[Self.optionsVariable] ?? "")
        provider.rootAuthorities = options.text("root_cas")
        provider.trustsUnverifiedEmail = options["trust_unverified_email"] == .bool(true)
        groups = options["groups"]?.array?.compactMap(\.string)
    }
}

/// Who has logged in.
package struct LoginIdentity: Equatable, Sendable {
    package static let bytesMax = 60_000

    /// Visible ASCII only, so that it fits into a header.
    package var subject = ""
    /// Empty unless the provider vouches for them.
    package var email = ""
    package var domain = ""
    package var groups: [String] = []
    /// The visitor has more groups than the provider or the helper passes on.
    package var lacksGroups = false

    package init() {}

    package var text: String { line([subject, email, domain, "\(lacksGroups)"] + groups) }

    package init?(text: String) {
        let words = words(text)
        guard words.count >= 4, !words[0].isEmpty, words[..<3].allSatisfy({ $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f } }) else {
            return nil
        }
        (subject, email, domain, lacksGroups, groups) = (words[0], words[1], words[2], words[3] == "true", Array(words[4...]))
    }
}

/// What else the helper has learnt. None of it admits anybody.
package struct LoginDetails: Equatable, Sendable {
    /// Why an identity has no address.
    package enum EmailProblem: String, Sendable {
        case missing, unconfirmed, unverified
    }

    package var offersGroupsScope = false
    package var emailProblem: EmailProblem?
    package var lacksGroupsClaim = false
    /// Why the request to the userinfo endpoint failed. ASCII.
    package var userinfoFailure: String?

    package init() {}

    package var text: String {
        JSONValue(fields: [
            "groups_scope": .bool(offersGroupsScope), "email": emailProblem.map { .string($0.rawValue) },
            "no_groups": .bool(lacksGroupsClaim), "userinfo": userinfoFailure.map { .string(String($0.prefix(400))) },
        ]).documentText
    }

    package init(text: String) {
        let value = json(text)
        offersGroupsScope = value["groups_scope"] == .bool(true)
        emailProblem = EmailProblem(rawValue: value.text("email"))
        lacksGroupsClaim = value["no_groups"] == .bool(true)
        userinfoFailure = value["userinfo"]?.string
    }
}

private func line(_ words: [String]) -> String { words.map { PercentText.encode($0) }.joined(separator: " ") }

private func words(_ line: String) -> [String] {
    line.split(separator: " ", omittingEmptySubsequences: false).map { PercentText.decode(String($0)) ?? "" }
}

private func json(_ text: String) -> JSONValue { JSONValue(document: Array(text.utf8)) ?? .null }
