// What the cluster remembers of a token that it has signed for a tenant.

/// A token's claims, without the token itself.
package struct ListedToken: Document {
    package enum State: String, FieldWord {
        case valid, expiring, revoked
        case keyReplaced = "key_replaced"

        package var isUsable: Bool { self == .valid || self == .expiring }
    }

    package var id = ""
    package var tenant = ""
    package var role = TokenRequest.Role.agent
    package var subject: String?
    package var endpoints: [String]?
    package var prefix: String?
    package var author: String?
    package var created = DateTime(unixSeconds: 0)
    package var expires: DateTime?
    /// Each node works it out, so records leave it out.
    package var state: State?

    package init() {}

    /// The holder of an enrolment token is its fleet.
    package var holder: String? { subject ?? prefix.map { "\($0)-*" } }

    /// For example, "client token 0f1e for billing".
    package var phrase: String { "\(role.rawValue) token \(id)" + (holder.map { " for \($0)" } ?? "") }

    package mutating func map(_ fields: inout Fields) {
        fields.map("jti", &id)
        fields.map("tenant", &tenant)
        fields.map("role", &role)
        fields.map("sub", &subject, "The holder.")
        fields.map("endpoints", &endpoints, "Null permits all.")
        fields.map("prefix", &prefix, "For an enrolment token: the start of each device's name.")
        fields.map("author", &author, "The maker's name in the audit log.")
        fields.map("created", &created)
        fields.map("expires", &expires)
        fields.optional("state", &state, "Only valid and expiring tokens work. Expired tokens leave the list.")
    }
}
