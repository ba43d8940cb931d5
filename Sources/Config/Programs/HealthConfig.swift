// How an agent finds out whether its service is there.

/// The health checks of one listener.
public struct HealthConfig: Equatable, Sendable {
    /// What the user said of it, if anything.
    private var choice: Bool?
    /// Whether the service is checked. A path is a wish for that by itself.
    public var isEnabled: Bool {
        get { choice ?? (!path.isEmpty || isGRPC) }
        set { choice = newValue }
    }
    /// What an HTTP service is asked for; empty: it is enough that it takes a connection.
    public var path = ""
    /// Whether the check is a call of grpc.health.v1, and the service that it asks for.
    public var isGRPC = false
    public var grpcService = ""
    public var interval = Duration.seconds(10)
    public var timeout = Duration.seconds(3)
    /// How many checks in a row must fail, and how many must succeed after that.
    public var fall = 3
    public var rise = 2

    public init() {}

    /// Who says what is so by default has the same configuration.
    public static func == (one: Self, other: Self) -> Bool {
        (one.isEnabled, one.path, one.interval, one.timeout, one.fall, one.rise)
            == (other.isEnabled, other.path, other.interval, other.timeout, other.fall, other.rise)
            && (one.isGRPC, one.grpcService) == (other.isGRPC, other.grpcService)
    }

    /// Nobody sets a detail of checks and wants none.
    func validate(_ path: String) throws(ConfigError) {
        if choice == nil, !isEnabled, self != HealthConfig() {
            throw ConfigError("\(path): the service is not checked without health.enabled or health.path")
        }
    }

    static let settings: [Setting<HealthConfig>] = [
        Setting(
            "enabled", \.isEnabled,
            """
            Check regularly that the service accepts connections. While it is down, the server sends requests to the endpoint's \
            other agents, or answers 503.
            """),
        pathSetting,
        Setting("grpc", \.isGRPC, "Check the service with gRPC's health protocol (grpc.health.v1). This turns checks on."),
        Setting("grpc_service", \.grpcService, placeholder: "NAME", "The gRPC service to check. By default, the server as a whole."),
        Setting("interval", \.interval, check: Rule.positive, "The time between two checks."),
        Setting("timeout", \.timeout, check: Rule.positive, "The timeout for one check."),
        Setting("fall", \.fall, check: Rule.within(1...100), "How many checks in a row must fail to mark the service as down."),
        Setting("rise", \.rise, check: Rule.within(1...100), "How many checks in a row must pass to mark the service as up again."),
    ]

    private static let pathSetting = Setting<HealthConfig>(
        "path", \.path, placeholder: "PATH", check: Rule.healthPath,
        "Check an HTTP service with a GET request to this path, such as /healthz. Status 200 to 399 passes. Enables health checks.")

    /// Those of a TCP service, which has no path.
    static let tcpSettings = settings.filter { $0.path != "path" && !$0.path.hasPrefix("grpc") }
}
