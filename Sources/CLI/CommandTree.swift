// The whole tree of commands, and the command that prints it as manual pages.

import PikoConfig

extension Commands {
    /// Everything: what `piko` understands.
    static let piko: CommandSpec = {
        var spec = CommandSpec(name: "piko", summary: agentProgram.summary, details: agentProgram.details)
        spec.firstSteps = [
            ExampleSpec("piko server --domain piko.example.com --acme.accept-terms", "on the server"),
            ExampleSpec("piko users invite ada", "prints the login"),
            ExampleSpec("piko login https://piko.example.com --token TOKEN", "on the laptop"),
            ExampleSpec("piko http 3000", "share port 3000"),
        ]
        spec.subcommands = [ServerCommands.server.listed(under: .operate)] + LoginCommands.all
        spec.subcommands += [agent, kubernetes, NodeCommands.nodes, EventsCommand.events].map { $0.listed(under: .operate) }
        spec.subcommands += [UserCommands.users, TenantCommands.tenants, FleetCommands.fleet].map { $0.listed(under: .access) }
        spec.subcommands += [RuleCommands.rules, RuleCommands.explain].map { $0.listed(under: .access) }
        spec.subcommands += [forward, token, bench, test, completion, manual, version].map { $0.listed(under: .rare) }
        return spec
    }()

    static let manual = CommandSpec(
        name: "man", summary: "Print a manual page.",
        details: """
            Prints a manual page for man or mandoc, generated from this version's commands, flags and keys. The page's date is \
            $SOURCE_DATE_EPOCH if set, otherwise today.
            """,
        command: .manual,
        arguments: [
            ArgumentSpec(
                name: "PAGE", help: "Which one: \(ManualPage.names.joined(separator: ", ")).", values: ManualPage.names)
        ],
        examples: [
            ExampleSpec("piko man piko-server | man -l -", "Read the page of piko server:"),
            ExampleSpec("piko man piko-server.yaml > piko-server.yaml.5", "Save the page about its configuration file:"),
        ])
}
