// The commands that talk to a running agent's inspector, and the one that creates passwords for visitors.

extension Commands {
    private static let inspectorFlags: [FlagSpec] = [
        FlagSpec(
            name: "inspect.addr", placeholder: "ADDRESS", defaultText: InspectConfig().bindAddress.settingText,
            help: "The IP address and port of the agent's inspector."),
        FlagSpec(name: "inspect.password", placeholder: "TEXT", help: "The inspector's password, if it has one."),
    ]

    static let agentRequests: CommandSpec = CommandSpec(
        name: "requests", summary: "List the requests that a running agent has captured.",
        details: "Lists the requests and tunnel failures of an agent that runs with --inspect, oldest first. Times are in UTC.",
        command: .agentRequests,
        flags: [
            FlagSpec(name: "follow", placeholder: "BOOL", isTruth: true, help: "Keep running, and print each request when it ends."),
            FlagSpec(name: "limit", placeholder: "NUMBER", defaultText: "20", help: "How many past requests to list."),
            FlagSpec(name: "search", placeholder: "TEXT", help: "List only requests with this text in the path, a header or a body."),
        ] + inspectorFlags,
        examples: [
            ExampleSpec("piko agent requests", "List the latest requests:"),
            ExampleSpec("piko agent requests --follow --search invoice.paid", "Watch for one kind of webhook:"),
        ])

    static let agentReplay: CommandSpec = CommandSpec(
        name: "replay", summary: "Send a captured request to the service again.",
        details: """
            Asks an agent that runs with --inspect to send a request to its service again, and prints the result. The exit status is 1 \
            if the request can't be replayed, or if the service does not answer or answers with a 5xx status.
            """,
        command: .agentReplay, arguments: [ArgumentSpec(name: "ID", help: "The request's number, as piko agent requests lists it.")],
        flags: [
            FlagSpec(name: "header", placeholder: "HEADER", help: "Set a header ('Name: value') or remove one ('Name:'). May be repeated."),
            FlagSpec(name: "body-file", placeholder: "FILE", help: "Send this file as the body."),
            FlagSpec(name: "allow-truncated", placeholder: "BOOL", isTruth: true, help: "Replay even if only part of the body was kept."),
            FlagSpec(
                name: "sign", placeholder: "BOOL", isTruth: true,
                help:
                    "With --verify-webhook: sign the request even if its own signature was not good. Verified requests are always signed again."
            ),
        ] + inspectorFlags,
        examples: [
            ExampleSpec("piko agent replay 7", "Replay request 7 unchanged:"),
            ExampleSpec("piko agent replay 7 --header X-Debug:1", "Add a header:"),
        ])

    static let agentPassword: CommandSpec = CommandSpec(
        name: "password", summary: "Create a password for a visitor.",
        details: "Creates a random password. Prints it on standard error, and the line for --basic-auth-file on standard output.",
        command: .agentPassword, arguments: [ArgumentSpec(name: "USER", help: "The visitor's user name.")],
        examples: [
            ExampleSpec("piko agent password alice >> visitors.txt", "Add a visitor:"),
            ExampleSpec("piko agent http 3000 --basic-auth-file visitors.txt", "Admit only the visitors in the file:"),
        ])
}
