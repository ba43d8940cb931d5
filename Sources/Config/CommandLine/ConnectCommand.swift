// `piko connect NAME PORT`: the short form of `piko forward`, with the stored login.

/// The command, and its translation.
package enum ConnectCommand {
    private static let stdio = FlagSpec(
        name: ForwardConfig.stdioFlag.name, placeholder: "BOOL", isTruth: true, help: "Use standard input and output in place of PORT.")

    static let spec: CommandSpec = {
        var spec = CommandSpec(
            name: "connect", summary: "Reach a private service through a local port.",
            details: """
                Listens on a port of this machine, and forwards each connection to the endpoint NAME. Run piko login first. \
                piko status shows which endpoints you may reach.
                """,
            command: .connect,
            arguments: [
                ArgumentSpec(name: "NAME", help: "The endpoint."),
                ArgumentSpec(name: "PORT", help: "Where to listen: a port (on loopback), host:port or unix:PATH."),
            ],
            flags: Commands.forward.flags.map { $0.name == stdio.name ? stdio : $0 },
            examples: [
                ExampleSpec("piko connect ada-db 5432", "Reach a database at localhost:5432:"),
                ExampleSpec("ssh -o ProxyCommand='piko connect %h --stdio' ada-pi", "Log in to a shared SSH server:"),
            ])
        spec.briefFlags = [
            ArgumentSpec(name: "--udp", help: ForwardConfig.udpFlag.help), ArgumentSpec(name: "--stdio", help: stdio.help),
            LoginCommands.profileRow,
        ]
        return spec
    }()

    static func usesStdio(_ flags: [FlagValue]) -> Bool { flags.last { $0.name == stdio.name }?.value.lowercased() == "true" }

    /// The `piko forward` that does the same.
    package static func forward(_ given: Invocation) throws(ConfigError) -> Invocation {
        // Checked here, so that an error names this command's arguments.
        var port = ForwardConfig.Port()
        try ForwardConfig.Port.assign("endpoint_id", "NAME", given.arguments[0], to: &port)
        var result = Invocation(command: .forwardTCP, flags: given.flags.filter { $0.name != stdio.name }, path: ["piko", "forward"])
        if usesStdio(given.flags) {
            result.flags.append(FlagValue(name: stdio.name, value: given.arguments[0]))
        } else {
            try ForwardConfig.Port.assign("addr", "PORT", given.arguments[1], to: &port)
            result.arguments = given.arguments.reversed()
        }
        if given.profile == nil, !given.flags.contains(where: { $0.name == "connect.url" }) {
            result.flags.append(FlagValue(name: LoginCommands.profile.name, value: "default"))
        }
        return result
    }
}
