// Every command of every program. `piko` itself knows the whole tree; the programs that it executes know their part, so
// that help and refusals are the same words wherever they come from.

/// Flags that are not settings.
enum CommonFlags {
    static let configPath = FlagSpec(
        name: "config.path", placeholder: "FILE", help: "The YAML configuration file. Flags take precedence over it.")

    static let expandEnvironment = FlagSpec(
        name: "config.expand-env", placeholder: "BOOL", isTruth: true,
        help: """
            Expand ${NAME}, $NAME and ${NAME:default} in the file from the environment. An unset variable expands to its \
            default, or to nothing. $$ stands for $.
            """)

    static let all = [configPath, expandEnvironment]

    /// Of an agent that starts from a file.
    static let lastGoodPath = FlagSpec(
        name: "config.last-good-path", placeholder: "FILE",
        help: """
            Save a copy of the configuration here once a listener has connected with it. The agent starts from the copy if the \
            configuration is unreadable or invalid.
            """)

    /// Of `piko server upgrade` and `piko server drain`.
    static let binary = "binary"
    static let off = "off"
    /// Of `piko server reload`.
    static let newWorkers = "new-workers"
    /// Of the commands that diagnose.
    static let output = FlagSpec(
        name: "output", placeholder: "table|json", defaultText: "table", help: "The output format.")
    static let noRegister = FlagSpec(
        name: "no-register", placeholder: "BOOL", isTruth: true,
        help: "Skip opening a tunnel. Check only the connection to the server, and the service.")
}

/// The trees of commands.
public enum Commands {
    /// The words before the subtrees below.
    public static let parents = ["piko"]

    /// Everything: what `piko` understands.
    public static let piko = CommandSpec(
        name: "piko", summary: "Expose services behind NAT or firewalls.",
        details: """
            Piko exposes services behind NAT or firewalls. An agent next to the service connects to the server and registers an \
            endpoint. The server forwards requests for that endpoint to the agent.
            """,
        examples: [
            ExampleSpec("piko server", "Run a server:"),
            ExampleSpec("piko agent http my-endpoint 3000", "Make the HTTP service on port 3000 reachable through it:"),
            ExampleSpec("curl -H 'x-piko-endpoint: my-endpoint' http://localhost:8000", "Send a request:"),
        ],
        subcommands: [server] + LoginCommands.all + [agent, forward, kubernetes, token, FleetCommands.fleet, bench, test, completion, manual])

    /// What `piko-supervisor` understands: `piko server` without the commands that ask a running server.
    public static let supervisor = CommandSpec(
        name: server.name, summary: server.summary, details: server.details, command: server.command,
        flags: server.flags, commonFlags: server.commonFlags, examples: server.examples)

    /// What `piko-agent` understands: `agent`, `forward`, `bench`, `completion`, and the commands for a laptop.
    public static let agentProgram = CommandSpec(
        name: "piko", summary: piko.summary, details: piko.details, subcommands: LoginCommands.all + [agent, forward, bench, completion])

    // MARK: piko server

    static let server = CommandSpec(
        name: "server", summary: "Run a server, or ask a running one.",
        details: """
            Runs a Piko server. Agents connect to its upstream port and register endpoints. Clients send requests for \
            those endpoints to its proxy port. The admin port serves status and metrics.

            The flags can also be written in a file (--config.path), where --proxy.bind-addr is the key bind_addr under \
            proxy. Flags win over the file.
            """,
        command: .serverRun, flags: CommonFlags.all + ServerConfig.keys.map(FlagSpec.init), commonFlags: CommandSpec.commonServerFlags,
        examples: [
            ExampleSpec("piko server --domain piko.example.com --acme.accept-terms", "Run a public server with HTTPS, for invited users:"),
            ExampleSpec("piko server", "Listen on the default ports, 8000 (clients), 8001 (agents) and 8002 (admin):"),
            ExampleSpec("piko server --proxy.bind-addr 127.0.0.1:8080", "Serve only local clients, on port 8080:"),
            ExampleSpec("piko server --config.path server.yaml --log.level debug", "Read a file, but log more:"),
        ],
        subcommands: [
            DomainCommands.setup, DomainCommands.invite,
            serverCheck, serverDiagnose, serverInfo, serverWorkers, serverReload, serverUpgrade, serverDrain, DisconnectFlags.command,
            ClaimCommands.release, CertificateCommands.list, StatusCommands.serverUsage, StatusCommands.serverStatus,
        ])

    private static let serverCheck = CommandSpec(
        name: "check", summary: "Check a configuration and show what would run.",
        details: """
            Reads the configuration as piko server would, with the same flags, and prints every setting as it would be used. \
            Nothing is started. The exit status is 1 when the configuration is wrong.
            """,
        command: .serverCheck, flags: CommonFlags.all + ServerConfig.keys.map(FlagSpec.init), commonFlags: CommandSpec.commonServerFlags,
        examples: [ExampleSpec("piko server check --config.path server.yaml", "Check a file before it is used:")])

    static let controlFlags =
        CommonFlags.all + ServerConfig.keys.filter { $0.path == "server.control_socket" }.map(FlagSpec.init)

    private static let serverInfo = CommandSpec(
        name: "info", summary: "Show what a server on this machine is doing.",
        details: "Asks a running server over its control socket for its version, ports and state, and prints them as YAML.",
        command: .serverInfo, flags: controlFlags,
        examples: [ExampleSpec("piko server info", "Ask the server that uses the default control socket:")])

