// What `piko login` is told.

import PikoText

/// The settings of one login.
public struct LoginConfig: Configuration {
    public var url = ServerURL(host: "localhost", port: 8001)
    public var token = ""
    public var authorityFile = ""
    public var forwardURL = ""

    public init() {}

    public static let schema = Schema<LoginConfig>([
        Setting(
            "token", \.token, placeholder: "TOKEN", isSecret: true,
            "The token from piko users invite. Other local users can see flags; without this flag, it is read from standard input."),
        Setting(
            "ca", \.authorityFile, placeholder: "FILE", "Trust the CAs in this PEM file for this server. Defaults to the system's CAs."),
        Setting(
            "forward_url", \.forwardURL, placeholder: "URL", check: { $0.isEmpty ? nil : Rule.serverURL($0) },
            "The URL for piko connect. Defaults to the URL with \"forward.\" in front of its host."),
    ])

    public mutating func complete(_ invocation: Invocation) throws(ConfigError) {
        let text = invocation.arguments[0]
        do throws(SettingError) {
            url = try ServerURL(settingText: text.contains("://") ? text : "https://" + text)
        } catch {
            throw ConfigError("URL: \(error.message)")
        }
        if forwardURL.isEmpty { forwardURL = Self.usualForwardURL(url)?.settingText ?? "" }
    }

    /// Nil if the server is named by its address.
    package static func usualForwardURL(_ url: ServerURL) -> ServerURL? {
        var other = url
        other.host = "\(ServerDomain.clientLabel).\(url.host)"
        return ServerDomain.rule(url.host) == nil ? other : nil
    }

    public func validate() throws(ConfigError) {}
}
