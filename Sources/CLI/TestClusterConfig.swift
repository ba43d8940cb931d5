// The configuration of `piko test cluster`.

import PikoConfig

/// How many nodes a cluster for trying things out has, and where it is reached.
struct TestClusterConfig: Configuration {
    var nodes = 3
    var proxy = BindAddress(host: "", port: 8000)
    var upstream = BindAddress(host: "", port: 8001)
    var admin = BindAddress(host: "", port: 8002)
    var log = LogConfig()

    init() {}

    static let schema = Schema<TestClusterConfig>(
        [
            Setting("nodes", \.nodes, check: Rule.within(1...64), "The number of nodes."),
            Setting("proxy.bind_addr", \.proxy, "The load balancer's address for clients."),
            Setting("upstream.bind_addr", \.upstream, "The load balancer's address for agents."),
            Setting("admin.bind_addr", \.admin, "The load balancer's address for the admin ports."),
        ] + Setting.group("log", \.log, LogConfig.settings))

    func validate() throws(ConfigError) {}
}
