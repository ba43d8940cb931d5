// Why an order brought no certificate.

/// How an attempt failed.
package struct OrderFailure: Equatable, Sendable {
    /// For the operator only. It quotes the CA, which may name other hosts or give a link to the account.
    package var text: String
    package var fault: OrderFault
    package var cause: OrderCause
    /// How long the CA wants us to wait.
    package var retryAfter: Duration
    /// Whether the order can't be continued.
    package var endsOrder: Bool
    /// Whether the CA has issued a certificate all the same.
    package var isIssued = false
    /// Whether the CA's directory has answered.
    package var hasReachedCA = false

    package init(_ text: String, _ fault: OrderFault = .other, retryAfter: Duration = .zero) {
        (self.text, self.fault, self.retryAfter) = (text, fault, retryAfter)
        cause = fault == .rateLimit ? .rateLimit : fault == .unreachable ? .authority : .other
        endsOrder = fault == .validation || fault == .account
    }
}

/// The kind of a failure. It decides when to try again.
package enum OrderFault: String, Sendable {
    /// The CA could not confirm that the name is ours.
    case validation
    case rateLimit
    case unreachable
    /// The CA no longer knows the account.
    case account
    case other
}

/// What an agent's user may learn about a failure.
package enum OrderCause: String, Sendable {
    case dns, port, caa, rateLimit, refusedName, authority, other

    package var text: String {
        switch self {
        case .dns: "the DNS record is missing or does not lead to the server, or a CDN blocks the CA; the domain's owner must correct it"
        case .port: "the CA cannot connect to port 80 or 443; the operator must open the port, or the DNS record has a wrong address"
        case .caa: "a CAA record of the domain forbids the server's CA; the domain's owner must allow it"
        case .rateLimit: "a rate limit on new certificates is reached; wait, or use a name that you have used before"
        case .refusedName: "the CA does not certify this name; choose another one"
        case .authority: "the server's CA is unreachable or failing; the server keeps trying"
        case .other: "the server could not order one; ask its operator to run piko server diagnose"
        }
    }
}
