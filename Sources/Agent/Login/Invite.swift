// An invite as its user's programs see it. That user has neither the server's keys nor its log, so a refusal must say what the
// invite covers and whom to ask. Pure. The claims are not verified, and decide only what the user is told.

internal import PikoAuthentication
internal import PikoCrypto
internal import PikoText

/// One half of a token from `piko users invite`.
struct Invite: Equatable {
    let user: String
    let endpoints: [String]
    private let id: String

    /// Nil for any other token.
    init?(token: String) {
        let bytes = Array(token.utf8)
        guard let claims = try? TokenClaims.unproven(of: bytes.span), let names = claims.endpoints?.names else { return nil }
        let user = String(decoding: claims.subject ?? [], as: UTF8.self)
        let id = String(decoding: claims.id ?? [], as: UTF8.self)
        guard user.utf8.allSatisfy(ASCII.isAlphanumeric), id.hasPrefix(user + "-"), names.allSatisfy([user, user + "-*"].contains) else {
            return nil
        }
        (self.user, self.id, endpoints) = (user, id, names.sorted())
    }

    /// Whether the client's half survived copying. A login shows the server only the agent's half.
    func isCompleted(by client: String) -> Bool {
        let bytes = Array(client.utf8)
        guard Invite(token: client) == self, let algorithm = try? CompactToken(bytes.span).algorithm else { return false }
        let signatureLengths: [SignatureAlgorithm: Int] = [.hs256: 43, .hs384: 64, .hs512: 86]
        return bytes.split(separator: UInt8(ascii: ".")).last?.count == signatureLengths[algorithm]
    }

    /// Rewords the server's refusal of a token, if that is an invite. `Hints` has the advice for the new words.
    static func explain(_ refusal: String, token: String) -> String {
        guard let invite = Invite(token: token) else { return refusal }
        let command = "ask the operator to run piko users invite \(invite.user)"
        let rewordings = [
            ("endpoint not permitted", "endpoint not permitted (your invite covers \(invite.endpoints.joined(separator: " and ")))"),
            ("(the token is revoked)", "(your invite is revoked)"),
            ("expired token", "expired token (your invite has expired)"),
            ("invalid token", "invalid token (the server does not accept your invite)"),
            ("429: too many endpoints", "429: too many endpoints (your invite has a limit)"),
            ("429: too many tunnels", "429: too many tunnels (your invite has a limit)"),
            ("create one with piko token create --host", "\(command) --host HOST"),
            ("create one with piko token create --port", "\(command) --port PORTS"),
            ("raise --max-claims, or ask the operator to release one", "ask the operator to release one"),
        ]
        return rewordings.first { refusal.hasSuffix($0.0) }.map { refusal.dropLast($0.0.count) + $0.1 } ?? refusal
    }

    /// The same for a client, which may have been granted more than its token names.
    /// `tenant`: empty for none. The server does not tell an unknown tenant from a closed one.
    static func explainToClient(_ refusal: String, token: String, tenant: String = "") -> String {
        if !tenant.isEmpty, refusal.hasSuffix("invalid token"), Invite(token: token) != nil {
            return refusal + " (you may not reach this endpoint of \(tenant), or there is no such tenant)"
        }
        let text = explain(refusal, token: token)
        guard refusal.hasSuffix("endpoint not permitted"), let invite = Invite(token: token) else { return text }
        return text.dropLast() + ", and what the operator adds with piko users change \(invite.user) --reach; see piko status)"
    }
}
