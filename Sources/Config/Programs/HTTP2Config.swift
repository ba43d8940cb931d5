// The keys for HTTP/2: from clients to the server, and from the agent to a service.

/// HTTP/2 on the proxy port.
public struct HTTP2Config: Equatable, Sendable {
    public var isDisabled: Bool = false
    /// 0: the limit follows the number of quiet streams.
    public var streamsMax: Int = 0
    public var headerBytesMax: Int = 65_536

    public init() {}

    package static let settings: [Setting<HTTP2Config>] = [
        Setting("disable", \.isDisabled, "Speak only HTTP/1.1 with clients. gRPC needs HTTP/2."),
        Setting(
            "max_streams", \.streamsMax, check: Rule.within(0...1_000),
            "How many requests may run at once on one HTTP/2 connection. 0 allows 100, plus 900 quiet gRPC calls and WebSockets. "
                + "A change applies to new connections."),
        Setting(
            "max_header_bytes", \.headerBytesMax, check: Rule.within(1_024...1_048_576),
            "The size limit for the decoded headers of an HTTP/2 request. Each header counts 32 bytes extra. Larger requests get 431."),
    ]
}

/// Which version of HTTP the agent speaks with a service.
public enum HTTPVersionChoice: String, Sendable, SettingWord {
    case auto
    case one = "1.1"
    case two = "2"

    static let help: String = """
        The HTTP version towards the service. auto uses HTTP/2 for gRPC calls, and for https services that offer it. WebSockets always \
        use HTTP/1.1.
        """
}

extension ListenerConfig {
    /// The version that `http_version` and the address ask for together.
    public var serviceVersion: HTTPVersionChoice { address.isH2C ? .two : httpVersion }

    func validateHTTP2(_ path: String) throws(ConfigError) {
        if address.isH2C, httpVersion == .one {
            throw ConfigError("\(path).http_version: 1.1 contradicts the h2c:// address; use an http:// address")
        }
        if self.protocol != .http, httpVersion != .auto || health.isGRPC {
            throw ConfigError("\(path): http_version and health.grpc need an http listener; set protocol to http")
        }
        if health.isGRPC, httpVersion == .one { throw ConfigError("\(path).health.grpc: needs HTTP/2; remove http_version") }
        if health.isGRPC, !health.path.isEmpty { throw ConfigError("\(path).health: set either path or grpc, not both") }
        if !health.isGRPC, !health.grpcService.isEmpty { throw ConfigError("\(path).health.grpc_service: also set health.grpc") }
        if health.grpcService.utf8.count > 127 { throw ConfigError("\(path).health.grpc_service: is longer than 127 bytes") }
    }
}
