// Stored forms that version 0.11.0 was the last to write. Pure.
//
// While there were rules of `piko rules`, it put a barrier into the base of the shared settings. That made version 0.4.0, which knows no
// such rules, refuse every visitor.

public import PikoJSON

/// Turns them into today's.
public enum FormsOf0_11_0 {
    /// The last block tells these from an operator's values.
    private static let barrier = [
        "endpoints": JSONValue(strings: ["match=*&access.deny=0.0.0.0/0&access.deny=::/0&access.deny=0.0.4.0/32"]),
        "proxy.access.deny": JSONValue(strings: ["0.0.0.0/0", "::/0", "0.0.4.0/32"]),
    ]

    /// Whether the base's field is a part of the barrier. Every override beats it.
    public static func isBarrier(_ base: [String: JSONValue], at path: String) -> Bool { base[path] != nil && base[path] == barrier[path] }

    /// The base's fields, with the values that the barrier replaces. Where the record lacks those, overrides have them.
    public static func settings(behindBarrierIn base: [String: JSONValue], of record: JSONValue?) -> [String: JSONValue] {
        guard let hidden = record?["hidden"] else { return base }
        var settings = base
        for path in barrier.keys { settings[path] = hidden[path] }
        return settings
    }
}
