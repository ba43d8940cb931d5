// A `timeout` setting. With `auto`, a slow service gets much more time than a connection does.

/// The time for a response's headers, and for reaching whoever sends them. Zero means no limit.
public struct ResponseTimeout: SettingValue {
    /// Nil for `auto`.
    public let value: Duration?

    public static let placeholder: String = Duration.placeholder

    public init(_ value: Duration? = nil) { self.value = value }

    public init(settingText text: String) throws(SettingError) {
        value = text == "auto" ? nil : try Duration(settingText: text)
        if let value, let refusal = Rule.notNegative(value) { throw SettingError(refusal) }
    }

    public var settingText: String { value?.settingText ?? "auto" }

    /// Long enough for long polling and for a language model's answer.
    public var forResponse: Duration { value ?? .seconds(120) }
    /// How long a server waits for a stream or for another node.
    public var forRouting: Duration { value ?? .seconds(30) }
    /// How long an agent tries to connect to its service.
    public var forConnecting: Duration { value ?? .seconds(10) }
}
