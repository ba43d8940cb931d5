// The configuration of an agent: the endpoints it listens on at the server, and the service behind each.

/// What an agent does.
public struct AgentConfig: Configuration {
    /// The server.
    public struct Connect: Equatable, Sendable {
        public var url = ServerURL(host: "localhost", port: 8001)
        /// Several servers in its place, as they were written; empty: `url` it is.
        public var urls: [String] = []
        /// How many of them each listener is connected to at once.
        public var redundancy = 1
        /// The time for one attempt, to the end of the upgrade.
        public var timeout = Duration.seconds(30)
        /// The time between two pings on a connection that is not in use.
        public var keepAlive = Duration.seconds(30)
        /// Of connections to servers; empty: the system's.
        public var congestionControl = ""
        public var transport = TransportChoice.auto
        /// The keys under `stream`.
        public var stream = StreamConfig()
        /// For a server with an https URL.
        public var tls = ClientTLS()
        public var token = TokenConfig()
        /// On the way to the server.
        public var proxy = ProxyConfig()

        public init() {}

        /// The servers, at least one. A single URL may lead to several nodes, so it is there once for each tunnel.
        public var servers: [ServerURL] {
            let named = named
            return named.count == 1 ? Array(repeating: named[0], count: max(redundancy, 1)) : named
        }

        /// Those of `urls` were checked when they were read.
        private var named: [ServerURL] {
            urls.isEmpty ? [url] : urls.compactMap { try? ServerURL(settingText: $0) }
        }

        /// Most servers that a list may have.
        static let serversMax = 32

        func validate() throws(ConfigError) {
            let servers = named
            if !urls.isEmpty, url != Connect().url, !servers.contains(url) {
                throw ConfigError("connect.url: set either connect.url or connect.urls")
            }
            if servers.count > Self.serversMax { throw ConfigError("connect.urls: has more than \(Self.serversMax) servers") }
            if let twice = servers.indices.first(where: { servers[..<$0].contains(servers[$0]) }) {
                throw ConfigError("connect.urls: names \(servers[twice].settingText) twice")
            }
            if redundancy > servers.count, servers.count > 1 {
                throw ConfigError(
                    "connect.redundancy: is \(redundancy), but connect.urls has \(servers.count); each tunnel needs a different server, so add URLs to connect.urls")
            }
        }
    }

    /// The agent's own port, for metrics.
    public struct Metrics: Equatable, Sendable {
        public var isEnabled = false
        public var bindAddress = BindAddress(host: "", port: 5000)

        public init() {}
    }

    public var listeners: [ListenerConfig] = []
    public var connect = Connect()
    /// The keys under `server`.
    public var metrics = Metrics()
    public var log = LogConfig()
    /// The time that requests have to end after SIGTERM.
    public var gracePeriod = Duration.seconds(60)
    /// After a reload by which no listener connects for so long, the configuration before comes back; zero: never.
    public var revertAfter = Duration.zero
    /// The time that they have on what a reload or an upgrade took out of use; zero means no limit.
    public var drainTimeout = Duration.zero
    public var ioBackend = IOBackend.auto
    public var inspect = InspectConfig()
    public var device = DeviceConfig()
    public var output = AgentOutput.auto
    public var showsQRCode = false
    /// Set if a basic_auth key names an unset variable.
    var emptyPasswordMessage: String?

    public init() {}

