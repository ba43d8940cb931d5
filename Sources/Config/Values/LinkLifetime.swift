// The `secret_link` setting. Only the word "off" turns it off, so that a mistaken zero can't leave a service open.

/// How long a secret link works.
public struct LinkLifetime: SettingValue {
    /// Nil for `off`.
    public private(set) var value: Duration?

    public static let placeholder = Duration.placeholder

    public init() {}

    public init(settingText text: String) throws(SettingError) {
        if text == "off" { return }
        let time = try Duration(settingText: text)
        // Browsers keep a cookie for at most 400 days.
        guard time >= .seconds(1), time <= .seconds(365 * 86_400) else { throw SettingError("must be between 1s and 365d, or off") }
        value = time
    }

    public var settingText: String { value?.settingText ?? "off" }
}
