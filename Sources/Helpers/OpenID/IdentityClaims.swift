// Decides who has logged in, from the claims of an ID token and of the provider's userinfo endpoint. Pure.

internal import PikoConfig
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoServerSettings
internal import PikoTelemetry
internal import PikoText

/// The claims of an ID token whose signature, issuer, audience and time are good.
struct IdentityClaims {
    private let token: JSONValue
    private let provider: LoginProvider
    private let subject: String
    private var documents: [JSONValue]

    /// Checks the rest of OpenID Connect Core section 3.1.3.7.
    init(_ token: JSONValue, for job: LoginHelper) throws(CommandFailure) {
        guard token["nonce"]?.string == job.nonce else { throw CommandFailure("the ID token has the wrong nonce") }
        guard token["exp"] != nil else { throw CommandFailure("the ID token has no exp") }
        guard let subject = token["sub"]?.string, (1...255).contains(subject.utf8.count) else {
            throw CommandFailure("the ID token has no valid sub")
        }
        if token["azp"] != nil || token["aud"]?.array?.count ?? 1 > 1, token["azp"]?.string != job.provider.clientID {
            throw CommandFailure("the ID token was issued to another client (azp)")
        }
        self.token = token
        self.subject = subject
        provider = job.provider
        documents = [token]
    }

    /// Whether the userinfo endpoint may know more.
    var isIncomplete: Bool { email == nil || token[provider.groupsClaim] == nil }

    mutating func add(userinfo: JSONValue) throws(CommandFailure) {
        guard userinfo["sub"]?.string?.utf8.elementsEqual(subject.utf8) == true else {
            throw CommandFailure("the userinfo endpoint describes another user")
        }
        documents.append(userinfo)
    }

    /// An address and its verification must come from the same document. Entra states the verification in `xms_edov`.
    private var email: String? {
        for document in documents {
            guard let email = document["email"]?.string, EmailList.domain(of: email) != nil else { continue }
            guard let verdict = document["email_verified"] ?? document["xms_edov"] else {
                let isDenied = documents.contains { ($0["email_verified"] ?? $0["xms_edov"]).map(Self.isTrue) == false }
                if provider.trustsEmail, !isDenied { return email }
                continue
            }
            if Self.isTrue(verdict) { return email }
        }
        return nil
    }

    private static func isTrue(_ value: JSONValue) -> Bool { value == .bool(true) || value == .string("true") }

    var identity: LoginIdentity {
        var identity = LoginIdentity()
        identity.subject = PercentText.encode(subject, keeping: "!#$&'()*+/:;=?@[]|")
        identity.email = email ?? ""
        identity.domain = EmailList.domain(of: identity.email) ?? ""
        // Anybody can open a Google account with a company's address. Only `hd` proves that the company manages it.
        if provider.isGoogle, token["hd"]?.string?.lowercased() != identity.domain { identity.domain = "" }
        let groups = documents.lazy.compactMap { $0[provider.groupsClaim] }.first
        identity.groups = (groups?.array ?? groups.map { [$0] } ?? []).compactMap(\.string)
        identity.lacksGroups = groups == nil && token["_claim_names"]?[provider.groupsClaim] != nil
        if identity.text.utf8.count > LoginHelper.bytesMax { (identity.groups, identity.lacksGroups) = ([], true) }
        return identity
    }
}
