// Translates the library's configuration into the agent's, so that one set of rules checks both.

internal import PikoConfig
internal import PikoText

/// Maps the library's names to the agent's keys, and back in messages.
enum AgentSettings {
    /// Keeps deadline arithmetic far from overflow.
    private static let durationMax: Duration = .seconds(365 * 86_400)

    /// Longer keys come before their prefixes.
    private static let names: KeyValuePairs<String, String> = [
        "connect.urls": "urls", "connect.url": "the URL", "connect.token_file": "token", "connect.token": "token",
        "connect.tenant_id": "tenant", "connect.redundancy": "redundancy", "connect.timeout": "timeout",
        "connect.keep_alive": "keepAlive", "connect.transport": "transport", "connect.proxy_url_file": "httpProxy",
        "connect.proxy_url": "httpProxy", "connect.tls.cert": "tls.certificateFile", "connect.tls.key": "tls.keyFile",
        "connect.tls.root_cas": "tls.rootCAsFile", "connect.tls.insecure_skip_verify": "tls.insecureSkipVerify",
        "connect.tls.server_name": "tls.serverName", "connect.tls": "tls",
        "listeners.0.endpoint_id": "endpoint", "listeners.0.addr": "address",
    ]

    /// Rewrites one of the agent's messages with the library's names.
    static func renamed(_ message: String) -> String {
        String(names.reduce(" " + message) { $0.replacing(" " + $1.key, with: " " + $1.value) }.dropFirst())
    }

    static func config(_ given: PikoConfiguration) throws(ConfigError) -> AgentConfig {
        if given.urls.isEmpty { throw ConfigError("urls: is empty; name at least one server") }
        if given.token?.text == "" || given.token?.path == "" { throw ConfigError("token: is empty; pass nil if the server needs none") }
        if given.maxConnections < 1 { throw ConfigError("maxConnections: must be at least 1") }
        let durations: KeyValuePairs<String, Duration> = [
            "timeout": given.timeout, "startTimeout": given.startTimeout ?? .zero, "grace": given.grace, "keepAlive": given.keepAlive,
        ]
        for (name, time) in durations where time < .zero || time > durationMax {
            throw ConfigError("\(name): must be between zero and one year")
        }
        let values: KeyValuePairs<String, String?> = [
            "redundancy": "\(given.redundancy)", "timeout": given.timeout.settingText, "keep_alive": given.keepAlive.settingText,
            "transport": given.transport.rawValue, "tenant_id": given.tenant, "token": given.token?.text, "token_file": given.token?.path,
            "proxy_url": given.httpProxy.text, "proxy_url_file": given.httpProxy.path, "tls.cert": given.tls.certificateFile,
            "tls.key": given.tls.keyFile, "tls.root_cas": given.tls.rootCAsFile, "tls.server_name": given.tls.serverName,
            "tls.insecure_skip_verify": "\(given.tls.insecureSkipVerify)",
        ]
        let pairs: [(String, String)] = values.compactMap { key, value in value.map { ("connect.\(key)", $0) } }
        return try AgentConfig(flattened: given.urls.map { ("connect.urls", $0) } + pairs)
    }

    /// Checks an endpoint's name, and its service's address if it has one.
    static func listener(_ endpoint: String, address: PikoAddress?) throws(PikoError) -> ListenerConfig {
        var pairs: [(String, String)] = [("listeners.0.endpoint_id", endpoint), ("listeners.0.protocol", "tcp")]
        if let address { pairs.append(("listeners.0.addr", address.description)) }
        do {
            return try AgentConfig(flattened: pairs).listeners[0]
        } catch {
            throw PikoError(error)
        }
    }
}
