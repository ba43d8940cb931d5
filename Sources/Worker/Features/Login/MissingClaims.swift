// Tells whether a visitor would be refused because the provider left a claim out, and what the operator can do about it. Pure.

import PikoConfig
import PikoHelperJobs
import PikoServerSettings

enum MissingClaims {
    /// One sentence for each missing claim that a refusing rule needs.
    static func advice(for visitor: Visitor, _ details: LoginDetails, _ policy: EndpointPolicy) -> [String] {
        let refusing = policy.rules.filter { $0.hasLogin && !$0.admits(visitor) }.map(\.config.login)
        var found: [String] = []
        // Without a rule, an agent has asked for the login, and agents decide by the address.
        let needsAddress = policy.provider == nil || policy.hasOrUserRule || refusing.contains { !$0.people.isEmpty }
        if let problem = details.emailProblem, needsAddress {
            found.append(advice(for: problem))
        }
        if details.lacksGroupsClaim, refusing.contains(where: { !$0.groups.isEmpty }) {
            found.append("the provider sent no groups; check its scopes and groups_claim")
        }
        return found
    }

    private static func advice(for problem: LoginDetails.EmailProblem) -> String {
        switch problem {
        case .missing: "the provider sent no usable email address; check its scopes"
        case .unconfirmed: "the provider sent no email_verified; set trust_email if users can't choose their address there"
        case .unverified:
            """
            the provider sent email_verified or xms_edov as false; have it verify addresses, or set trust_unverified_email if users \
            can't choose their address there
            """
        }
    }
}
