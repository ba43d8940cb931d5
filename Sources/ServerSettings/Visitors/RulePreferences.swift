// The keys of a rule that refuse nobody. They can't add up as guards and limits do, so one rule wins (`RuleSet.preferences`).

public import PikoConfig

/// Nil keeps the server's setting.
public struct RulePreferences: Equatable, Sendable {
    public var timeout: Duration?
    public var affinity: AffinityChoice?

    public init() {}

    /// Takes each value from the first rule that has one.
    public init(_ rules: [EndpointRule]) {
        timeout = rules.map(\.timeout).first { $0 > .zero }
        affinity = rules.compactMap(\.affinity).first
    }

    /// Fills the gaps.
    func falling(backOn other: RulePreferences) -> RulePreferences {
        var result = self
        result.timeout = timeout ?? other.timeout
        result.affinity = affinity ?? other.affinity
        return result
    }
}