    public static let schema = Schema<AgentConfig>(
        [
            Setting(
                "connect.url", \.connect.url,
                """
                The URL of the server's upstream port. Include a path prefix if the server is behind a reverse proxy.
                """),
            Setting(
                "connect.urls", list: \.connect.urls, placeholder: "URL", check: Rule.serverURL,
                """
                Several nodes of one cluster, instead of connect.url. Each listener starts with a random node and tries the next one \
                if the connection fails.
                """),
            Setting(
                "connect.redundancy", \.connect.redundancy, check: Rule.within(1...8),
                """
                How many nodes each listener stays connected to: those of connect.urls, or those behind connect.url. With 2, a \
                listener stays reachable when one node fails.
                """),
            Setting(
                "connect.timeout", \.connect.timeout, check: Rule.positive,
                """
                The timeout for one attempt to connect. The agent retries forever. With several servers, the first attempt at each \
                is limited to 5s.
                """),
            Setting(
                "connect.keep_alive", \.connect.keepAlive, check: Rule.keepAlive,
                """
                How often the agent pings the server on an idle connection. For a minute after a request, it pings after a tenth of \
                this time. A longer interval saves battery and data, but detects a lost connection later.
                """),
            Setting(
                "connect.congestion_control", \.connect.congestionControl, placeholder: "NAME", check: Rule.congestionControl,
                """
                The TCP congestion control for data sent to the server. bbr is much faster on links that lose packets. Defaults to \
                the system's setting.
                """),
            Setting(
                "connect.transport", \.connect.transport,
                """
                How traffic reaches the agent. direct uses a separate TCP connection for each stream and needs much less CPU. mux \
                sends all streams over one connection and works with every Piko server. auto uses direct for TCP, large bodies and \
                busy endpoints, if the server supports it and no HTTP proxy or load balancer is in front of it.
                """),
        ]
            + Setting.group("connect", \.connect.token, TokenConfig.settings)
            + Setting.group("connect", \.connect.proxy, ProxyConfig.settings)
            + Setting.group("connect.tls", \.connect.tls, ClientTLS.settings)
            + Setting.group("stream", \.connect.stream, StreamConfig.settings)
            + [
                Setting("server.enabled", \.metrics.isEnabled, "Serve the agent's metrics over HTTP, at /metrics."),
                Setting("server.bind_addr", \.metrics.bindAddress, "Where the agent serves its metrics."),
            ]
            + Setting.group("", \.device, DeviceConfig.settings)
            + displaySettings
            + [
                Setting(
                    "grace_period", \.gracePeriod, check: Rule.positive,
                    "How long requests and connections may take to finish after SIGTERM, or after a reload removes their listener."),
                Setting(
                    "reload.drain_timeout", \.drainTimeout, check: Rule.notNegative,
                    """
                    How long requests and connections may take to finish after a reload changes or removes their listener, or after \
                    an upgrade. 0 means no limit. A removed listener gets grace_period at most.
                    """),
                Setting(
                    "reload.revert_after", \.revertAfter, check: Rule.notNegative,
                    """
                    Restore the previous configuration if it was connected and no listener connects within this time after a reload. \
                    Useful for remote devices. 0 means never.
                    """),
                Setting("io_backend", \.ioBackend, flag: "io-backend", IOBackend.help),
            ],
        lists: [
            SettingList(
                "listeners", \.listeners, new: { ListenerConfig() }, ListenerConfig.settings,
                "The endpoints to listen on at the server, and the service behind each.")
        ])

    private static let displaySettings: [Setting<AgentConfig>] =
        Setting.group("inspect", \.inspect, InspectConfig.settings) + Setting.group("log", \.log, LogConfig.settings) + [
            Setting(
                "log.format", \.output,
                """
                live draws a screen that updates in place. plain prints the same facts line by line, for screen readers. text and json write \
                log lines. auto uses live for agent http and agent tcp in the foreground of a terminal, otherwise text at a terminal and json \
                elsewhere.
                """),
            Setting("qr", \.showsQRCode, "Show the public address as a QR code, to open it on a phone. Needs the live or plain format."),
        ]

    /// Set in the units of `piko service install`. A flag there would override the share's own file.
    package static let graceDefaultVariable = "PIKO_DEFAULT_GRACE_PERIOD"

    public mutating func deriveDefaults(_ given: GivenSettings) throws(ConfigError) {
        if !given.has("grace_period"), let text = given.environment[Self.graceDefaultVariable] {
            guard let time = try? Duration(settingText: text), time > .zero else {
                throw ConfigError("\(Self.graceDefaultVariable): must be a positive duration, such as 5s")
            }
            gracePeriod = time
        }
        if device.enrols, device.stateFolder.isEmpty { device.stateFolder = String(given.environment["STATE_DIRECTORY"]?.prefix { $0 != ":" } ?? "") }
    }

    public func validate() throws(ConfigError) {
        if let emptyPasswordMessage { throw ConfigError(emptyPasswordMessage) }
        try inspect.validate()
        try connect.validate()
        try device.validate(listeners)
        if revertAfter > .zero, revertAfter < connect.timeout {
            throw ConfigError(
                "reload.revert_after: must be at least connect.timeout (\(connect.timeout.settingText)), to allow one attempt to connect")
        }
        try connect.tls.validate("connect.tls")
        try connect.token.validate()
        try connect.proxy.validate()
        for (index, listener) in listeners.enumerated() { try listener.validate("listeners.\(index)") }
    }
}

