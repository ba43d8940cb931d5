// The settings of a client.

/// How a ``PikoClient`` reaches its servers. A mistake makes the client's calls throw ``PikoError/invalidConfiguration(reason:)``.
public struct PikoConfiguration: Sendable {
    /// The nodes of one cluster: their upstream ports for listening, or their proxy ports for connecting.
    public var urls: [String]
    /// The token sent to the server.
    public var token: Token?
    /// The tenant that owns the endpoints, if the server has tenants.
    public var tenant: String?
    /// How many of ``urls`` a listener is connected to at once. With 2, it stays reachable when a node dies.
    public var redundancy: Int = 1
    /// How connections travel to the server.
    public var transport: Transport = .auto
    /// The settings for `https` URLs.
    public var tls: TLS = TLS()
    /// The HTTP or SOCKS5 proxy on the way to the server.
    public var httpProxy: HTTPProxy = .environment
    /// The time limit for opening a connection, and for delivering its last bytes when it closes.
    public var timeout: Duration = .seconds(30)
    /// How long a new listener retries unreachable servers before it throws. With `nil` it keeps trying.
    public var startTimeout: Duration? = .seconds(30)
    /// How long open connections may continue after their listener stops.
    public var grace: Duration = .seconds(30)
    /// The time between pings on an idle tunnel or WebSocket connection, from 15 seconds to 15 minutes.
    public var keepAlive: Duration = .seconds(30)
    /// The most open connections for each call of `serve` or `withListener`. Further connections are reset.
    public var maxConnections: Int = 10_000
    /// Whether the closures of `serve`, `withListener` and `withConnection` prefer the event loop's thread.
    ///
    /// This saves two thread switches for each read and write. Turn it off if the closures block or compute for long,
    /// because that would delay every Piko connection in the process.
    public var runsHandlersOnEventLoop: Bool = true

    /// Creates a configuration with default values for everything else.
    public init(urls: [String], token: Token? = nil) {
        self.urls = urls
        self.token = token
    }

    /// A JSON Web Token, or the file that holds it.
    public struct Token: Sendable, CustomReflectable {
        var text: String?
        var path: String?

        /// A fixed token.
        public static func value(_ token: String) -> Token { Token(text: token) }

        /// A file that is read for each connection to the server, so that the token can be renewed.
        public static func file(_ path: String) -> Token { Token(path: path) }

        /// Hides the token from `print` and `dump`.
        public var customMirror: Mirror { Mirror(self, children: [], displayStyle: .struct) }
    }

    /// How connections travel to the server.
    public enum Transport: String, Sendable {
        /// ``direct`` if the server offers it and no proxy is in its way, otherwise ``mux``.
        case auto
        /// A TCP connection for each connection, which costs the least CPU.
        case direct
        /// WebSocket only, which the original Piko server understands too.
        case mux
    }

    /// TLS towards the server. The files are in PEM format and are read once, at the client's first call.
    public struct TLS: Sendable {
        /// The authorities to trust instead of the system's.
        public var rootCAsFile: String?
        /// The client certificate, followed by its chain.
        public var certificateFile: String?
        /// The private key of the client certificate.
        public var keyFile: String?
        /// The name to send (SNI) and to expect in the server's certificate. Defaults to the host in the URL.
        public var serverName: String?
        /// Accepts any server certificate. Use this only in tests.
        public var insecureSkipVerify: Bool = false

        /// Creates settings that verify the server.
        public init(rootCAsFile: String? = nil, certificateFile: String? = nil, keyFile: String? = nil) {
            self.rootCAsFile = rootCAsFile
            self.certificateFile = certificateFile
            self.keyFile = keyFile
        }
    }

    /// An HTTP proxy that supports `CONNECT`, or a SOCKS5 proxy.
    public struct HTTPProxy: Sendable, CustomReflectable {
        var text: String?
        var path: String?

        /// Follows `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
        public static let environment: HTTPProxy = HTTPProxy()
        /// Uses no proxy, whatever the environment says.
        public static let disabled: HTTPProxy = HTTPProxy(text: "none")

        /// The proxy at `http://USER:PASSWORD@HOST:PORT` or `socks5://USER:PASSWORD@HOST:PORT`. The credentials are optional.
        public static func url(_ url: String) -> HTTPProxy { HTTPProxy(text: url) }

        /// A file with the proxy's URL, read for each connection.
        public static func file(_ path: String) -> HTTPProxy { HTTPProxy(path: path) }

        /// Hides the password from `print` and `dump`.
        public var customMirror: Mirror { Mirror(self, children: [], displayStyle: .struct) }
    }
}
