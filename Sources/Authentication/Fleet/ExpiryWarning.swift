// When the server and the agent warn that a token is about to expire.

/// The rule that both ends share.
public enum ExpiryWarning {
    /// How many seconds before the expiry to warn, for a token that arrived with `life` seconds left. Nil: it is too short to warn of.
    public static func lead(life: UInt64) -> UInt64? { life < 120 ? nil : min(7 * 86_400, life / 4) }

    /// How many seconds before the expiry the token becomes a listed problem. The operator needs time to reach its owner.
    public static func problemLead(life: UInt64) -> UInt64 { min(30 * 86_400, life / 4) }
}
