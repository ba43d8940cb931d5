// The configuration of a server node: of the supervisor, and by it of its workers.

public import PikoConfig

/// What a server node does.
public struct ServerConfig: Configuration {
    /// The port that clients talk to.
    public struct Proxy: Equatable, Sendable {
        public var bindAddress = BindAddress(host: "", port: 8000)
        public var advertiseAddress = AdvertiseAddress()
        /// Where clients reach endpoints; "*" stands for the endpoint. Empty: unknown.
        public var publicURL = ""
        public var routes: [HostRoute] = []
        public var timeout = ResponseTimeout()
        /// How long a request waits for an agent to come back; zero means not at all.
        public var reconnectWait = ReconnectWait()
        public var accessLog = AccessLogConfig()
        /// Whether requests go on without a `traceparent` and an `x-request-id` of ours.
        public var isTraceDisabled = false
        public var http = HTTP()
        public var http2 = HTTP2Config()
        /// Requests that wait for an agent at one worker, and the bytes that they hold.
        public var waitingMax = 4_096
        public var waitingBytesMax = 33_554_432
        /// Requests without a valid token of one address in a second; 0: no limit.
        public var strangerRateMax = 0
        public var entrance = Entrance()
        public var tls = PortTLS()
        /// Towards the proxy and admin ports of other nodes.
        public var nodeTLS = ClientTLS()
        public var passthrough = TLSPassthrough.off
        public var ports: [TCPPortConfig] = []
        public var auth = AuthConfig()
        /// Whether a request without a tenant reaches an endpoint that only one tenant serves.
        public var infersTenant = false
        public var visitors = VisitorConfig()

        public init() {}
    }

    /// Limits of client connections.
    public struct HTTP: Equatable, Sendable {
        /// The longest time without a byte of a request's body; zero means no limit.
        public var readTimeout = Duration.seconds(60)
        /// The time for a request's head; zero means no limit.
        public var readHeaderTimeout = Duration.seconds(10)
        /// The longest time in which the client takes no byte of a response that waits for it; zero means no limit.
        public var writeTimeout = Duration.seconds(60)
        /// How long a connection waits for its next request; zero means no limit.
        public var idleTimeout = Duration.seconds(300)
        /// The largest head of a request.
        public var headBytesMax = 1_048_576
        /// The most field lines of a head.
        public var headersMax = 200
        /// The bytes a second that a request's body has to bring; zero: no more than `readTimeout` asks for.
        public var bodyRateMin = 0
        /// The largest head of a response, and its most field lines.
        public var responseHeadBytesMax = 1_048_576
        public var responseHeadersMax = 1_000
        /// Whether a client that has closed its sending side is served for as long as its response takes.
        public var allowsHalfClose = false

        public init() {}
    }

    /// The port for people and for what watches the node.
    public struct Port: Equatable, Sendable {
        public var bindAddress: BindAddress
        public var advertiseAddress = AdvertiseAddress()
        public var entrance = Entrance()
        public var tls = PortTLS()
        public var auth = AuthConfig()

        public init(port: UInt16) { bindAddress = BindAddress(host: "", port: port) }
    }

    /// The port that agents talk to.
    public struct Upstream: Equatable, Sendable {
        public var bindAddress = BindAddress(host: "", port: 8001)
        public var advertiseAddress = AdvertiseAddress()
        /// The name at which agents connect. Empty: unknown.
        public var host = ""
        public var rebalance = Rebalance()
        public var direct = Direct()
        /// Tunnels of the node.
        public var tunnelsMax = 262_144
        /// Streams of one tunnel.
        public var streamsMax = 16_384
        /// Of agents' connections; empty: the system's.
        public var congestionControl = ""
        public var entrance = Entrance()
        public var tls = PortTLS()
        public var auth = AuthConfig()
        /// With one, the port is for tenants' agents only.
        public var tenants: [TenantConfig] = []
        /// A folder with more tenants, each in a file of its own. Empty: none.
        public var tenantsFolder = ""
        /// For tenants without limits of their own.
        public var tenantLimits = TenantConfig.Limits()
        /// Whether it isn't logged which agents connect and disconnect.
        public var isAccessLogDisabled = false

