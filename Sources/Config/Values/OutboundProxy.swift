// The proxy through which an agent, or `forward`, reaches its server: its URL, and the keys that name it.
//
// The URL may hold a password, so nothing here puts more than host and port into a message or a description; only
// `settingText` has the whole of it, for the text form of a configuration.

import PikoText

/// An HTTP or SOCKS5 proxy, which is asked for a tunnel without TLS.
public struct OutboundProxy: Hashable, Sendable, CustomStringConvertible, CustomDebugStringConvertible {
    /// The proxy's protocol, named by its URL scheme.
    public enum Kind: String, Sendable {
        case http, socks5

        var defaultPort: UInt16 { self == .http ? 80 : 1080 }
    }

    /// What the proxy is shown, as its URL means it: percent-decoded.
    public struct Credentials: Hashable, Sendable, CustomStringConvertible, CustomDebugStringConvertible {
        /// For an HTTP proxy, without a colon (RFC 7617 section 2).
        public var user: String
        public var password: String

        public init(user: String, password: String) {
            self.user = user
            self.password = password
        }

        public var description: String { "(hidden)" }
        public var debugDescription: String { description }
    }

    public var kind: Kind
    /// A name or an IP address without brackets, never empty.
    public var host: String
    /// 1 … 65535.
    public var port: UInt16
    /// nil: the proxy is shown none.
    public var credentials: Credentials?

    /// Bytes of a URL.
    static let bytesMax = 4_096
    /// Bytes of a SOCKS5 user or password (RFC 1929 section 2).
    private static let socksFieldBytesMax = 255

    public init(kind: Kind = .http, host: String, port: UInt16, credentials: Credentials? = nil) {
        self.kind = kind
        self.host = host
        self.port = port
        self.credentials = credentials
    }

    /// From `SCHEME://USER:PASSWORD@HOST:PORT`, of which the credentials and the port may be missing.
    public init(url text: String) throws(SettingError) {
        if text.utf8.count > Self.bytesMax { throw SettingError("is longer than \(Self.bytesMax) bytes") }
        guard let end = text.firstRange(of: "://") else { throw Self.malformed }
        var rest = text[end.upperBound...]
        if rest.hasSuffix("/") { rest.removeLast() }
        let at = rest.lastIndex(of: "@")
        let address = at.map { rest[rest.index(after: $0)...] } ?? rest
        do throws(SettingError) {
            let kind = try Self.kind(ofScheme: text[..<end.lowerBound].lowercased())
            // A password that was not encoded is the usual reason for these.
            if rest.contains(where: { "/?# ".contains($0) }) { throw Self.malformed }
            let credentials = try Self.credentials(rest[..<(at ?? rest.startIndex)], for: kind)
            guard let (host, port) = Self.hostAndPort(address, for: kind) else {
                throw SettingError("has no valid host and port (for example http://proxy.example.com:3128)")
            }
            self = OutboundProxy(kind: kind, host: host, port: port, credentials: credentials)
        } catch {
            // Anything but a valid address may be a part of the password.
            guard Self.hostAndPort(address, for: .http) != nil else { throw error }
            throw SettingError("\(error.message); the proxy is \(address)")
        }
    }

    private static func hostAndPort(_ text: Substring, for kind: Kind) -> (host: String, port: UInt16)? {
        guard let (host, port) = AddressText.split(String(text), defaultPort: kind.defaultPort) else { return nil }
        return AddressText.isHost(host) && port > 0 ? (host, port) : nil
    }

    private static let malformed = SettingError(
        "is not a proxy's URL (http://USER:PASSWORD@HOST:PORT or the same with socks5, with / ? # @ : % and spaces in user and password percent-encoded)")

    private static func kind(ofScheme scheme: String) throws(SettingError) -> Kind {
        if let kind = Kind(rawValue: scheme) { return kind }
        // With either scheme, the proxy resolves the server's name.
        if scheme == "socks5h" { return .socks5 }
        if scheme == "https" {
            throw SettingError("is an https URL, but TLS to the proxy is not supported; use http://HOST:PORT (TLS to the server still works)")
        }
        if scheme.hasPrefix("socks") { throw SettingError("is a SOCKS proxy, but only SOCKS5 is supported (socks5://HOST:PORT)") }
        throw malformed
    }

    private static func credentials(_ text: Substring, for kind: Kind) throws(SettingError) -> Credentials? {
        if text.isEmpty { return nil }
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let user = try decoded(parts[0])
        let password = parts.count == 2 ? try decoded(parts[1]) : ""
        if kind == .http, user.contains(":") { throw SettingError("has a user with a colon, which Basic credentials can't have") }
        if kind == .socks5, max(user.utf8.count, password.utf8.count) > socksFieldBytesMax {
            throw SettingError("has a user or password of more than \(socksFieldBytesMax) bytes, which SOCKS5 can't carry")
        }
        return Credentials(user: user, password: password)
    }

    private static func decoded(_ text: Substring) throws(SettingError) -> String {
        guard let decoded = PercentText.decode(String(text)),
            decoded.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f })
        else { throw malformed }
        return decoded
    }

    /// "host:port", for connecting and for messages.
    public var authority: String { AddressText.join(host, port) }

    /// The whole URL, with the password.
    var urlText: String {
        let shown = credentials.map { "\(PercentText.encode($0.user)):\(PercentText.encode($0.password))@" } ?? ""
        return "\(kind.rawValue)://\(shown)\(authority)"
    }

    public var description: String { authority }
    public var debugDescription: String { authority }
}

/// The value of `connect.proxy_url`.
public enum ProxySetting: SettingValue, Hashable {
    /// As the environment says.
    case environment
    /// No proxy, whatever the environment says.
    case direct
    case through(OutboundProxy)

    public static var placeholder: String { "URL|none" }

    public init(settingText text: String) throws(SettingError) {
        switch text {
        case "": self = .environment
        case "none", "direct": self = .direct
        default: self = .through(try OutboundProxy(url: text))
        }
    }

    public var settingText: String {
        switch self {
        case .environment: ""
        case .direct: "none"
        case .through(let proxy): proxy.urlText
        }
    }
}

/// The proxy towards the server, or where it is written.
public struct ProxyConfig: Equatable, Sendable {
    public var setting = ProxySetting.environment
    /// Read for each connection: who changes the password writes a new file. Empty: none.
    public var file = ""

    /// The key of `setting`, for messages.
    public static let key = "connect.proxy_url"
    /// The key of `file`.
    public static let fileKey = "connect.proxy_url_file"

    public init() {}

    static let settings: [Setting<ProxyConfig>] = [
        Setting(
            "proxy_url", \.setting, isSecret: true,
            """
            Reach the server through this proxy: http://USER:PASSWORD@HOST:PORT for HTTP CONNECT, or socks5://USER:PASSWORD@HOST:PORT \
            (credentials are optional). none disables the proxy. \
            By default, HTTPS_PROXY (HTTP_PROXY for an http server) and NO_PROXY apply. Other local users can \
            see flags, so prefer the configuration file or proxy_url_file.
            """),
        Setting(
            "proxy_url_file", \.file, placeholder: "FILE", traits: .file,
            "A file with the proxy's URL, instead of proxy_url. It is read for each connection. Surrounding whitespace is ignored."),
    ]

    func validate() throws(ConfigError) {
        if setting != .environment, !file.isEmpty { throw ConfigError("\(Self.fileKey): \(Self.key) is set, too") }
    }
}
