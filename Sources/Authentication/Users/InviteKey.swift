// The keys of invites that only prove a user. Each is derived from a port's secret and its role. So neither half of an invite works in
// the other's role.

import PikoCrypto

/// The role of one half of an invite.
public enum InviteKey: String, Sendable {
    case agent = "piko user agent"
    case client = "piko user client"

    /// The `kid` of such tokens.
    public static let identifier = "piko-user"

    public func secret(from portSecret: [UInt8]) -> [UInt8] {
        let label = Array(rawValue.utf8)
        return MessageAuthentication(key: portSecret).code(for: label.span)
    }

    /// The place of this role's token in a whole invite, `AGENT~CLIENT`. No JWT contains a tilde, so any other token stays whole.
    public func half(of invite: Span<UInt8>) -> Range<Int> {
        for index in invite.indices where invite[index] == UInt8(ascii: "~") {
            return self == .agent ? 0..<index : index + 1..<invite.count
        }
        return invite.indices
    }

    /// Whether the token says that such a key has signed it.
    public static func isNamed(by token: Span<UInt8>) -> Bool {
        (try? CompactToken(token))?.keyIdentifier?.elementsEqual(identifier.utf8) == true
    }
}