        public init() {}
    }

    public typealias Direct = DirectConfig

    public typealias Process = ProcessConfig

    /// How one generation of workers follows another.
    public struct Reload: Equatable, Sendable {
        /// How long a worker of an old generation may go on; zero means as long as it has connections.
        public var drainTimeout = Duration.zero
        /// Generations that live at the same time.
        public var generationsMax = 8

        public init() {}
    }

    public var proxy = Proxy()
    public var upstream = Upstream()
    public var admin = Port(port: 8002)
    var adminHostText = ""
    public var rules = RulesConfig()
    public var cluster = Cluster()
    public var fleet = FleetConfig()
    public var events = EventsConfig()
    public var stream = StreamConfig()
    public var log = LogConfig()
    /// The time that requests and tunnels have to end after SIGTERM.
    public var gracePeriod = Duration.seconds(60)
    /// The time between the end of readiness and the end of accepting, after SIGTERM.
    public var shutdownDelay = Duration.zero
    public var reload = Reload()
    public var server = Process()
    public var trustedProxies = TrustedProxies()
    public var acme = ACMEConfig() { didSet { proxy.tls.isAutomatic = acme.isEnabled } }
    /// Mistakes that the server started with; empty after a reload.
    public var tolerated: [ToleratedError] = []
    /// What `server.revoked_tokens_file` held when the configuration was read.
    public var revocations: [Revocation] = []
    /// Files that could not be read, and that a start can do without.
    private var unread: [ToleratedError] = []

    public init() {}

