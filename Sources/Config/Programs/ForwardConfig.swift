// The configuration of `forward`: local ports, and the endpoint that each leads to.

internal import PikoBase

/// What a port carries.
public enum PortProtocol: String, SettingWord {
    case tcp, udp
}

/// What `forward` does.
public struct ForwardConfig: Configuration {
    /// A local port and its endpoint.
    public struct Port: Equatable, Sendable {
        public var address: LocalAddress
        public var endpointID: String
        public var `protocol` = PortProtocol.tcp

        public init(address: LocalAddress, endpointID: String) {
            self.address = address
            self.endpointID = endpointID
        }

        /// An element before its required keys are set.
        init() { self.init(address: LocalAddress(BindAddress(host: "", port: 0)), endpointID: "") }

        static let settings: [Setting<Port>] = [
            Setting(
                "addr", \.address, isRequired: true,
                """
                The address to listen on: a port (this machine only), host:port, :port (all addresses), or a Unix socket \
                (unix:/run/app.sock).
                """),
            Setting(
                "endpoint_id", \.endpointID, isRequired: true, check: Rule.endpoint,
                "The endpoint that connections are forwarded to."),
            Setting("protocol", \.protocol, "What the port carries. A udp port needs an endpoint with a udp listener."),
        ]
    }

    /// The server.
    public struct Connect: Equatable, Sendable {
        public var url = ServerURL(host: "localhost", port: 8000)
        /// The time to the end of the upgrade.
        public var timeout = Duration.seconds(30)
        public var transport = TransportChoice.auto
        public var earlyData: Bool = false
        /// For a server with an https URL.
        public var tls = ClientTLS()
        public var token = TokenConfig()
        /// On the way to the server.
        public var proxy = ProxyConfig()

        public init() {}
    }

    public var ports: [Port] = []
    /// The endpoint for standard input and output, in place of ports. Only the command line sets it.
    public var stdioEndpoint: String?
    public var connect = Connect()
    public var log = LogConfig()
    public var ioBackend = IOBackend.auto

    public init() {}

    static let stdioFlag = FlagSpec(
        name: "stdio", placeholder: "ENDPOINT",
        help: "Connect standard input and output to this endpoint, in place of ADDR and ENDPOINT. Logs only warnings by default.")

    static let udpFlag = FlagSpec(name: "udp", placeholder: "BOOL", isTruth: true, help: "Reach a UDP endpoint through a local UDP port.")

    /// Takes `--stdio`. Returns false if it is not given.
    mutating func completeStdio(_ invocation: Invocation) throws(ConfigError) -> Bool {
        guard let endpoint = invocation.flags.last(where: { $0.name == Self.stdioFlag.name })?.value else { return false }
        if let refusal = Rule.endpoint(endpoint) { throw ConfigError("--stdio: \"\(endpoint)\" \(refusal)") }
        if invocation.isUDP { throw ConfigError("--stdio: can't carry UDP; name a local port") }
        (ports, stdioEndpoint) = ([], endpoint)
        if log.level == LogConfig().level, !invocation.flags.contains(where: { $0.name == "log.level" }) { log.level = .warn }
        return true
    }

    public static let schema = Schema<ForwardConfig>(
        [
            Setting(
                "connect.url", \.connect.url,
                "The URL of the server's proxy port. Add a path prefix if the server is behind a reverse proxy."),
            Setting(
                "connect.timeout", \.connect.timeout, check: Rule.positive,
                "Close a connection if it can't reach the endpoint within this time."),
            Setting(
                "connect.transport", \.connect.transport,
                """
                How data is carried. direct sends raw bytes. mux uses WebSocket messages and works with every Piko server. auto uses \
                direct if the server supports it and no proxy on the path would break it.
                """),
            Setting(
                "connect.early_data", \.connect.earlyData,
                "Send a client's first bytes with the request. This saves a round trip, but a broken connection is not retried."),
        ]
            + Setting.group("connect", \.connect.token, TokenConfig.settings)
            + Setting.group("connect", \.connect.proxy, ProxyConfig.settings)
            + Setting.group("connect.tls", \.connect.tls, ClientTLS.settings)
            + Setting.group("log", \.log, LogConfig.settings)
            + [Setting("io_backend", \.ioBackend, flag: "io-backend", IOBackend.help)],
        lists: [
            SettingList(
                "ports", \.ports, new: { Port() }, Port.settings, "The local ports and the endpoints they forward to.")
        ])

    public func validate() throws(ConfigError) {
        try connect.token.validate()
        try connect.proxy.validate()
        try connect.tls.validate("connect.tls")
        for (index, port) in ports.enumerated() where port.protocol == .udp {
            if case .unix = port.address.bindAddress { throw ConfigError("ports.\(index).addr: UDP needs a port, not a Unix socket") }
        }
    }
}

extension Invocation {
    /// Whether the command ends in `udp`, or has `--udp`.
    public var isUDP: Bool { path.last == "udp" || flags.last { $0.name == ForwardConfig.udpFlag.name }?.value.lowercased() == "true" }
}
