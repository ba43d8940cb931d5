// `piko agent check` and `piko forward check`: read a configuration and all files that it names as the program would, and print what
// would run. Nothing is connected to.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoTunnels

enum ConfigurationCheck {
    /// What to print.
    static func run(_ invocation: Invocation) throws(ConfigError) -> String {
        let environment = ProgramEnvironment.variables
        let proxies = ProxyEnvironment(environment)
        if invocation.command == .forwardCheck {
            let config = try ForwardConfig(invocation, environment: environment, read: FileContents.read)
            let credentials = try AgentCredentials(reading: config, environment: proxies)
            try check(credentials, config.connect.token)
            return "# The configuration is valid. Forward would run with these settings:\n" + YAML.write(config.yaml)
        }
        let config = try AgentConfig(invocation, environment: environment, read: FileContents.read)
        let credentials = try AgentCredentials(reading: config, environment: proxies)
        try check(credentials, config.connect.token)
        let warnings = config.warnings.map { "# Warning: \(VisibleText.escaping("\($0.key): \($0.message)"))\n" }.joined()
        return "# The configuration is valid. The agent would run with these settings:\n" + warnings + YAML.write(config.yaml)
    }

    /// What is read anew for each connection must be there.
    private static func check(_ credentials: AgentCredentials, _ token: TokenConfig) throws(ConfigError) {
        _ = try token.read()
        for route in credentials.routes { _ = try route.proxy() }
    }
}
