// The commands of the agent's program. `piko` itself knows the whole tree; the programs that it executes know their part, so
// that help and refusals are the same words wherever they come from.

/// Flags that are not settings.
package enum CommonFlags {
    package static let configPath = FlagSpec(
        name: "config.path", placeholder: "FILE", help: "The YAML configuration file. Flags take precedence over it.")

    package static let expandEnvironment = FlagSpec(
        name: "config.expand-env", placeholder: "BOOL", isTruth: true,
        help: """
            Expand ${NAME}, $NAME and ${NAME:default} in the file from the environment. An unset variable expands to its \
            default, or to nothing. $$ stands for $.
            """)

    package static let all = [configPath, expandEnvironment]

    /// Of an agent that starts from a file.
    package static let lastGoodPath = FlagSpec(
        name: "config.last-good-path", placeholder: "FILE",
        help: """
            Save a copy of the configuration here once a listener has connected with it. The agent starts from the copy if the \
            configuration is unreadable or invalid.
            """)

    /// Of `piko server upgrade` and `piko server drain`.
    package static let binary = "binary"
    package static let off = "off"
    /// Of `piko server reload`.
    package static let newWorkers = "new-workers"
    /// Of the commands that diagnose.
    package static let output = FlagSpec(
        name: "output", placeholder: "table|json", defaultText: "table", help: "The output format.")
    package static let noRegister = FlagSpec(
        name: "no-register", placeholder: "BOOL", isTruth: true,
        help: "Skip the checks of each listener's tunnel. Check only the connection to the server, and the service.")
}

/// The trees of commands.
public enum Commands {
    /// The words before the subtrees below.
    public static let parents = ["piko"]

    /// What `piko-agent` understands: `agent`, `forward`, `bench`, `completion`, and the commands for a laptop.
    public static let agentProgram = CommandSpec(
        name: "piko", summary: "Expose services behind NAT or firewalls.",
        details: """
            An agent next to the service connects to a Piko server and registers an \
            endpoint. The server forwards requests for that endpoint to the agent.
            """,
        subcommands: LoginCommands.all + [agent] + [forward, bench, completion, version].map { $0.listed(under: .rare) })

    // MARK: piko agent

    package static let agent = CommandSpec(
        name: "agent", summary: "Share the services in a file, or check an agent.",
        details: """
            Exposes local services through a server. The agent registers endpoints at the server and forwards their traffic to the \
            services. It only makes outbound connections, and reconnects automatically. To share one service, use piko http or piko tcp.
            """,
        subcommands: [agentStart] + longForms + agentTools)

    private static let agentTools: [CommandSpec] = [
        agentCheck, agentReload, agentUpgrade, agentStop, agentDiagnose, agentRequests, agentReplay, agentPassword,
    ]

    /// `piko http` and its siblings do the same jobs, so the short help only names these.
    private static let longForms = [agentHTTP, agentTCP, agentTLS, agentUDP].map { $0.listed(under: .rare) }

    private static let agentStart = CommandSpec(
        name: "start", summary: "Expose the services in a configuration file.",
        details: "Starts every listener in the configuration file.",
        command: .agentStart, flags: CommonFlags.all + [CommonFlags.lastGoodPath, LoginCommands.profile] + AgentConfig.keys.map(FlagSpec.init),
        commonFlags: CommandSpec.commonAgentFlags,
        examples: [ExampleSpec("piko agent start --config.path agent.yaml", "Start the listeners in a file:")])

    private static let agentCheck = CommandSpec(
        name: "check", summary: "Check a configuration and show what would run.",
        details: """
            Loads the configuration as piko agent start would, and prints the resulting settings. It makes no connections. The exit \
            status is 1 if the configuration is invalid.
            """,
        command: .agentCheck, flags: CommonFlags.all + [LoginCommands.profile] + AgentConfig.keys.map(FlagSpec.init),
        examples: [ExampleSpec("piko agent check --config.path agent.yaml", "Check a file before it is used:")])

    private static let agentReload = CommandSpec(
        name: "reload", summary: "Reload a running agent, and wait for the result.",
        details: """
            Tells an agent to read its configuration file again, as SIGHUP does. If the agent refuses the file, it keeps its previous \
            configuration, and the exit status is 1. So it is if the agent does not answer within 80 s. systemctl reload runs this \
            command.
            """,
        command: .agentReload, arguments: [agentProcess],
        examples: [ExampleSpec("piko agent reload 4711", "Reload the agent with this process ID:")])

    private static let agentUpgrade = CommandSpec(
        name: "upgrade", summary: "Move a running agent to the installed program.",
        details: """
            Tells an agent to hand over to a new process, as SIGUSR2 does, and prints the new process ID. No request is lost. If the \
            new process fails, the old one continues, and the exit status is 1. So it is if the agent does not answer within 80 s.
            """,
        command: .agentUpgrade, arguments: [agentProcess],
        examples: [ExampleSpec("piko agent upgrade 4711", "Upgrade the agent with this process ID:")])

