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
    private let wantedGroups: Set<String>?
    private var documents: [JSONValue]
    var userinfoFailure: String?

    /// Checks the rest of OpenID Connect Core section 3.1.3.7.
    init(_ token: JSONValue, for job: LoginJob) throws(CommandFailure) {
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
        wantedGroups = job.groups.map { Set($0) }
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

    /// An address and its verification must come from the same document.
    private var email: String? {
        let counting = withEmail.first { provider.trustsUnverifiedEmail || Self.isVerified($0) ?? (provider.trustsEmail && !isDenied) }
        return counting?.text("email")
    }

    private var withEmail: [JSONValue] { documents.filter { EmailList.domain(of: $0.text("email")) != nil } }
    private var isDenied: Bool { documents.contains { Self.isVerified($0) == false } }

    /// Nil if the document doesn't say. Cognito writes the value as text. Entra has its own claim, and also writes it as "1".
    private static func isVerified(_ document: JSONValue) -> Bool? {
        let truths: [JSONValue] = [.bool(true), .string("true"), .string("True"), .string("1"), .integer(1)]
        return (document["email_verified"] ?? document["xms_edov"]).map { truths.contains($0) }
    }

    var details: LoginDetails {
        var details = LoginDetails()
        if email == nil { details.emailProblem = withEmail.isEmpty ? .missing : isDenied ? .unverified : .unconfirmed }
        details.lacksGroupsClaim = documents.allSatisfy { $0[provider.groupsClaim] == nil }
        details.userinfoFailure = userinfoFailure
        return details
    }

    var identity: LoginIdentity {
        var identity = LoginIdentity()
        identity.subject = PercentText.encode(subject: Array(subject.utf8))
        identity.email = email ?? ""
        identity.domain = EmailList.domain(of: identity.email) ?? ""
        // Anybody can open a Google account with a company's address. Only `hd` proves that the company manages it.
        if provider.isGoogle, token["hd"]?.string?.lowercased() != identity.domain { identity.domain = "" }
        let groups = documents.lazy.compactMap { $0[provider.groupsClaim] }.first
        identity.groups = (groups?.array ?? groups.map { [$0] } ?? []).compactMap(\.string)
        if let wantedGroups { identity.groups.removeAll { !wantedGroups.contains($0) } }
        identity.lacksGroups = groups == nil && token["_claim_names"]?[provider.groupsClaim] != nil
        if identity.text.utf8.count > LoginIdentity.bytesMax { (identity.groups, identity.lacksGroups) = ([], true) }
        return identity
    }
}