    public static let schema = Schema<ServerConfig>(
        parts: [
            Setting.group("proxy", \.proxy, Proxy.settings),
            Setting.group("proxy", \.proxy.visitors, VisitorConfig.settings),
            Setting.group("proxy", \.proxy.entrance, Entrance.settings),
            SharedPort.settings,
            [
                Setting(
                    "upstream.bind_addr", \.upstream.bindAddress,
                    "The address to listen on for agents. Omit the host to listen on all IPv4 and IPv6 addresses."),
                Setting(
                    "upstream.advertise_addr", \.upstream.advertiseAddress, traits: .perNode,
                    AdvertiseAddress.help("upstream.bind_addr")),
                Setting(
                    "upstream.limits.max_tunnels", \.upstream.tunnelsMax, check: Rule.within(1...262_144),
                    "The maximum number of tunnels on this node. Extra agents get 503 and retry."),
                Setting(
                    "upstream.limits.max_streams", \.upstream.streamsMax, check: Rule.within(1...1_048_576),
                    "The maximum number of concurrent streams per tunnel. Extra requests wait for 30s, or proxy.timeout if it is set."),
            ],
            [
                Setting(
                    "upstream.tenants_dir", \.upstream.tenantsFolder, placeholder: "FOLDER", traits: .localPath, isGuard: true,
                    """
                    A folder with one NAME.yaml file per tenant, using the keys of upstream.tenants. Changes take effect within \
                    seconds, without a reload. An invalid file affects only its own tenant. Only without server.domain.
                    """
                ).restriction
            ],
            Setting.group("upstream.tenant_defaults.limits", \.upstream.tenantLimits, TenantConfig.Limits.settings),
            [
                Setting(
                    "upstream.access_log.disable", \.upstream.isAccessLogDisabled,
                    "Don't log when agents connect and disconnect.")
            ],
            Setting.group("upstream.auth", \.upstream.auth, AuthConfig.settings(hasEndpoints: true, hasTunnels: true)),
            Setting.group("upstream.rebalance", \.upstream.rebalance, Rebalance.settings),
            Setting.group("upstream.direct", \.upstream.direct, Direct.settings),
            Setting.group("upstream.tls", \.upstream.tls, PortTLS.settings), UnusedSettings.clientTLS(of: "upstream"),
            [
                Setting(
                    "upstream.congestion_control", \.upstream.congestionControl, placeholder: "NAME", traits: .perNode,
                    check: Rule.congestionControl,
                    """
                    The TCP congestion control for data sent to agents. bbr is much faster on links that lose packets. Defaults to \
                    the system's setting.
                    """)
            ],
            Setting.group("upstream", \.upstream.entrance, Entrance.settings),
            [
                Setting(
                    "admin.bind_addr", \.admin.bindAddress,
                    """
                    The address to listen on for the web UI, /health, /ready, /metrics and /status. Omit the host to listen on all \
                    IPv4 and IPv6 addresses.
                    """),
                Setting("admin.advertise_addr", \.admin.advertiseAddress, AdvertiseAddress.help("admin.bind_addr")),
                AdminHost.setting,
            ],
            Setting.group("admin.auth", \.admin.auth, AuthConfig.settings(hasEndpoints: false, hasTunnels: false)),
            Setting.group("admin.tls", \.admin.tls, PortTLS.settings), UnusedSettings.clientTLS(of: "admin"),
            Setting.group("admin", \.admin.entrance, Entrance.settings),
            [TrustedProxies.setting] + Setting.group("", \.rules, RulesConfig.settings),
            Setting.group("acme", \.acme, ACMEConfig.settings),
            Setting.group("cluster", \.cluster, Cluster.settings),
            Setting.group("fleet", \.fleet, FleetConfig.settings),
            Setting.group("events", \.events, EventsConfig.settings),
            Setting.group("stream", \.stream, StreamConfig.settings),
            Setting.group("log", \.log, LogConfig.settings),
            [
                Setting(
                    "grace_period", \.gracePeriod, check: Rule.positive,
                    "How long requests and tunnels may continue after SIGTERM before they are closed."),
                Setting(
                    "shutdown_delay", \.shutdownDelay, check: Rule.notNegative,
                    """
                    Keep serving for this long after SIGTERM, so that a load balancer can move traffic away. Meanwhile /ready \
                    returns 503 and responses carry "Connection: close". grace_period starts afterwards.
                    """),
            ],
            Setting.group("reload", \.reload, Reload.settings),
            Setting.group("server", \.server, Process.settings),
        ],
        derived: [VisitorConfig.keptCookiesSetting],
        lists: [
            SettingList(
                "upstream.tenants", \.upstream.tenants, new: { TenantConfig() }, TenantConfig.settings,
                """
                Tenants, each with its own keys and endpoint names (docs/tenants.md). If any tenant is set, every agent must belong \
                to a tenant. Only without server.domain; with it, use piko tenants.
                """),
            TCPPortConfig.list, RulesConfig.list, TokenIssuer.list,
        ],
        // Only the proxy port is connected to by other nodes with TLS settings of its own.
        ignored: ["upstream.tls.client", "admin.tls.client"])

    public mutating func readFiles<Failure: Error>(
        _ read: (_ path: String, _ bytesMax: Int) throws(Failure) -> [UInt8]
    ) throws(ConfigError) {
        let zeroed = try ZeroedKeys.readKeys(of: &self, read)
        unread += zeroed
        try proxy.visitors.readFiles(read)
        try rules.readFiles(read)
        try fleet.readFiles(read)
        try acme.readFiles(read)
        if !server.revokedTokensFile.isEmpty {
            var isBlank = false
            do throws(ConfigError) {
                let entries = try RevocationFile.read(server.revokedTokensFile, read)
                isBlank = entries == nil
                guard let entries else { throw RevocationFile.blank(server.revokedTokensFile) }
                revocations = entries
            } catch {
                unread.append(ToleratedError(RevocationFile.key, "\(RevocationFile.key): \(error.message)", isEmptyGuard: isBlank))
            }
        }
        for index in upstream.tenants.indices {
            let id = upstream.tenants[index].id
            do throws(ConfigError) {
                try upstream.tenants[index].auth.readFiles("upstream.tenants.\(id).auth", read)
                try upstream.tenants[index].proxyAuth.readFiles("upstream.tenants.\(id).proxy_auth", read)
            } catch {
                var problem = ToleratedError("upstream.tenants.\(index)", error.message)
                problem.tenant = id
                unread.append(problem)
            }
        }
    }

