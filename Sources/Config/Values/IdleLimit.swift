// The `max_idle_conns` setting. With `auto`, connections outlast the short pauses between bursts.

/// How many idle connections to a service are kept.
public enum IdleLimit: SettingValue {
    case auto
    /// -1 sets no limit.
    case fixed(Int)

    public static let placeholder: String = Int.placeholder
    public static let mayBeQuoted = false

    public init(settingText text: String) throws(SettingError) {
        if text == Self.auto.settingText {
            self = .auto
            return
        }
        let count = try Int(settingText: text)
        if let refusal = Rule.within(-1...65_536)(count) { throw SettingError(refusal) }
        self = .fixed(count)
    }

    public var settingText: String {
        switch self {
        case .auto: "auto"
        case .fixed(let count): count.settingText
        }
    }

    /// How many may stay for the whole idle timeout.
    public var lasting: Int {
        switch self {
        case .auto: 100
        case .fixed(let count): count < 0 ? .max : count
        }
    }
}
