// The commands that look for what is wrong with a machine, a configuration, or the way to a server.

extension Commands {
    static let serverDiagnose = CommandSpec(
        name: "diagnose", summary: "Check that this machine is set up to run a server.",
        details: """
            Reads the configuration like piko server, with the same flags. Then checks the kernel and io_uring, limits on files, \
            memory and pipes, sysctls, the cgroup, ports, certificates and the workers' user. Each check reports ok, note, warn, \
            fail or skipped, and suggests a fix. Nothing is started or changed, but free ports are bound for a moment.

            Run it as the server's user, in the server's container or service. The exit status is 1 if a check fails.
            """,
        command: .serverDiagnose, flags: CommonFlags.all + [CommonFlags.output] + ServerConfig.keys.map(FlagSpec.init),
        examples: [
            ExampleSpec("piko server diagnose --config.path server.yaml", "Check before starting the server:"),
            ExampleSpec(
                "systemd-run --pipe -p LimitNOFILE=65536 piko server diagnose --config.path server.yaml",
                "Check with the limits of a systemd service:"),
        ])

    private static let agentDetails = """
        Tests each step of the agent's connection: token, proxy, DNS, TCP, TLS, upgrade, transport, and each listener's service. \
        Each step shows its result and duration, and a fix if it failed. Steps that depend on a failed step are skipped. Tokens and \
        passwords are never shown.

        The upgrade step registers each endpoint for a moment, but serves no requests. A request that arrives in that moment goes to \
        another agent, or fails if there is none. Use --no-register to skip this step. The exit status is 1 if a step fails.
        """

    static let agentDiagnose = CommandSpec(
        name: "diagnose", summary: "Find out why an agent can't reach its server or its services.",
        details: agentDetails,
        command: .agentDiagnose, flags: flags + AgentConfig.keys.map(FlagSpec.init),
        examples: [
            ExampleSpec("piko agent diagnose --config.path agent.yaml", "Check all listeners in a file:"),
            ExampleSpec(
                "piko agent diagnose http my-endpoint 3000 --connect.url https://piko.example.com:8001",
                    "Check one listener, without a file:"),
            ExampleSpec("piko agent diagnose --config.path agent.yaml --no-register --output json",
                "Print JSON, and don't open a tunnel:"),
        ],
        subcommands: [
            CommandSpec(
                name: "http", summary: "Diagnose one HTTP service.", details: agentDetails, command: .agentDiagnoseHTTP,
                arguments: endpointArguments,
                flags: flags + ListenerConfig.keys(ListenerConfig.optionSettings) + AgentConfig.keys.map(FlagSpec.init),
                examples: [ExampleSpec("piko agent diagnose http my-endpoint 3000", "Check the service on port 3000:")]),
            CommandSpec(
                name: "tcp", summary: "Diagnose one TCP service.", details: agentDetails, command: .agentDiagnoseTCP,
                arguments: endpointArguments,
                flags: flags + ListenerConfig.keys(ListenerConfig.tcpOptionSettings) + AgentConfig.keys.map(FlagSpec.init),
                examples: [ExampleSpec("piko agent diagnose tcp my-database 5432", "Check the database on port 5432:")]),
        ])

    private static let flags = CommonFlags.all + [CommonFlags.output, CommonFlags.noRegister, LoginCommands.profile]
}
