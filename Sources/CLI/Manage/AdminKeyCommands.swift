// `piko server admin-key` and `piko server ui`: credentials for the API.

import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoWire

enum AdminKeyCommands {
    static let adminKey = ManageCommand.spec(
        "admin-key", "Make, list or revoke keys for the API.",
        """
        Prints a key once. It may change users and tenants through /api/v1 on any node's admin port, or at admin.host. \
        Without NAME, lists the keys. Run it on a server's machine.
        """,
        arguments: [ArgumentSpec(name: "NAME", help: "The key's holder, for the audit log.", isOptional: true)],
        flags: [
            FlagSpec(name: "revoke", placeholder: "BOOL", isTruth: true, help: "Revoke all keys with this name, or the key with this ID."),
            FlagSpec(name: "deploy", placeholder: "BOOL", isTruth: true, help: "The key may also run apply, and give orders to devices."),
            ManageCommand.expires("key", "0"),
        ], isLocal: true, ExampleSpec("piko server admin-key billing > billing.key", "Make a key for a program:"),
        ExampleSpec("piko server admin-key --revoke billing", "Revoke it:"))

    static let ui = ManageCommand.spec(
        "ui", "Print a link to the web UI that may make changes.",
        "The link holds an admin key, so keep it private. piko server admin-key --revoke page revokes all such links.",
        flags: [ManageCommand.expires("link", "8h")], isLocal: true, ExampleSpec("piko server ui", "Get a link for today's work:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        if command.verb == ui.name { return try link(command) }
        let (path, revokes) = (command.path(in: "admin-keys"), try command.value("revoke") ?? false)
        if revokes {
            if command.name.isEmpty { throw CommandFailure("piko: --revoke needs a NAME; list the keys with piko server admin-key") }
            return command.print(try command.client.call(.delete, path), saying: "Revoked \(command.name).")
        }
        if command.name.isEmpty || command.name == "list" {
            return try command.printList(
                "admin-keys", columns: ["name", "id", "created", "expires", "created_by", "deploy"],
                listing: Listing(["name", "id", "created", ListingField("expires", kind: .expiry), "deploy", "created_by"]),
                ifEmpty: "No keys. Make one with: piko server admin-key NAME")
        }
        var request = AdminKeyRequest()
        request.lifetime = try command.lifetime(usual: .zero)
        request.mayDeploy = try command.value("deploy")
        let answer = try command.client.call(.post, path, request.json)
        let made = NewAdminKey(answer)
        return command.print(
            secret: made.key, of: answer,
            """
            This key is valid \(ManageCommand.validity(made.expires)), and is shown only once. Send it as "Authorization: Bearer KEY".
            The API is described at \(AdminAddress(made).url)/api/v1/openapi.json
            """)
    }

    private static func link(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let request = try command.lifetime(usual: .seconds(8 * 3_600)).json
        let answer = try command.client.call(.post, "admin-keys/page", request)
        let made = NewAdminKey(answer)
        let address = AdminAddress(made)
        let link = "\(address.url)/ui/#key=\(made.key)"
        let advice = made.adminHostURL == nil ? waysToReach(address, domain: made.domain) : []
        let warning = "This link may make changes \(ManageCommand.validity(made.expires)). Keep it private:"
        return command.print(
            secret: link, of: answer.updating(fields: ["url": .string(link)]), (advice + [warning]).joined(separator: "\n"))
    }

    private static func waysToReach(_ address: AdminAddress, domain: String) -> [String] {
        var lines = ["On another machine, first run: \(forwardingCommand(to: address, domain: domain))"]
        if address.host != "localhost" { lines.append("Then use localhost as the link's host.") }
        if Container.isInside, address.isLoopback {
            lines.append("In a container, a published port does not reach this address.")
            lines.append("Start the server with --admin.bind-addr :\(address.port), and publish 127.0.0.1:\(address.port).")
        }
        return lines + ["For a link that works from anywhere, set admin.host (docs/admin-host.md).", AdminHost.proxyAdvice + "."]
    }

    private static func forwardingCommand(to address: AdminAddress, domain: String) -> String {
        let environment = ProgramEnvironment.variables
        if environment["KUBERNETES_SERVICE_HOST"] != nil {
            return "kubectl port-forward \(environment["POD_NAME"] ?? "POD") \(address.port)\nAdd the pod's namespace with -n."
        }
        // The third word is the address by which this ssh session reached the machine.
        let reached = environment["SSH_CONNECTION"]?.split(separator: " ").dropFirst(2).first.map(String.init)
        let machine = reached ?? (domain.isEmpty ? "SERVER" : domain)
        let forwarding = "\(address.port):\(address.host):\(address.port)"
        return "ssh -N -L \(address.host.hasPrefix("[") ? "'\(forwarding)'" : forwarding) \(machine)"
    }
}

/// Where this machine reaches the admin port.
private struct AdminAddress {
    let host: String
    let port: String
    let isLoopback: Bool
    /// That of `admin.host`, if there is one.
    let url: String

    init(_ key: NewAdminKey) {
        let address = key.adminAddress ?? ""
        port = String(address.split(separator: ":").last ?? "")
        let bound = String(address.dropLast(port.count + 1))
        host = ["0.0.0.0", "[::]", "127.0.0.1", "[::1]"].contains(bound) ? "localhost" : bound
        isLoopback = ["127.0.0.1", "[::1]"].contains(bound)
        url = key.adminHostURL ?? "\(key.adminHasTLS ? "https" : "http")://\(host):\(port)"
    }
}
