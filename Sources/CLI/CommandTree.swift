// The whole tree of commands, and the command that prints it as manual pages.

import PikoConfig

extension Commands {
    /// Everything: what `piko` understands.
    static let piko = CommandSpec(
        name: "piko", summary: agentProgram.summary, details: agentProgram.details,
        examples: [
            ExampleSpec("piko server", "Run a server:"),
            ExampleSpec("piko agent http my-endpoint 3000", "Make the HTTP service on port 3000 reachable through it:"),
            ExampleSpec("curl -H 'x-piko-endpoint: my-endpoint' http://localhost:8000", "Send a request:"),
        ],
        subcommands: [ServerCommands.server] + LoginCommands.all + [
            agent, forward, kubernetes, token, FleetCommands.fleet, bench, test, completion, manual,
        ])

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
