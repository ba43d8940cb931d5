// The commands that grow a cluster and change what its nodes share.

internal import PikoBase
internal import PikoConfig
internal import PikoDocuments
internal import PikoHelpers
internal import PikoJSON
internal import PikoNodeState
internal import PikoReactor
internal import PikoServerSettings
internal import PikoText

/// `piko server invite-node`,  `new-keys` and `records-key`. Each asks the server on this machine.
enum ClusterCommands {
    static let address = FlagSpec(
        name: "address", placeholder: "IP[:PORT]", help: "Where other nodes reach this machine. Piko picks an address if you don't.")

    static let inviteNode = CommandSpec(
        name: "invite-node", summary: "Let another machine join this server's cluster.",
        details: """
            Prints a piko server join command that works once. The first time, it also opens the gossip port to other machines, and \
            makes this server's settings those of the cluster. The server needs a domain, and keeps serving.
            """,
        command: .serverInviteNode,
        flags: [address, FlagSpec(name: "ttl", placeholder: "DURATION", defaultText: "1h", help: "How long the token works, up to 1h.")]
            + [ChangeOutput.flag] + ServerCommands.controlFlags,
        examples: [ExampleSpec("piko server invite-node --address 10.0.0.1", "Let nodes talk over a private network:")])

    static let newKeys = CommandSpec(
        name: "new-keys", summary: "Lock out a machine that you no longer trust.",
        details: """
            Gives this node new keys, and tells no other node. It keeps all records and settings. The machines that you trust must \
            join it again, and every user needs a new invite. It closes the connections that came with a token or a login, and prints \
            the next steps (docs/theft.md). The exit status is 1 if a worker may have left such connections open.
            """,
        command: .serverNewKeys,
        flags: [FlagSpec(name: "yes", placeholder: "BOOL", isTruth: true, help: "Confirm that this revokes all invites.")]
            + ServerCommands.controlFlags, examples: [ExampleSpec("piko server new-keys --yes", "Run it on one node only:")])

    static let recordsKey = CommandSpec(
        name: "records-key", summary: "Give the cluster a key that protects its records.",
        details: """
            Creates a key that no worker gets, sends it to all nodes, and prints its fingerprint. An existing key stays. A new or \
            wiped node then needs the file records.key in its state folder. Clusters that grew with invite-node have the key already.
            """,
        command: .serverRecordsKey, flags: ServerCommands.controlFlags,
        examples: [ExampleSpec("piko server records-key", "Run it on one node, while all nodes are up:")])

    static func value(_ flag: String, _ invocation: Invocation) -> String? { invocation.flags.last { $0.name == flag }?.value }

    static func ask(_ command: String, _ invocation: Invocation, _ request: JSONValue) throws(CommandFailure) -> JSONValue {
        let config = try ControlCommand.target(of: invocation)
        return try ControlCommand.answer(command, config, request.allMembers, within: ControlCommand.changeTimeMax)
    }

    static func inviteNode(_ invocation: Invocation) throws(CommandFailure) -> String {
        guard let life = try? Duration(settingText: value("ttl", invocation) ?? "1h"), life > .zero, life <= JoinToken.lifeMax else {
            throw CommandFailure("piko: --ttl: is not a duration of up to 1h (for example 10m)")
        }
        var request = NodeInviteRequest()
        request.address = value("address", invocation)
        request.milliseconds = life.clampedNanoseconds / 1_000_000
        let invite = NodeInvite(try ask("invite-node", invocation, request.json))
        let address = SocketAddress(text: invite.address)
        let short = address.flatMap { $0.port == JoinCommand.usualPort && $0.isIPv4 ? $0.host : nil } ?? invite.address
        let flags = invite.flags.json.allMembers.flatMap { ["--\($0.name)", $0.value.string ?? ""] }
        Output.complain("The new machine must reach \(invite.address) by TCP and UDP. Run this there within \(life.settingText):\n")
        let line = (["piko", "server", "join", short, "--token", invite.token] + flags).map(ShellText.word).joined(separator: " ")
        guard ChangeOutput(invocation).isJSON else { return line + "\n" }
        let fields = invite.json.updating(fields: ["flags": JSONValue(strings: flags), "command": .string(line)])
        return ChangeOutput.json(changed: true, fields)
    }

    /// Returns the exit status.
    static func newKeys(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        guard value("yes", invocation)?.lowercased() == "true" else {
            throw CommandFailure(
                "piko: new keys revoke every invite and admin key, and separate this node from all others; add --yes to go on")
        }
        let answer = NewKeysAnswer(try ask("new-keys", invocation, .null))
        let isPrinted = Output.print(answer.text)
        if let failure = answer.failure { throw CommandFailure("piko: the keys are replaced, but \(VisibleText.escaping(failure))") }
        return isPrinted ? 0 : 1
    }
}
