// `piko service`: shares that systemd runs from boot.

/// The commands and their flags.
package enum ServiceCommands {
    package static let name = FlagSpec(
        name: "name", placeholder: "NAME", help: "The share's name in list and remove. Defaults to the endpoint. Put it before COMMAND.")

    private static let output = FlagSpec(
        name: CommonFlags.output.name, placeholder: CommonFlags.output.placeholder, defaultText: "table",
        help: "With json, the field changed says whether the share is new. Put it before COMMAND.")

    static let service = CommandSpec(
        name: "service", summary: "Keep a share running, also after a reboot.",
        details: "Installs, lists and removes shares that systemd runs from boot.",
        subcommands: [install, list, remove, run.listed(under: .rare)])

    /// The variables in which sudo, doas and pkexec name the account that has called them.
    package static let callerVariables = ["SUDO_USER", "SUDO_UID", "DOAS_USER", "PKEXEC_UID"]

    /// The flags of sharing commands whose values are secrets.
    package static var secretFlags: [String] {
        let listener = ListenerConfig.optionSettings + ListenerConfig.tcpOptionSettings
        return AgentConfig.schema.settings.filter(\.isSecret).map(\.flag) + listener.filter(\.isSecret).map(\.flag)
    }

    private static let command = ArgumentSpec(name: "COMMAND", help: "http, tcp, tls, udp or agent start, with its arguments and flags.")

    private static let install = CommandSpec(
        name: "install", summary: "Run a sharing command from boot.",
        details: """
            Starts the command as a systemd service, waits until it is online, and prints its address. Run it with sudo. The service \
            runs as you, with your login. If it does not come online within a minute, nothing is installed. Its grace period \
            is 5s, unless the command or its file sets one. If the same share is already running, nothing changes.
            """,
        command: .serviceInstall, arguments: [command], flags: [name, output],
        examples: [
            ExampleSpec("sudo piko service install http ada-blog 3000", "Share port 3000 from now on:"),
            ExampleSpec("sudo piko service install --name home agent start --config.path agent.yaml", "Share the services in a file:"),
        ])

    private static let list = CommandSpec(
        name: "list", summary: "List the installed shares.",
        details: "Shows each share's state and address. Only root sees the addresses of other users' shares.",
        command: .serviceList, flags: [CommonFlags.output], examples: [ExampleSpec("piko service list", "See what is online:")])

    private static let remove = CommandSpec(
        name: "remove", summary: "Stop a share, and remove it.",
        details: "Stops the share, and removes its unit and its secrets. Open connections get the grace period. Run it with sudo.",
        command: .serviceRemove, arguments: [ArgumentSpec(name: "NAME", help: "The name that piko service list shows.")],
        examples: [ExampleSpec("sudo piko service remove ada-blog", "Stop sharing:")])

    private static let run = CommandSpec(
        name: "run", summary: "Start an installed share that has secrets.",
        details: "systemd runs this command. It adds the secret flags that piko service install kept out of the unit.",
        command: .serviceRun, arguments: [command])
}

extension Command {
    /// Whether the first argument begins another command, which gets all further words as they are.
    var wrapsCommand: Bool { self == .serviceInstall || self == .serviceRun }
}