/// What a listener's connections carry.
public enum ListenerProtocol: String, Sendable, SettingWord {
    case http, tcp, tls, udp
}

/// How a TCP service is told who its client is.
public enum ProxyProtocolChoice: String, Sendable, SettingWord {
    case off, v1, v2
}

/// One endpoint and the service behind it.
public struct ListenerConfig: Equatable, Sendable {
    /// How the service is talked to.
    public struct HTTPClient: Equatable, Sendable {
        /// The interval of TCP keep-alive probes; zero means none.
        public var keepAliveTimeout = Duration.seconds(30)
        /// How long an idle connection is kept; zero means for ever.
        public var idleConnectionTimeout = Duration.seconds(90)
        /// How many idle connections are kept; zero keeps none, -1 sets no limit.
        public var idleConnectionsMax = IdleLimit.auto
        /// The largest head of a response, and its most field lines.
        public var responseHeadBytesMax = 1_048_576
        public var responseHeadersMax = 1_000
        /// How long connections may go on to an address that the service's name no longer has; zero: for as long as they are used.
        public var addressTime = Duration.seconds(60)
        /// Has no effect; see the key's help.
        public var isCompressionDisabled = false

        public init() {}
    }

    public var endpointID: String
    public var address: ServiceAddress
    public var `protocol` = ListenerProtocol.http
    public var accessLog = AccessLogConfig()
    public var timeout = ResponseTimeout()
    public var httpClient = HTTPClient()
    public var httpVersion = HTTPVersionChoice.auto
    /// For a service with an https URL.
    public var tls = ClientTLS()
    public var proxyProtocol = ProxyProtocolChoice.off
    public var isZeroCopy = false
    /// The `Host` that an HTTP service gets; empty: as it came; `hostOfService`: the service's own address.
    public var hostHeader = ""
    public var forwardedFor = ForwardedFor.auto

    public var health = HealthConfig()
    public var basicAuth = BasicAuthConfig()
    public var rules = ListenerRules()
    public var isInspected = false
    public var claims = ListenerClaims()

    /// The value of `hostHeader` that stands for the service's own address.
    public static let hostOfService = "rewrite"

    public init(endpointID: String, address: ServiceAddress, protocol: ListenerProtocol = .http) {
        self.endpointID = endpointID
        self.address = address
        self.protocol = `protocol`
    }

    /// An element before its required keys are set.
    init() { self.init(endpointID: "", address: ServiceAddress(host: "", port: 0)) }

    static let settings: [Setting<ListenerConfig>] =
        [
            Setting(
                "endpoint_id", \.endpointID, isRequired: true, check: DeviceConfig.endpointProblem, "The endpoint's name at the server."),
            Setting(
                "addr", \.address, isRequired: true,
                """
                The service's address: a local port, host:port, a Unix socket (unix:/run/app.sock), or an http or https URL. A URL's \
                path is prepended to each request's path.
                """),
            Setting(
                "protocol", \.protocol,
                """
                The service's protocol. http forwards and logs each request; tcp forwards raw bytes. tls is like tcp, and lets the server \
                pass TLS through by its server name. udp forwards datagrams.
                """),
            ListenerClaims.hostSetting("hosts"),
            Setting("inspect.enabled", \.isInspected, "Show this listener's requests in the inspector."),
        ] + BasicAuthConfig.settings(asFlags: false) + ListenerRules.settings + sharedSettings + tcpOnlySettings

    /// The keys that are also flags of `agent http`.
    static let optionSettings: [Setting<ListenerConfig>] =
        [ListenerClaims.hostSetting("host")] + BasicAuthConfig.settings(asFlags: true) + ListenerRules.settings + sharedSettings

