// Rules that are valid by themselves, but don't do what they say: those that still hold the mask that `check` prints, and those that name
// an unknown issuer. `check` and a reload refuse them. A start goes on, and answers 503 where it lacks the issuer.

public import PikoConfig

/// Finds them in one list of rules.
public struct RuleMistakes {
    private let rules: [EndpointRule]
    private let key: String
    private let issuers: [String]

    /// `prefix`: what stands before the list's key in messages.
    public init(_ rules: [EndpointRule], prefix: String = "", _ config: ServerConfig) {
        self.rules = rules
        key = prefix + rules.key
        issuers = config.rules.issuers.map(\.id)
    }

    public var errors: [ToleratedError] {
        rules.indices.compactMap { index in
            problem(of: rules[index]).map { ToleratedError("\(key).\(index)", "\(key).\(index): \($0)") }
        }
    }

    private func problem(of rule: EndpointRule) -> String? {
        if rule.hasMaskedHeader {
            return "sets a header to \(YAML.hiddenSecret), which check prints in place of its value; write the value itself"
        }
        return Self.problem(ofIssuerIn: rule, among: issuers).map { "jwt.issuer \($0)" }
    }

    public static func problem(ofIssuerIn rule: EndpointRule, among issuers: [String]) -> String? {
        guard rule.hasJWT, !issuers.contains(rule.jwt.issuer) else { return nil }
        let advice = issuers.isEmpty ? "add it there first" : "use \(issuers.joined(separator: " or "))"
        return "\"\(rule.jwt.issuer)\" is not an ID in proxy.issuers; \(advice)"
    }
}
