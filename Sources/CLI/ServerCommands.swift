// `piko server`, and its commands that check a configuration or control a running server.

import PikoConfig
import PikoServerSettings

enum ServerCommands {
    static let server: CommandSpec = {
        var spec = Commands.supervisor
        spec.subcommands = [
            DomainCommands.setup.listed(under: .setUp),
            ClusterCommands.inviteNode.listed(under: .setUp),
            JoinCommand.spec.listed(under: .setUp),
            ApplyCommand.spec.listed(under: .operate),
            ExportCommand.spec.listed(under: .operate),
            ClusterCommands.newKeys.listed(under: .rare),
            ClusterCommands.recordsKey.listed(under: .rare),
            AdminKeyCommands.ui.listed(under: .access),
            AdminKeyCommands.adminKey.listed(under: .access),
            serverCheck.listed(under: .setUp),
            serverDiagnose.listed(under: .setUp),
            serverInfo.listed(under: .rare),
            serverReload.listed(under: .operate),
            serverUpgrade.listed(under: .operate),
            serverDrain.listed(under: .operate),
            BackupCommand.spec.listed(under: .operate),
            RestoreCommand.spec.listed(under: .setUp),
            DisconnectFlags.command.listed(under: .access),
            ClaimCommands.release.listed(under: .access),
            CertificateCommands.list.listed(under: .inspect),
            StatusCommands.serverUsage.listed(under: .inspect),
            StatusCommands.serverStatus.listed(under: .inspect),
        ]
        return spec
    }()

    private static let serverDiagnose = CommandSpec(
        name: "diagnose", summary: "Check that this machine is set up to run a server.",
        details: """
            Reads the configuration like piko server, with the same flags. Then checks the kernel and io_uring, limits on files, \
            memory and pipes, sysctls, the cgroup, ports, certificates and the workers' user. Each check reports ok, note, warn, \
            fail or skipped, and suggests a fix. Nothing is started or changed, but free ports are bound for a moment.

            Without flags, a running server does the checks with its own settings, user and limits. The exit status is 1 if a check fails.
            """,
        command: .serverDiagnose, flags: CommonFlags.all + [CommonFlags.output] + ServerConfig.keys.map(FlagSpec.init),
        commonFlags: [CommonFlags.configPath.name, CommonFlags.output.name],
        examples: [
            ExampleSpec("piko server diagnose --config.path server.yaml", "Check before starting the server:"),
            ExampleSpec(
                "systemd-run --pipe -p LimitNOFILE=65536 piko server diagnose --config.path server.yaml",
                "Check with the limits of a systemd service:"),
        ])

    private static let serverCheck = CommandSpec(
        name: "check", summary: "Check a configuration and show what would run.",
        details: """
            Reads the configuration as piko server would, with the same flags, and prints every setting as it would be used. \
            Nothing is started. The exit status is 1 when the configuration is wrong.
            """,
        command: .serverCheck, flags: Commands.supervisor.flags, commonFlags: Commands.supervisor.commonFlags,
        examples: [ExampleSpec("piko server check --config.path server.yaml", "Check a file before it is used:")])

    static let controlFlags =
        CommonFlags.all + ServerConfig.keys.filter { $0.path == "server.control_socket" }.map(FlagSpec.init)

    private static let output = FlagSpec(name: "output", placeholder: "table|json|yaml|csv", help: "The output format.")

    private static let serverInfo = CommandSpec(
        name: "info", summary: "Show what a server on this machine is doing.",
        details: "Asks a running server over its control socket for its version, ports and state. A pipe gets YAML.",
        command: .serverInfo, flags: [output] + controlFlags,
        examples: [ExampleSpec("piko server info", "Ask the server that uses the default control socket:")])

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
                help:
                    "The path of the new piko binary. The other binaries must be in the same folder. Defaults to the running server's path."
            )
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
}
