// `piko connect NAME PORT`: the short form of `piko forward`, with the stored login.

/// The command, and its translation.
package enum ConnectCommand {
    private static let stdio = FlagSpec(
        name: ForwardConfig.stdioFlag.name, placeholder: "BOOL", isTruth: true, help: "Use standard input and output in place of PORT.")

    static let spec: CommandSpec = {
        let alias = FlagSpec(name: "alias", placeholder: "BOOL", isTruth: true, help: "NAME starts with a device's alias.")
        var spec = CommandSpec(
            name: "connect", summary: "Reach a private service through a local port.",
            details: """
                Listens on a port of this machine, and forwards each connection to the endpoint NAME. Run piko login first. \
                piko status shows which endpoints you may reach.
                """,
            command: .connect,
            arguments: [
                ArgumentSpec(name: "NAME", help: "The endpoint. Write TENANT/NAME for a tenant's."),
                ArgumentSpec(name: "PORT", help: "Where to listen: a port (on loopback), host:port or unix:PATH."),
            ],
            flags: Commands.forward.flags.map { $0.name == stdio.name ? stdio : $0 } + [alias],
            examples: [
                ExampleSpec("piko connect ada-db 5432", "Reach a database at localhost:5432:"),
                ExampleSpec("ssh -o ProxyCommand='piko connect %h --stdio' ada-pi", "Log in to a shared SSH server:"),
                ExampleSpec("ssh -o ProxyCommand='piko connect acme/%h --stdio' root@box-k7d-ssh", "Log in to a customer's device:"),
                ExampleSpec("piko connect --alias acme/berlin-1-ssh 2222", "Reach that device by its alias:"),
            ])
        spec.briefFlags = [
            ArgumentSpec(name: "--udp", help: ForwardConfig.udpFlag.help), ArgumentSpec(name: "--stdio", help: stdio.help),
            ArgumentSpec(name: "--alias", help: alias.help), LoginCommands.profileRow,
        ]
        return spec
    }()

    private static let tenantFlag = "connect.tenant-id"

    static func usesStdio(_ flags: [FlagValue]) -> Bool { flags.last { $0.name == stdio.name }?.value.lowercased() == "true" }

    /// The `piko forward` that does the same.
    package static func forward(_ typed: Invocation) throws(ConfigError) -> Invocation {
        let given = try movingTenantToFlag(typed)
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

    /// TENANT/NAME is short for NAME with `--connect.tenant-id TENANT`.
    private static func movingTenantToFlag(_ given: Invocation) throws(ConfigError) -> Invocation {
        let whole = given.arguments[0]
        guard let slash = whole.firstIndex(of: "/") else { return given }
        let tenant = String(whole[..<slash])
        if let problem = TenantRule.id(tenant) { throw ConfigError("NAME: the text before \"/\" \(problem)") }
        if given.flags.contains(where: { $0.name == tenantFlag && $0.value != tenant }) {
            throw ConfigError("--\(tenantFlag): NAME has the tenant \(tenant); remove one of the two")
        }
        var result = given
        result.arguments[0] = String(whole[slash...].dropFirst())
        result.flags = given.flags.filter { $0.name != tenantFlag } + [FlagValue(name: tenantFlag, value: tenant)]
        return result
    }
}
