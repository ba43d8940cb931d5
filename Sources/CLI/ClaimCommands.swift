// The commands that show and release claimed hosts and ports.

import PikoConfig

enum ClaimCommands {
    static let statusRoutes = CommandSpec(
        name: "routes", summary: "Show the configured routes and the claimed hosts and ports.",
        details: """
            Lists the server's routes, then the hosts and ports that agents in the cluster have claimed. A claim is active while its \
            agent is connected, held for seven days after that, and blocked if the configuration no longer permits it.
            """,
        command: .serverStatusRoutes, flags: StatusConfig.flags(StatusConfig.ofStatus),
        examples: [ExampleSpec("piko server status routes", "Find out who has a host or port:")])

    fileprivate static let releaseFlags: [FlagSpec] = [
        FlagSpec(name: "host", placeholder: "HOST", help: "Release this host."),
        FlagSpec(name: "port", placeholder: "NUMBER", help: "Release this port. Write a UDP port as 20001/udp."),
    ]

    static let release = CommandSpec(
        name: "release", summary: "Release a claimed host or port in the whole cluster.",
        details: """
            Frees a host or port before its seven days are over, so that another endpoint can claim it. Stop the previous owner's agent \
            or revoke its token first. Otherwise that agent reconnects and claims the name again.
            """,
        command: .serverRelease, flags: ServerCommands.controlFlags + releaseFlags, needsOneOf: releaseFlags.map(\.name),
        examples: [
            ExampleSpec("piko server release --host shop.example.com", "Free a host:"),
            ExampleSpec("piko server release --port 20001", "Free a port:"),
        ])
}

extension Invocation {
    /// What `piko server release` is about: members of the request to the server, and their values.
    var released: [(member: String, value: String)] {
        ClaimCommands.releaseFlags.compactMap { flag in flags.last { $0.name == flag.name }.map { (flag.name, $0.value) } }
    }
}