    public mutating func deriveDefaults(_ given: GivenSettings) throws(ConfigError) {
        try DomainDefaults(given).apply(to: &self)
        proxy.visitors.deriveDefaults(given)
    }

    public var unsetKeys: [String] { proxy.visitors.unsetKeys }

    /// A missing key file disables only its tenant, until the file appears.
    public mutating func judgeFiles(isStrict: Bool) throws(ConfigError) {
        let problems = unread
        unread = []
        if isStrict, let first = problems.first { throw ConfigError(first.message) }
        tolerated += problems
    }

    /// The changed keys. Tenants appear with their names: "upstream.tenants.acme".
    public static func changes(_ old: ServerConfig, _ new: ServerConfig) -> [String] {
        let tenants = TenantChanges(from: old.upstream.tenants, to: new.upstream.tenants)
        return (differences(old.withoutTenants, new.withoutTenants) + tenants.keys).sorted()
    }

    /// The configuration without its tenants.
    public var withoutTenants: ServerConfig {
        var rest = self
        rest.upstream.tenants = []
        return rest
    }

    /// The text form without tenants and routes, which workers get separately, and without `UnusedSettings`.
    public var workerSettings: [(String, String)] {
        var rest = withoutTenants
        (rest.proxy.routes, rest.rules, rest.acme) = ([], rules.withoutClientSecrets, acme.withoutBinding)
        return rest.flattened.filter(isForWorkers)
    }

    /// What each port, and each tenant at it, asks of tokens, with the path of its settings.
    public var tokenSettings: [(path: String, auth: AuthConfig)] {
        let ports = [("proxy.auth", proxy.auth), ("upstream.auth", upstream.auth), ("admin.auth", admin.auth)]
        return ports + rules.issuers.map { ("\(TokenIssuer.key).\($0.id)", $0.auth) }
            + upstream.tenants.flatMap { tenant in
                [("upstream.tenants.\(tenant.id).auth", tenant.auth), ("upstream.tenants.\(tenant.id).proxy_auth", tenant.proxyAuth)]
            }
    }

    /// The first port that can't be opened since an earlier one has its address.
    private func checkPorts() throws(ConfigError) {
        let ports = [
            ("proxy.bind_addr", proxy.bindAddress), ("upstream.bind_addr", upstream.bindAddress), ("admin.bind_addr", admin.bindAddress),
            ("cluster.gossip.bind_addr", cluster.gossip.bindAddress),
        ]
        for (index, (path, address)) in ports.enumerated() where !(sharesPort && path == "upstream.bind_addr") {
            for (earlier, taken) in ports[..<index] where address.overlaps(taken) {
                throw ConfigError(
                    "\(path): \(address.settingText) is taken by \(earlier); each needs a port of its own\(SharedPort.hint(path))")
            }
        }
        try SharedPort.validate(self)
        try TCPPortConfig.validate(self, besides: ports)
    }

