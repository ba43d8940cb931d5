// Who an admitted visitor is. The kinds stay apart, so that a tenant's token can't pass for a user.

/// A visitor who has proven a name.
enum Principal: Equatable {
    /// By an invite, or by a login that counts as one.
    case user(String)
    /// The email address, or the provider's subject if there is none.
    case login(String)
    /// The `sub` of any other token.
    case token(String)

    var text: String {
        switch self {
        case .user(let name): "user \(name)"
        case .login(let address): "login \(address)"
        case .token(let holder): "token \(holder)"
        }
    }
}