    private static let sharedSettings: [Setting<ListenerConfig>] =
        Setting.group("access_log", \.accessLog, AccessLogConfig.settings)
        + [
            Setting(
                "timeout", \.timeout,
                """
                How long to wait for a connection to the service, and then for its HTTP response headers, before answering 504. \
                auto is 10s and 2m. The server's proxy.timeout applies too. 0 means no limit.
                """),
            Setting("http_version", \.httpVersion, HTTPVersionChoice.help),
            Setting(
                "http_client.keep_alive_timeout", \.httpClient.keepAliveTimeout, check: Rule.notNegative,
                "The interval of TCP keep-alive probes on connections to the service. 0 means none."),
            Setting(
                "http_client.idle_conn_timeout", \.httpClient.idleConnectionTimeout, check: Rule.notNegative,
                "How long an idle connection to the service is kept for the next request. 0 means no limit."),
            Setting(
                "http_client.max_idle_conns", \.httpClient.idleConnectionsMax,
                "How many idle connections to the service are kept. auto keeps 100, and more for 5s. 0 keeps none, -1 sets no limit."),
            Setting(
                "http_client.max_response_header_bytes", \.httpClient.responseHeadBytesMax, check: Rule.within(1024...16_777_216),
                "The size limit for a response's status line and headers, in bytes. If it is exceeded, the client gets 502."),
            Setting(
                "http_client.max_response_headers", \.httpClient.responseHeadersMax, check: Rule.within(16...10_000),
                "The maximum number of response headers. If it is exceeded, the client gets 502."),
            Setting(
                "http_client.address_timeout", \.httpClient.addressTime, check: Rule.notNegative,
                """
                How long the agent may keep using an old IP address after the service's DNS record changes. 0 means until the \
                connections close.
                """),
            Setting(
                "host_header", \.hostHeader, placeholder: "HOST", check: Rule.hostHeader,
                """
                The Host header to send to the service. Defaults to the client's. rewrite sends the service's address, also in \
                the Origin and Referer of its own pages, as development servers expect. Any other value changes only Host. Redirects \
                and cookies are rewritten to the client's host.
                """),
            Setting("forwarded_for", \.forwardedFor, ForwardedFor.help),
            Setting(
                "http_client.disable_compression", \.httpClient.isCompressionDisabled,
                """
                Has no effect and is accepted for compatibility. The agent never requests compression or changes bodies.
                """),
        ]
        + Setting.group("health", \.health, HealthConfig.settings)
        + Setting.group("tls", \.tls, ClientTLS.settings)

    /// The keys that are also flags of `agent tcp`.
    static let tcpOptionSettings = optionSettings.filter {
        ["host", "access_log.level", "access_log.disable", "timeout"].contains($0.path)
    } + Setting.group("health", \.health, HealthConfig.tcpSettings) + tcpOnlySettings

    private static let tcpOnlySettings: [Setting<ListenerConfig>] = [
        ListenerClaims.portSetting,
        Setting(
            "proxy_protocol", \.proxyProtocol,
            """
            TCP only: send the client's address to the service in a PROXY protocol header of this version. The service must expect \
            the header. If the server does not report client addresses, the header has none.
            """),
        Setting(
            "zero_copy", \.isZeroCopy,
            """
            TCP and TLS only: carry the streams of public ports outside the tunnel's TLS, so that the kernel can splice them. Use it \
            only for protocols that encrypt themselves, such as TLS and SSH.
            """),
    ]

    func validate(_ path: String) throws(ConfigError) {
        try accessLog.validate("\(path).access_log")
        try tls.validate("\(path).tls")
        try claims.validate(path, self.protocol)
        try rules.validate(path, self.protocol)
        if self.protocol == .http && proxyProtocol != .off {
            throw ConfigError("\(path).proxy_protocol: applies only to TCP listeners; HTTP services get X-Forwarded-For")
        }
        if self.protocol != .http, forwardedFor == .visitor {
            throw ConfigError("\(path).forwarded_for: applies only to HTTP listeners; a TCP service can use proxy_protocol")
        }
        if isZeroCopy, self.protocol == .http || self.protocol == .udp {
            throw ConfigError("\(path).zero_copy: applies only to tcp and tls listeners; remove it or change the protocol")
        }
        if self.protocol != .http && !health.path.isEmpty {
            throw ConfigError("\(path).health.path: applies only to HTTP listeners; set health.enabled to check that a TCP service accepts connections")
        }
        if self.protocol != .http && (basicAuth.isEnabled || isInspected) {
            throw ConfigError("\(path): basic_auth and inspect.enabled only work for http listeners; remove them or change the protocol")
        }
        if self.protocol == .udp, address.isURL || address.unixSocket != nil || proxyProtocol != .off || health.isEnabled {
            throw ConfigError("\(path): a udp listener takes a port or host:port, and has no proxy_protocol or health check")
        }
        try validateHTTP2(path)
        try health.validate("\(path).health")
        if self.protocol != .http && address.isURL {
            throw ConfigError("\(path).addr: a \(self.protocol.rawValue) listener takes a port, host:port or a Unix socket, not a URL")
        }
    }
}
