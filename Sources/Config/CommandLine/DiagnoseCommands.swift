// The commands that look for what is wrong with an agent's way to its server and services.

extension Commands {
    private static let agentDetails = """
        Tests each step of the agent's connection: token, proxy, DNS, TCP, TLS, upgrade, transport, and each listener's service. \
        Each step shows its result and duration, and a fix if it failed. Steps that depend on a failed step are skipped. Tokens and \
        passwords are never shown. Without a file, a URL or a token, it uses the server and token of piko login.

        It registers no endpoint, so it is safe beside a running agent. With --no-register, or without a listener, it only asks \
        whether the server admits the agent. The exit status is 1 if a step fails.
        """

    static let agentDiagnose = CommandSpec(
        name: "diagnose", summary: "Find out why an agent can't reach its server or its services.",
        details: agentDetails,
        command: .agentDiagnose, flags: flags + AgentConfig.keys.map(FlagSpec.init), commonFlags: commonFlags,
        examples: [
            ExampleSpec("piko agent diagnose --config.path agent.yaml", "Check all listeners in a file:"),
            ExampleSpec(
                "piko agent diagnose http my-endpoint 3000 --connect.url https://piko.example.com:8001",
                    "Check one listener, without a file:"),
            ExampleSpec("piko agent diagnose --config.path agent.yaml --no-register --output json",
                "Print JSON, and skip the checks of each listener's tunnel:"),
        ],
        subcommands: [
            CommandSpec(
                name: "http", summary: "Diagnose one HTTP service.", details: agentDetails, command: .agentDiagnoseHTTP,
                arguments: endpointArguments,
                flags: flags + ListenerConfig.keys(ListenerConfig.optionSettings) + AgentConfig.keys.map(FlagSpec.init),
                commonFlags: commonFlags,
                examples: [ExampleSpec("piko agent diagnose http my-endpoint 3000", "Check the service on port 3000:")]),
            CommandSpec(
                name: "tcp", summary: "Diagnose one TCP service.", details: agentDetails, command: .agentDiagnoseTCP,
                arguments: endpointArguments,
                flags: flags + ListenerConfig.keys(ListenerConfig.tcpOptionSettings) + AgentConfig.keys.map(FlagSpec.init),
                commonFlags: commonFlags,
                examples: [ExampleSpec("piko agent diagnose tcp my-database 5432", "Check the database on port 5432:")]),
            CommandSpec(
                name: "udp", summary: "Diagnose one UDP service.", details: agentDetails, command: .agentDiagnoseTCP,
                arguments: [endpointArguments[0], udpAddress], flags: flags + AgentConfig.keys.map(FlagSpec.init),
                commonFlags: commonFlags,
                examples: [ExampleSpec("piko agent diagnose udp my-vpn 51820", "Check the service on UDP port 51820:")]),
        ])

    private static let commonFlags = ["config.path", "profile", "connect.url", "connect.token-file", "no-register", "output"]
    private static let flags = CommonFlags.all + [CommonFlags.output, CommonFlags.noRegister, LoginCommands.profile]
}