    private static let agentStop = CommandSpec(
        name: "stop", summary: "Stop a running agent, and wait for its end.",
        details: """
            Tells an agent to finish its requests and exit, as SIGTERM does. The exit status is 0 once the process has ended, and 1 \
            if it does not answer within 10 s. For a service, use systemctl stop, which runs this command.
            """,
        command: .agentStop, arguments: [agentProcess],
        examples: [ExampleSpec("piko agent stop 4711", "Stop the agent with this process ID:")])

    private static let agentProcess = ArgumentSpec(name: "PID", help: "The agent's process ID.")

    package static let endpointArguments = [
        ArgumentSpec(name: "ENDPOINT", help: "The endpoint's name at the server."),
        ArgumentSpec(name: "ADDR", help: "The service: a port of this machine, host:port, unix:PATH or, for http, a URL, folder or file."),
    ]

    private static let agentHTTP = CommandSpec(
        name: "http", summary: "Expose one HTTP service.",
        details: """
            Forwards the endpoint's HTTP requests to the service at ADDR. If you omit ENDPOINT, the agent generates a name that \
            stays the same for this user, machine and ADDR. Listeners in a configuration file are ignored.
            """,
        command: .agentHTTP, arguments: endpointArguments,
        flags: CommonFlags.all + ListenerConfig.keys(ListenerConfig.optionSettings) + AgentConfig.keys.map(FlagSpec.init)
            + [LoginCommands.profile, LoginCommands.untilHangup, LoginCommands.singlePage],
        commonFlags: CommandSpec.commonAgentFlags + ["host", "inspect", "host-header", "basic-auth", "secret-link", "qr", "log.format"],
        examples: [
            ExampleSpec("piko agent http 3000 --inspect", "Expose port 3000 under a generated name, and inspect its requests:"),
            ExampleSpec("piko agent http my-endpoint 3000", "Forward requests to port 3000 of this machine:"),
            ExampleSpec(
                "piko agent http my-endpoint http://10.0.0.7:3000/api --connect.url http://piko.example.com:8001",
                "Forward requests to a path on another machine, through a remote server:"),
        ])

    private static let agentTCP = CommandSpec(
        name: "tcp", summary: "Expose one TCP service.",
        details: """
            Forwards the endpoint's TCP connections to the service at ADDR. Clients connect with piko connect, or to the \
            public port that --port claims. Listeners in a configuration file are ignored.
            """,
        command: .agentTCP, arguments: endpointArguments,
        flags: CommonFlags.all + ListenerConfig.keys(ListenerConfig.tcpOptionSettings) + AgentConfig.keys.map(FlagSpec.init)
            + [LoginCommands.profile, LoginCommands.untilHangup],
        commonFlags: CommandSpec.commonAgentFlags + ["port"],
        examples: [
            ExampleSpec("piko agent tcp my-database 5432", "Make the database on port 5432 reachable:"),
            ExampleSpec("piko agent tcp ssh 22 --port any --connect.token-file agent.token", "Get a public port for SSH:"),
        ])

    private static let agentTLS = CommandSpec(
        name: "tls", summary: "Expose one TLS service without decrypting its traffic.",
        details: """
            Forwards the endpoint's connections to the TLS service at ADDR. The server picks the endpoint by the server name (SNI) that \
            the client sends, and never sees plain text. Listeners in a configuration file are ignored.
            """,
        command: .agentTCP, arguments: endpointArguments, flags: agentTCP.flags, commonFlags: agentTCP.commonFlags + ["host"],
        examples: [
            ExampleSpec("piko agent tls my-broker 8883", "Pass TLS through to port 8883:"),
            ExampleSpec("piko agent tls my-broker 8883 --host mqtt.example.com --connect.token-file agent.token", "Use your own name:"),
        ])

    private static let agentUDP = CommandSpec(
        name: "udp", summary: "Expose one UDP service.",
        details: """
            Forwards the endpoint's datagrams to the service at ADDR. Clients use piko connect --udp, or the public port that --port \
            claims. Listeners in a configuration file are ignored.
            """,
        command: .agentTCP, arguments: [endpointArguments[0], udpAddress],
        flags: CommonFlags.all + ListenerConfig.keys([ListenerClaims.portSetting]) + AgentConfig.keys.map(FlagSpec.init)
            + [LoginCommands.profile, LoginCommands.untilHangup],
        commonFlags: CommandSpec.commonAgentFlags + ["port"],
        examples: [ExampleSpec("piko agent udp vpn 51820 --port any --connect.token-file agent.token", "Get a public port for WireGuard:")])

