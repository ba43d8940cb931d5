// The setting `cluster.ready_timeout`. With `auto`, a node that would serve without its cluster's rules waits longer.

public import PikoConfig

/// How long a starting node waits for a node of `cluster.join` before it serves anyway.
public struct ReadyTimeout: SettingValue {
    /// Nil for `auto`.
    private let value: Duration?

    public static let placeholder: String = Duration.placeholder

    public init(_ value: Duration? = nil) { self.value = value }

    public init(settingText text: String) throws(SettingError) {
        value = text == "auto" ? nil : try Duration(settingText: text)
        if let value, let refusal = Rule.notNegative(value) { throw SettingError(refusal) }
    }

    public var settingText: String { value?.settingText ?? "auto" }

    /// For a node with records, or without a domain.
    public var usual: Duration { value ?? .seconds(5) }

    /// For a node with a domain and no records.
    public func forEmptyNode(joinTimeout: Duration) -> Duration { value ?? joinTimeout }
}