    public func validate() throws(ConfigError) {
        try checkPorts()
        if cluster.gossip.secretKeys.count > ClusterRule.keysMax {
            throw ConfigError("cluster.gossip: has more than \(ClusterRule.keysMax) keys")
        }
        if cluster.join.count > 64 { throw ConfigError("cluster.join: has more than 64 addresses") }
        try proxy.accessLog.validate("proxy.access_log")
        try proxy.tls.validate("proxy.tls")
        try proxy.nodeTLS.validate("proxy.tls.client")
        try upstreamTLS.validate("upstream.tls")
        try admin.tls.validate("admin.tls")
        try acme.validate(self)
        try proxy.auth.validate("proxy.auth")
        try upstream.auth.validate("upstream.auth")
        try admin.auth.validate("admin.auth")
        try TenantConfig.validate(upstream.tenants, "upstream.tenants")
        try AdminHost.validate(self)
        try RouteCheck.validate(self)
        try RulesConfig.validate(self)
        if upstream.tenantLimits.hasZero {
            throw ConfigError("upstream.tenant_defaults.limits: a limit of 0 would stop all tenants; remove it")
        }
        try trustedProxies.validate()
        try fleet.validate(stateFolder: server.stateFolder)
        for (path, entrance) in PortSettings.table(self).map({ ("\($0.kind)", $0.entrance) }) {
            try entrance.validate(path, hasTrusted: !trustedProxies.blocks.isEmpty)
        }
        try events.validate()
        try WorkerSettingsLimit.check(workerSettings)
        if upstream.direct.idleMax > upstream.direct.connectionsMax {
            throw ConfigError("upstream.direct.max_idle: is more than upstream.direct.max_connections")
        }
    }
}

extension ServerConfig.Proxy {
    static let settings: [Setting<ServerConfig.Proxy>] =
        [
            Setting(
                "bind_addr", \.bindAddress,
                "The address to listen on for clients. Omit the host to listen on all IPv4 and IPv6 addresses."),
            Setting("advertise_addr", \.advertiseAddress, traits: .perNode, AdvertiseAddress.help("proxy.bind_addr")),
            Setting(
                "public_url", \.publicURL, placeholder: "URL", check: Rule.publicURL,
                """
                The URL at which clients reach endpoints, such as https://*.piko.example.com, where * stands for the endpoint. \
                Agents show it when they connect. TLS is passed through for these names, and nobody can claim them.
                """),
            Setting(
                "routes", items: \.routes,
                """
                Hosts and paths that lead to endpoints. In a file, each has host and endpoint_id, and may have the other keys of \
                docs/routes.md. As a flag, write HOST[/PATH]=ENDPOINT, with a final slash to strip the path.
                """),
            Setting(
                "timeout", \.timeout,
                """
                How long to wait for a free stream, and then for the response headers, before returning 504. auto is 30s and 2m. \
                Does not limit bodies, event streams or upgraded connections. 0 means no limit.
                """),
            Setting(
                "reconnect_wait", \.reconnectWait,
                """
                After an endpoint loses its last agent, hold requests for this long before returning 502, so that the agent can \
                reconnect. auto is 2s, or 10s if its node was draining or stopping. 0 turns this off. Above 2s, sticky clients also \
                wait that long for their own agent.
                """),
            Setting(
                "limits.max_waiting_requests", \.waitingMax, check: Rule.within(0...1_048_576),
                "The maximum number of requests per worker that wait for an agent (reconnect_wait). Extra requests get 502 at once."),
            Setting(
                "limits.max_waiting_bytes", \.waitingBytesMax, check: Rule.within(0...1_099_511_627_776),
                "The maximum number of bytes per worker buffered for requests that wait for an agent. Extra requests get 502 at once."),
            Setting(
                "limits.max_request_rate_per_ip", \.strangerRateMax, check: Rule.within(0...1_000_000),
                """
                The maximum number of requests per second without a valid token, per IPv4 address or IPv6 /64 network, on each node. \
                Extra requests get 429. Behind a trusted proxy, the forwarded address counts. Addresses in trusted_proxies are \
                exempt. 0 means no limit.
                """),
        ]
        + Setting.group("access_log", \.accessLog, AccessLogConfig.settings)
        + Setting.group("http2", \.http2, HTTP2Config.settings)
        + [
            Setting(
                "trace.disable", \.isTraceDisabled,
                """
                Pass the traceparent (W3C Trace Context) and x-request-id headers unchanged. By default, missing headers are added \
                and invalid ones are replaced.
                """)
        ]
        + [
            Setting(
                "infer_tenant", \.infersTenant,
                """
                If a request names no tenant, use the tenant that has the endpoint, as the original Piko does. If several tenants \
                have it, the client gets 502.
                """)
        ]
        + Setting.group("http", \.http, ServerConfig.HTTP.settings)
        + Setting.group("auth", \.auth, AuthConfig.settings(hasEndpoints: true, hasTunnels: false))
        + Setting.group("tls", \.tls, PortTLS.settings)
        + Setting.group("tls.client", \.nodeTLS, ClientTLS.nodeSettings)
}

