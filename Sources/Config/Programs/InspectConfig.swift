// The settings of the agent's inspector and terminal output.

internal import PikoBase

/// How an agent reports what it does.
public enum AgentOutput: String, Sendable, SettingWord {
    case auto, live, plain, text, json
}

/// The inspector's port and memory limits.
public struct InspectConfig: Equatable, Sendable {
    /// Whether every HTTP listener is inspected.
    public var isEnabled: Bool = false
    public var bindAddress: BindAddress = BindAddress(host: "127.0.0.1", port: 4040)
    public var password: String = ""
    public var bodyBytesMax: Int = 65_536
    public var bytesMax: Int = 52_428_800

    public init() {}

    /// The IP address to listen on, as text.
    public var host: String { ["": "0.0.0.0", "localhost": "127.0.0.1"][bindAddress.host] ?? bindAddress.host }

    static let settings: [Setting<InspectConfig>] = [
        Setting(
            "enabled", \.isEnabled, flag: "inspect",
            "Keep recent HTTP requests in memory, and serve a local web UI to view, search and replay them."),
        Setting("bind_addr", \.bindAddress, "The inspector's IP address and port. If the port is taken, the next free one is used."),
        Setting(
            "password", \.password, traits: .password, isSecret: true,
            "The inspector's password; any user name works. Required unless the inspector listens on a loopback address."),
        Setting(
            "max_body_bytes", \.bodyBytesMax, check: Rule.within(0...1_048_576),
            "How many bytes of each body the inspector keeps. The rest is forwarded without a copy."),
        Setting(
            "max_bytes", \.bytesMax, check: Rule.within(4_194_304...1_073_741_824),
            "The memory limit for captured requests, in bytes. The oldest requests are dropped first."),
    ]

    func validate() throws(ConfigError) {
        guard let address: IPAddress = IPAddress(text: host) else {
            throw ConfigError("inspect.bind_addr: the host is not an IP address; use one such as 127.0.0.1:4040")
        }
        let isLoopback: Bool = address.isLoopback
        if !isLoopback, password.isEmpty {
            throw ConfigError("inspect.bind_addr: other machines could read every request; set inspect.password, or use 127.0.0.1")
        }
    }
}
