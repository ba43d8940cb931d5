// `piko nodes`: the machines of a cluster.

internal import PikoConfig
internal import PikoHelpers
internal import PikoWire

enum NodeCommands {
    static let nodes = CommandSpec(
        name: "nodes", summary: "List and remove the nodes of a cluster.",
        details: "A node with a lasting state folder stays in the list until you remove it. To add one, use piko server invite-node.",
        examples: [ExampleSpec("piko nodes list", "See which machines are up:")],
        subcommands: [
            ManageCommand.spec(
                "list", "List the nodes.", "Shows each node's host name, addresses, version and state, and when it was last seen.",
                flags: [
                    FlagSpec(name: "search", placeholder: "TEXT", help: "Only those with this text in their ID, host name or address."),
                    FlagSpec(name: "state", placeholder: "STATE", help: "Only those that are active, draining, unreachable or stopped."),
                ], ExampleSpec("piko nodes list --state unreachable", "Find the machines that need attention:")),
            ManageCommand.spec(
                "remove", "Remove a node that is permanently gone.",
                "Its usage totals and devices stay. The machine keeps its keys, so it is a member again if it returns.",
                arguments: [ArgumentSpec(name: "NAME", help: "The node's host name or ID.")],
                ExampleSpec("piko nodes remove gateway-2", "Give up a broken machine:")),
        ])

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        if command.verb == "remove" {
            return command.print(try command.client.call(.delete, command.path(in: "nodes")), saying: "Removed \(command.name).")
        }
        let columns = ["host", "id", "state", "gossip_addr", "proxy_addr", "version", "last_seen"]
        let listing = Listing(["host", "state", "id", "version", "last_seen"])
        return try command.printList(
            "nodes", columns: columns, listing: listing, ifEmpty: "No nodes. Add one with: piko server invite-node")
    }
}
