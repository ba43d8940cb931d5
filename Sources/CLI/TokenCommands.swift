// The commands that make, read and revoke tokens.

import PikoConfig

extension Commands {
    static let token = CommandSpec(
        name: "token", summary: "Create, inspect and revoke tokens.",
        details: "Creates signing secrets and the tokens (JWT) that agents and clients authenticate with, and shows a token's claims.",
        subcommands: [tokenKey, tokenCreate, tokenInspect, TokenRevocation.command])

    private static let tokenKey = CommandSpec(
        name: "key", summary: "Print a new random secret to sign tokens with.",
        details: """
            Prints 32 random bytes as text. Save them in a file for the server (for example --upstream.auth.hmac-secret-key-file) \
            and for piko token create. Anyone who can read that file can create tokens.
            """,
        command: .tokenKey,
        examples: [
            ExampleSpec("(umask 077; piko token key > piko.key)", "Create a file that only you can read:"),
            ExampleSpec("piko server --upstream.auth.hmac-secret-key-file piko.key", "Require agents to have a token signed with it:"),
        ])

    private static let tokenCreate = CommandSpec(
        name: "create", summary: "Make a token.",
        details: """
            Prints a token signed with the key in --key-file. HS, RS and ES tokens also work with the original Piko, which does not \
            support limits or * in endpoints.
            """,
        command: .tokenCreate, flags: TokenCreationConfig.keys.map(FlagSpec.init), needsOneOf: ["key-file"],
        examples: [
            ExampleSpec(
                "piko token create --key-file piko.key --endpoint my-endpoint > agent.token", "For an agent of one endpoint, for a day:"),
            ExampleSpec("piko agent http my-endpoint 3000 --connect.token-file agent.token", "Use it:"),
            ExampleSpec(
                "piko token create --key-file piko.key --endpoint 'team-a-*' --sub team-a --expires 720h --max-tunnels 10",
                "For a team, for 30 days, with a limit:"),
            ExampleSpec("piko token create --key-file piko.key --endpoint ssh --port any", "For an agent that claims a public port:"),
        ])

    private static let tokenInspect = CommandSpec(
        name: "inspect", summary: "Show a token's claims, and whether it is valid.",
        details: """
            Reads a token from standard input or a file, and prints what it permits and when it expires. The exit status is 1 if the \
            token can't be used now. The token itself is not printed.
            """,
        command: .tokenInspect, flags: TokenInspectionConfig.keys.map(FlagSpec.init),
        examples: [
            ExampleSpec("piko token inspect < agent.token", "Read a token:"),
            ExampleSpec("piko token inspect --token-file agent.token --key-file piko.key", "Check its signature, too:"),
        ])
}
