// A person who has logged in, and the session that says so.

import PikoAuthentication
import PikoBase

/// Who makes a request. All texts but the groups are visible ASCII.
final class Visitor {
    let subject: String
    /// Empty unless the provider vouches for them.
    let email: String
    let domain: String
    let groups: [String]
    /// The field lines that tell the service.
    let lines: [UInt8]
    /// The `mark` and `terms` of the provider at the login. A browser's stored session may have no terms.
    fileprivate(set) var login: (provider: String, terms: String?, began: UInt64)?

    init(subject: String, email: String, domain: String, groups: [String] = []) {
        self.subject = subject
        self.email = email
        self.domain = domain
        self.groups = groups
        lines = Array(("X-Piko-User: \(subject)\r\n" + (email.isEmpty ? "" : "X-Piko-Email: \(email)\r\n")).utf8)
    }

    var name: String { email.isEmpty ? subject : email }

    /// The email address as users' records have it.
    private(set) lazy var address = email.lowercased()

    /// For the access log and `disconnect`, as if the visitor had a token with this `sub`.
    private(set) lazy var identity = TokenIdentity(digests: digests[0], subject: String(name.prefix(TokenIdentity.textBytesMax)))

    /// Every `sub` that names the visitor.
    private(set) lazy var digests: [TokenDigests] = {
        let exact = [name, name.lowercased(), subject].map { TokenDigest.subject(Array($0.utf8)) }
        return (exact + [TokenDigest.address(Array(name.utf8))].compactMap(\.self)).map { TokenDigests(subject: $0) }
    }()

    /// Whether a user with this address was revoked or reset after the login.
    func hasEnded(in users: UserDirectory) -> Bool {
        guard users.logins.hasSessionEnds, let login else { return false }
        return users.logins.hasEndedSession(of: address, began: login.began)
    }

    /// The list may name the address in any case, or the provider's subject as `sub`.
    func isRevoked(_ revoked: RevokedTokens, tenant: [UInt8]) -> Bool {
        !revoked.isEmpty && digests.contains { revoked.contains($0, tenant: tenant) }
    }
}

/// The contents of a session cookie. It holds none of the provider's tokens.
final class Session {
    /// `LoginKeys.Provider.mark`.
    let provider: String
    /// In lower case, without a port.
    let host: [UInt8]
    /// The whole name.
    let endpoint: [UInt8]
    /// Seconds since 1970.
    let began: UInt64
    let groupsDigest: String
    let visitor: Visitor
    /// Which policies accept the session, so that further requests need not ask. Each endpoint gets a new policy with each configuration.
    private var verdicts: [(policy: EndpointPolicy, isAdmitted: Bool)] = []

    private static let verdictsMax = 8
    /// No rule can name a group with this prefix.
    private static let termsPrefix = "\0"

    init(provider: String, terms: String?, host: [UInt8], endpoint: [UInt8], began: UInt64, groupsDigest: String, visitor: Visitor) {
        self.provider = provider
        self.host = host
        self.endpoint = endpoint
        self.began = began
        self.groupsDigest = groupsDigest
        self.visitor = visitor
        visitor.login = (provider, terms, began)
    }

    func verdict(of policy: EndpointPolicy) -> Bool? { verdicts.last { $0.policy === policy }?.isAdmitted }

    func remember(_ isAdmitted: Bool, of policy: EndpointPolicy) {
        if verdicts.count == Self.verdictsMax { verdicts.removeFirst() }
        verdicts.append((policy, isAdmitted))
    }

    var fields: [String] {
        let place = [provider, String(decoding: host, as: UTF8.self), String(decoding: endpoint, as: UTF8.self), "\(began)", groupsDigest]
        let terms: [String] = visitor.login?.terms.map { [Self.termsPrefix + $0] } ?? []
        return place + [visitor.subject, visitor.email, visitor.domain] + visitor.groups + terms
    }

    convenience init?(fields: some Collection<String>) {
        var fields = Array(fields)
        let terms = fields.last?.hasPrefix(Self.termsPrefix) == true ? String(fields.removeLast().dropFirst()) : nil
        guard fields.count >= 8, let began = UInt64(fields[3]) else { return nil }
        self.init(
            provider: fields[0], terms: terms, host: Array(fields[1].utf8), endpoint: Array(fields[2].utf8), began: began,
            groupsDigest: fields[4], visitor: Visitor(subject: fields[5], email: fields[6], domain: fields[7], groups: Array(fields[8...])))
    }
}