    static let udpAddress = ArgumentSpec(name: "ADDR", help: "A port of this machine, or host:port.")

    // MARK: piko forward

    private static let forwardArguments = [
        ArgumentSpec(name: "ADDR", help: "Where to listen: a port (on loopback), host:port or unix:PATH."),
        ArgumentSpec(name: "ENDPOINT", help: "The endpoint that connections are forwarded to."),
    ]

    package static let forward = CommandSpec(
        name: "forward", summary: "Reach TCP and UDP endpoints through local ports.",
        details: """
            Listens on local TCP ports and forwards each connection to an endpoint of a server. With a port and an endpoint \
            it does what piko forward tcp does.
            """,
        command: .forwardTCP, arguments: forwardArguments,
        flags: CommonFlags.all + [ForwardConfig.stdioFlag, ForwardConfig.udpFlag, LoginCommands.profile] + ForwardConfig.keys.map(FlagSpec.init),
        commonFlags: CommandSpec.commonForwardFlags + [ForwardConfig.stdioFlag.name],
        examples: [
            ExampleSpec("piko forward 3000 my-endpoint", "Reach the endpoint through port 3000 of this machine:"),
            ExampleSpec("piko forward --stdio my-endpoint", "Use standard input and output, as ssh's ProxyCommand does:"),
        ],
        subcommands: [forwardStart, forwardTCP, forwardUDP, forwardCheck])

    package static let bench = CommandSpec(
        name: "bench", summary: "Measure a server.",
        details: "Measures a server's throughput and latency with built-in agents.",
        subcommands: [
            CommandSpec(
                name: "http", summary: "Measure HTTP requests.",
                details: """
                    Connects built-in agents to a server and sends them requests through it. Each client sends one request at a time \
                    over a keep-alive connection. Prints requests per second and latency. Clients and agents run in this \
                    process, so they use CPU too. The exit status is 1 if a request failed.
                    """,
                command: .benchHTTP, flags: CommonFlags.all + BenchConfig.keys.map(FlagSpec.init),
                examples: [
                    ExampleSpec("piko bench http", "Measure the server on this machine:"),
                    ExampleSpec("piko bench http --requests 10000 --clients 8 --endpoints 1 --upstreams 1", "Run a short test:"),
                ])
        ])

    private static let forwardStart = CommandSpec(
        name: "start", summary: "Listen on the ports in a configuration file.",
        details: "Listens on all local ports that a configuration file names under ports.",
        command: .forwardStart, flags: CommonFlags.all + [LoginCommands.profile] + ForwardConfig.keys.map(FlagSpec.init),
        examples: [ExampleSpec("piko forward start --config.path forward.yaml", "Listen on the ports in a file:")])

    private static let forwardCheck = CommandSpec(
        name: "check", summary: "Check a configuration and show what would run.",
        details: """
            Reads the configuration and the files that it names as piko forward start would, with the same flags, and prints every \
            setting as it would be used. It makes no connections. The exit status is 1 if the configuration is invalid.
            """,
        command: .forwardCheck, flags: CommonFlags.all + [LoginCommands.profile] + ForwardConfig.keys.map(FlagSpec.init),
        examples: [ExampleSpec("piko forward check --config.path forward.yaml", "Check a file before it is used:")])

    private static let forwardUDP = CommandSpec(
        name: "udp", summary: "Listen on one local UDP port.",
        details: "Forwards the datagrams of a local UDP port to an endpoint that piko udp or piko agent udp serves.",
        command: .forwardTCP, arguments: [udpAddress, forwardArguments[1]], flags: forwardTCP.flags, commonFlags: forwardTCP.commonFlags,
        examples: [ExampleSpec("piko forward udp 5353 my-dns", "Reach a name server through port 5353 of this machine:")])

    private static let forwardTCP = CommandSpec(
        name: "tcp", summary: "Listen on one local port.",
        details: "Listens on a local TCP port and forwards each connection to an endpoint. Ports in a configuration file are not used.",
        command: .forwardTCP, arguments: forwardArguments,
        flags: CommonFlags.all + [LoginCommands.profile] + ForwardConfig.keys.map(FlagSpec.init), commonFlags: CommandSpec.commonForwardFlags,
        examples: [
            ExampleSpec("piko forward tcp 3000 my-endpoint", "Reach the endpoint through port 3000 of this machine:"),
            ExampleSpec("psql -h localhost -p 3000", "Use it:"),
        ])
}

extension ListenerConfig {
    /// Keys of a listener as flags of the commands that have one listener.
    static func keys(_ settings: [Setting<ListenerConfig>]) -> [FlagSpec] {
        let defaults = ListenerConfig()
        return settings.map { FlagSpec(SettingKey($0, default: $0.texts(defaults))) }
    }
}