    private static let serverWorkers = CommandSpec(
        name: "workers", summary: "List the worker processes of a server on this machine.",
        details: "Asks a running server over its control socket for its worker processes, and prints them as YAML.",
        command: .serverWorkers, flags: controlFlags,
        examples: [ExampleSpec("piko server workers", "Ask the server that uses the default control socket:")])

    private static let serverReload = CommandSpec(
        name: "reload", summary: "Reload the configuration of a server on this machine.",
        details: """
            Tells a running server to read its configuration file again, as SIGHUP does, and waits for the outcome. Its workers \
            apply it in place, starting with the next request. Changing the number, user or I/O backend of workers starts new workers. They take over \
            when all of them are ready, and the old ones finish their connections. If anything fails, the server keeps its old \
            configuration, and the exit status is 1. Flags take precedence over the file.
            """,
        command: .serverReload,
        flags: controlFlags + [
            FlagSpec(
                name: CommonFlags.newWorkers, placeholder: "BOOL", isTruth: true,
                help: "Always start new workers.")
        ],
        examples: [
            ExampleSpec("piko server reload", "Reload the server that uses the default control socket:"),
            ExampleSpec("piko server reload --new-workers", "Reload and replace the workers:"),
        ])

    private static let serverUpgrade = CommandSpec(
        name: "upgrade", summary: "Upgrade a server on this machine without downtime.",
        details: """
            Upgrades a running server to the installed version, as SIGUSR2 does, and waits for the result. The new program first \
            runs a trial. Then it replaces the old one, keeping the process ID and all connections. If anything fails, the old \
            version keeps running and the exit status is 1.
            """,
        command: .serverUpgrade,
        flags: controlFlags + [
            FlagSpec(
                name: CommonFlags.binary, placeholder: "PATH",
                help: "The path of the new piko binary. The other binaries must be in the same folder. Defaults to the running server's path.")
        ],
        examples: [
            ExampleSpec("piko server upgrade", "Upgrade to the installed version:"),
            ExampleSpec("piko server upgrade --binary /opt/piko-0.2/piko", "Upgrade to another binary:"),
        ])

    private static let serverDrain = CommandSpec(
        name: "drain", summary: "Take a server on this machine out of service, or return it.",
        details: """
            Drains a running server: /ready fails, its agents are asked to reconnect elsewhere, and new agents are rejected. \
            It keeps serving requests while the load balancer moves traffic away. --off returns it to service.
            """,
        command: .serverDrain,
        flags: controlFlags + [
            FlagSpec(name: CommonFlags.off, placeholder: "BOOL", isTruth: true, help: "Return the server to service.")
        ],
        examples: [
            ExampleSpec("piko server drain", "Before maintenance:"),
            ExampleSpec("piko server drain --off", "After maintenance:"),
        ])

    // MARK: piko agent

    static let agent = CommandSpec(
        name: "agent", summary: "Make services reachable through a server.",
        details: """
            Exposes local services through a server. The agent registers endpoints at the server and forwards their traffic to the \
            services. It only makes outbound connections, and reconnects automatically.
            """,
        subcommands: [agentStart, agentHTTP, agentTCP, agentTLS, agentCheck, agentDiagnose, agentRequests, agentReplay, agentPassword])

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

    static let endpointArguments = [
        ArgumentSpec(name: "ENDPOINT", help: "The endpoint's name at the server."),
        ArgumentSpec(name: "ADDR", help: "The service: a port of this machine, host:port, unix:PATH or, for http, an http URL or a folder."),
    ]

    private static let agentHTTP = CommandSpec(
        name: "http", summary: "Expose one HTTP service.",
        details: """
            Forwards the endpoint's HTTP requests to the service at ADDR. If you omit ENDPOINT, the agent generates a name that \
            stays the same for this user, machine and ADDR. Listeners in a configuration file are ignored.
            """,
        command: .agentHTTP, arguments: endpointArguments,
        flags: CommonFlags.all + ListenerConfig.keys(ListenerConfig.optionSettings) + AgentConfig.keys.map(FlagSpec.init)
            + [LoginCommands.profile, LoginCommands.untilHangup],
        commonFlags: CommandSpec.commonAgentFlags + ["host", "inspect", "host-header", "basic-auth", "qr", "log.format"],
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
            Forwards the endpoint's TCP connections to the service at ADDR. Clients connect with piko forward, or to the \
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

    // MARK: piko forward

    private static let forwardArguments = [
        ArgumentSpec(name: "ADDR", help: "Where to listen: a port (on loopback), host:port or unix:PATH."),
        ArgumentSpec(name: "ENDPOINT", help: "The endpoint that connections are forwarded to."),
    ]

    static let forward = CommandSpec(
        name: "forward", summary: "Reach TCP endpoints through local ports.",
        details: """
            Listens on local TCP ports and forwards each connection to an endpoint of a server. With a port and an endpoint \
            it does what piko forward tcp does.
            """,
        command: .forwardTCP, arguments: forwardArguments,
        flags: CommonFlags.all + [ForwardConfig.stdioFlag, LoginCommands.profile] + ForwardConfig.keys.map(FlagSpec.init),
        commonFlags: CommandSpec.commonForwardFlags + [ForwardConfig.stdioFlag.name],
        examples: [
            ExampleSpec("piko forward 3000 my-endpoint", "Reach the endpoint through port 3000 of this machine:"),
            ExampleSpec("piko forward --stdio my-endpoint", "Use standard input and output, as ssh's ProxyCommand does:"),
        ],
        subcommands: [forwardStart, forwardTCP, forwardCheck])

    static let bench = CommandSpec(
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
