// Who an admitted visitor is. The kinds stay apart, so that a tenant's token can't pass for a user.

import PikoAuthentication

/// A visitor who has proven a name.
enum Principal: Equatable {
    /// By an invite, or by a login that counts as one.
    case user(String)
    /// The email address, or the provider's subject if there is none.
    case login(String)
    /// The `sub` of any other token, or else # and its `jti`.
    case token(String)

    /// Nil if the token has neither.
    init?(token: TokenIdentity) {
        if token.subject.isEmpty, token.id.isEmpty { return nil }
        self = .token(token.subject.isEmpty ? "#" + token.id : token.subject)
    }

    var text: String {
        switch self {
        case .user(let name): "user \(name)"
        case .login(let address): "login \(address)"
        case .token(let holder): "token \(holder)"
        }
    }
}
