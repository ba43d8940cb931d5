// The setting `cluster.ready_timeout`. With `auto`, a node that would serve without its cluster's rules waits without a limit.

public import PikoConfig

/// How long a starting node waits for a node of `cluster.join` before it serves anyway.
public struct ReadyTimeout: SettingValue {
    /// Nil for `auto`. Only an explicit value limits the wait of a node that has no records.
    public let explicit: Duration?

    public static let placeholder: String = Duration.placeholder

    public init(_ value: Duration? = nil) { explicit = value }

    public init(settingText text: String) throws(SettingError) {
        explicit = text == "auto" ? nil : try Duration(settingText: text)
        if let explicit, let refusal = Rule.notNegative(explicit) { throw SettingError(refusal) }
    }

    public var settingText: String { explicit?.settingText ?? "auto" }

    /// How long any node waits for a first answer.
    public var usual: Duration { explicit ?? .seconds(5) }
}
