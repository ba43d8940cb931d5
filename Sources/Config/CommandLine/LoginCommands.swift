// The commands for a laptop: `piko login`, and the short forms of the agent that use the login.

/// The commands and their flags.
package enum LoginCommands {
    package static let all = [login, logout, status, http, tcp, tls, udp, ConnectCommand.spec, ServiceCommands.service]
        .map { $0.listed(under: .share) }

    static let profile = FlagSpec(
        name: "profile", placeholder: "NAME", help: "Use the server and token that piko login stored under this name, such as default.")

    static let untilHangup = FlagSpec(
        name: "until-hangup", placeholder: "BOOL", isTruth: true,
        help: "Exit when nobody reads standard output any more, as at the end of an SSH session.")

    static let singlePage = FlagSpec(
        name: "spa", placeholder: "BOOL", isTruth: true, help: "Serve a folder's index.html for missing pages.")

    private static let ownProfile = FlagSpec(
        name: profile.name, placeholder: "NAME", defaultText: "default", help: "The login's name. Use one for each server.")

    private static let login = CommandSpec(
        name: "login", summary: "Store a server and a token on this machine.",
        details: """
            Checks that the server accepts the token, and stores both under $XDG_CONFIG_HOME/piko, where only you can read them. The \
            token is sent to no other server. In a container or a CI job, set PIKO_LOGIN instead; see piko users invite --help.
            """,
        command: .login, arguments: [ArgumentSpec(name: "URL", help: "The server, as piko users invite prints it.")],
        flags: LoginConfig.keys.map(FlagSpec.init) + [ownProfile],
        examples: [
            ExampleSpec("piko login https://piko.example.com", "Log in, and type or paste the token:"),
            ExampleSpec("piko login https://piko.example.org --profile work", "Add a second server:"),
        ])

    private static let logout = CommandSpec(
        name: "logout", summary: "Remove a stored login.",
        details: "Removes the server and token that piko login stored. The token stays valid until it expires or is revoked.",
        command: .logout, flags: [ownProfile], examples: [ExampleSpec("piko logout", "Remove the default login:")])

    private static let status = CommandSpec(
        name: "status", summary: "Show your login, what you may use, and what is online.",
        details: """
            Asks the server of your login which endpoints you may share and reach, and which of them are online. The exit status is 1 if \
            the server is unreachable or refuses your token. Operators use piko server status.
            """,
        command: .status,
        arguments: [ArgumentSpec(name: "FILTER", help: "List only the endpoints with this text in their name.", isOptional: true)],
        flags: [ownProfile, CommonFlags.output],
        examples: [
            ExampleSpec("piko status", "Check the default login:"),
            ExampleSpec("piko status acme/box", "See which of a customer's devices are online:"),
        ])

    private static let name = ArgumentSpec(name: "NAME", help: "Optional. The default is generated, and is the same on the next run.")
    private static let address = ArgumentSpec(name: "ADDR", help: "A port of this machine, host:port or unix:PATH.")
    static let profileRow = ArgumentSpec(name: "--profile NAME", help: "Use another login.")

    private static let http = short(
        "http", "Share an HTTP service or a folder.", "Gives a local HTTP service or a folder a public address.",
        address: ArgumentSpec(name: "ADDR", help: "A local port, host:port, a URL, unix:PATH, a folder or a file."),
        [
            ExampleSpec("piko http 3000", "Share port 3000:"),
            ExampleSpec("piko http ada-docs ./dist", "Share a folder under a name of your choice:"),
        ],
        [
            ArgumentSpec(name: "--secret-link DURATION", help: "Admit only visitors who have the link, for a time such as 1d."),
            ArgumentSpec(name: "--basic-auth USER:PASSWORD", help: "Ask visitors for a password, and programs for it as their API key."),
            ArgumentSpec(name: "--allow-email EMAIL", help: "Admit only this person, after a login. Also: --allow-domain."),
            ArgumentSpec(name: "--allow-ip BLOCK", help: "Admit only these addresses."),
            ArgumentSpec(name: "--host HOST", help: "Use a custom domain, if your token permits it."),
            ArgumentSpec(name: "--host-header rewrite", help: "Help a development server that refuses its public name."),
            ArgumentSpec(name: "--spa", help: singlePage.help),
            ArgumentSpec(name: "--inspect", help: "Show and replay requests in a browser."),
            ArgumentSpec(name: "--qr", help: "Show the address as a QR code."),
        ])

    private static let tcp = short(
        "tcp", "Share a TCP service.", "Shares a local TCP service. Clients reach it with piko connect, or at a public port.",
        address: address,
        [
            ExampleSpec("piko tcp ada-db 5432", "Share a database:"),
            ExampleSpec("piko connect ada-db 5432", "Reach it from another machine:"),
        ], [ArgumentSpec(name: "--port NUMBER|any", help: "Claim a public port, if your token permits it.")])

    private static let tls = short(
        "tls", "Share a TLS service without decrypting its traffic.",
        "Gives a local TLS service a public address. The service needs its own certificate.", address: address,
        [ExampleSpec("piko tls ada-mqtt 8883", "Pass TLS through to port 8883:")],
        [ArgumentSpec(name: "--host HOST", help: "Claim your own host name, if your token permits it.")])

    private static let udp = short(
        "udp", "Share a UDP service.", "Shares a local UDP service. Clients reach it with piko connect --udp, or at a public port.",
        address: Commands.udpAddress,
        [ExampleSpec("piko udp ada-game 30000 --port any", "Give a game server a public port:")],
        [ArgumentSpec(name: "--port NUMBER|any", help: "Claim a public port, if your token permits it.")])

    /// `piko agent WORD` with a login, and with help that fits a screen.
    private static func short(
        _ word: String, _ summary: String, _ details: String, address: ArgumentSpec, _ examples: [ExampleSpec], _ rows: [ArgumentSpec]
    ) -> CommandSpec {
        let long = Commands.agent.subcommands.first { $0.name == word }
        var spec = CommandSpec(
            name: word, summary: summary, details: details + " Run piko login first, or pass --connect.url.", command: long?.command,
            arguments: [name, address], flags: long?.flags ?? [], examples: examples)
        spec.briefFlags = rows + [profileRow]
        return spec
    }
}

extension Invocation {
    /// Whether this is `piko http`, `piko tcp` or `piko tls`.
    public var isShort: Bool { path.count == 2 && (command == .agentHTTP || command == .agentTCP) }

    /// The value of `--profile`.
    public var profile: String? { flags.last { $0.name == LoginCommands.profile.name }?.value }

    /// Whether the shared folder is a single-page application.
    public var isSinglePage: Bool { flags.last { $0.name == LoginCommands.singlePage.name }?.value.lowercased() == "true" }

    /// Whether the agent ends when its standard output is closed.
    public var endsAtHangup: Bool { flags.last { $0.name == LoginCommands.untilHangup.name }?.value.lowercased() == "true" }
}