extension ServerConfig.Reload {
    static let settings: [Setting<ServerConfig.Reload>] = [
        Setting(
            "drain_timeout", \.drainTimeout, check: Rule.notNegative,
            """
            How long old workers may keep running requests, TCP connections and WebSockets after a reload or upgrade. Other \
            connections move to the new workers. 0 means no limit.
            """),
        Setting(
            "max_generations", \.generationsMax, check: Rule.within(2...64),
            """
            The maximum number of worker generations that run at once. Each upgrade starts a generation, as does a reload that needs \
            new workers. At the limit, both are refused until the oldest workers exit.
            """),
    ]
}

extension ServerConfig.HTTP {
    static let settings: [Setting<ServerConfig.HTTP>] = [
        Setting(
            "read_timeout", \.readTimeout, check: Rule.notNegative,
            "How long a request body may stall. An upload can take any time as long as data keeps arriving. 0 means no limit."),
        Setting(
            "read_header_timeout", \.readHeaderTimeout, check: Rule.notNegative,
            "How long a client may take to send the request headers, from the first byte. 0 means no limit."),
        Setting(
            "write_timeout", \.writeTimeout, check: Rule.notNegative,
            """
            How long a client may stop reading a response. Downloads and event streams can take any time as long as the client keeps \
            reading. 0 means no limit.
            """),
        Setting(
            "idle_timeout", \.idleTimeout, check: Rule.notNegative,
            "How long to keep an idle client connection open. 0 means no limit."),
        Setting(
            "max_header_bytes", \.headBytesMax, check: Rule.within(1024...16_777_216),
            "The maximum size of the request line and headers in bytes."),
        Setting(
            "max_headers", \.headersMax, check: Rule.within(16...10_000),
            "The maximum number of request headers. A request with more gets 431."),
        Setting(
            "max_response_header_bytes", \.responseHeadBytesMax, check: Rule.within(1024...16_777_216),
            "The maximum size of a response's status line and headers in bytes. If they are larger, the client gets 502."),
        Setting(
            "max_response_headers", \.responseHeadersMax, check: Rule.within(16...10_000),
            "The maximum number of response headers. If there are more, the client gets 502."),
        Setting(
            "min_body_rate", \.bodyRateMin, check: Rule.within(0...1_000_000_000),
            """
            The minimum speed of a request body in bytes per second, averaged over each read_timeout period. Slower requests get \
            408. Time spent waiting for the service does not count. 0 requires only one byte per read_timeout.
            """),
        Setting(
            "allow_half_close", \.allowsHalfClose,
            """
            Keep serving a client that has closed its sending side. By default, if such a client acknowledges no new data for a \
            second, its request is cancelled and the connection to the service is closed.
            """),
    ]
}

/// Where a node's control socket is when no path is configured.
public enum ControlSocketPath {
    /// That of a service of the system.
    public static let system = "/run/piko/server.sock"

    /// The paths to try, best first. A server takes the first whose directory it has or can make; commands ask the
    /// first one that exists.
    public static func candidates(environment: [String: String], userID: UInt32) -> [String] {
        if let runtime = environment["XDG_RUNTIME_DIR"], runtime.hasPrefix("/") {
            return ["\(runtime)/piko/server.sock"]
        }
        return [system, "/tmp/piko-\(userID)/server.sock"]
    }
}

private func isForWorkers(key: String, value _: String) -> Bool {
    !["admin.tls.client.", "upstream.tls.client.", "events."].contains { key.hasPrefix($0) }
}
