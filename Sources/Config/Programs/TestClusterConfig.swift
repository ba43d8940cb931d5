// The configuration of `piko test cluster`.

/// How many nodes a cluster for trying things out has, and where it is reached.
public struct TestClusterConfig: Configuration {
    public var nodes = 3
    public var proxy = BindAddress(host: "", port: 8000)
    public var upstream = BindAddress(host: "", port: 8001)
    public var admin = BindAddress(host: "", port: 8002)
    public var log = LogConfig()

    public init() {}

    public static let schema = Schema<TestClusterConfig>(
        [
            Setting("nodes", \.nodes, check: Rule.within(1...64), "The number of nodes."),
            Setting("proxy.bind_addr", \.proxy, "The load balancer's address for clients."),
            Setting("upstream.bind_addr", \.upstream, "The load balancer's address for agents."),
            Setting("admin.bind_addr", \.admin, "The load balancer's address for the admin ports."),
        ] + Setting.group("log", \.log, LogConfig.settings))

    public func validate() throws(ConfigError) {}
}
