// The `reconnect_wait` setting. With `auto`, an agent that a node has sent away gets more time than one that is simply gone.

/// How long requests wait for an endpoint's agent to return. Zero means not at all.
public struct ReconnectWait: SettingValue {
    /// Nil for `auto`.
    private let value: Duration?

    public static let placeholder: String = Duration.placeholder

    public init(_ value: Duration? = nil) { self.value = value }

    public init(settingText text: String) throws(SettingError) {
        value = try ResponseTimeout(settingText: text).value
    }

    public var settingText: String { value?.settingText ?? "auto" }

    public var usual: Duration { value ?? .seconds(2) }
    /// For an agent whose node drains or stops. Over a satellite link, it needs about 3 s to reach another.
    public var afterDrain: Duration { value ?? .seconds(10) }

    public func time(isAfterDrain: Bool) -> Duration { isAfterDrain ? afterDrain : usual }
}
