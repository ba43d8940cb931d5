// Decides whether a login may replace the stored one. Pure.
//
// A share reads its login again at each start. Another server has none of the first one's rules, so the share could become public there.

internal import PikoAuthentication

/// Whose login it is, and at which server.
struct LoginIdentity: CustomStringConvertible {
    let url: String
    /// Nil if the token names no user.
    let user: String?

    init(url: String, token: [UInt8]) {
        self.url = url
        let claims = try? TokenClaims.unproven(of: token.span)
        user = claims?.subject.map { String(decoding: $0, as: UTF8.self) }
    }

    /// A login without a user may get one, as when its server begins to ask for tokens.
    func isRenewed(by new: LoginIdentity) -> Bool {
        guard url.lowercased() == new.url.lowercased() else { return false }
        return user == nil || user == new.user
    }

    var description: String { url + (user.map { " as \($0)" } ?? "") }
}

/// What a new login does to a profile and its shares.
struct LoginChange {
    let profile: Profile
    let old: LoginIdentity?
    let new: LoginIdentity
    /// The running and installed shares that use the profile.
    let shares: [String]

    private var shareList: String { shares.sorted().joined(separator: ", ") }

    /// Why the login must not be stored, line by line.
    var refusal: [String]? {
        guard let old, !old.isRenewed(by: new), !shares.isEmpty else { return nil }
        return [
            "nothing has changed, because these shares use your login to \(old): \(shareList)",
            "To keep both logins, repeat this command with --profile NAME.",
            "To move the shares to \(new), first run piko logout\(profile.flag). The server's rules don't move with them.",
        ]
    }

    /// What to say after the login is stored.
    var note: String? {
        if let old { return old.isRenewed(by: new) ? nil : "This replaces your login to \(old)." }
        return shares.isEmpty ? nil : "Warning: these shares use this login from their next start: \(shareList)"
    }
}
