// `piko tenants`: customers with their own keys, names and limits.

import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoWire

enum TenantCommands {
    private static let tenant = [ArgumentSpec(name: "NAME", help: "The tenant.")]

    private static let put = ManageCommand.spec(
        "put", "Add or change a tenant.",
        """
        FILE replaces all of the tenant's settings, except its note and a suspension. Without FILE, only what the flags name changes. \
        Piko makes the keys if the tenant has none, and then keeps them. If FILE leaves out a guard, the command asks first. \
        Without a terminal, it needs --yes. On a server without a domain, a tenant's own file as FILE adopts that tenant.
        """,
        arguments: tenant + [
            ArgumentSpec(
                name: "FILE", help: "A tenant file (docs/guides/customers.md) that names no other files, or - for standard input.",
                isOptional: true)
        ],
        flags: [
            FlagSpec(name: "domain", placeholder: "DOMAIN", isList: true, help: "ENDPOINT.DOMAIN leads to the tenant's endpoint."),
            FlagSpec(name: "public", placeholder: "BOOL", isTruth: true, help: "Open its HTTP and TLS endpoints to anyone."),
            ManageCommand.note, ManageCommand.dryRun, OmissionPrompt.flag,
        ], ExampleSpec("piko tenants put acme --domain acme.piko.example.com", "Add a customer:"),
        ExampleSpec("piko tenants put acme acme.yaml", "Use a file with lines such as \"limits: {max_tunnels: 20}\":"))

    private static let token = ManageCommand.spec(
        "token", "Make a token for a tenant's agents or clients.", "Prints the token once. The server does not keep it.", arguments: tenant,
        flags: [
            FlagSpec(name: "client", placeholder: "BOOL", isTruth: true, help: "For clients that use its endpoints, and not for agents."),
            FlagSpec(name: "endpoint", placeholder: "ENDPOINT", isList: true, help: "Permit only these endpoints. A name may end with *."),
            FlagSpec(name: "sub", placeholder: "TEXT", help: "The token's holder, to revoke its tokens together."),
            FlagSpec(name: "fleet", placeholder: "PREFIX", help: "Make an enrolment token for devices that will be called PREFIX-*."),
            ManageCommand.expires("token", "8760h"),
        ], ExampleSpec("piko tenants token acme > agent.token", "For the customer's agent:"),
        ExampleSpec("piko tenants token acme --client > client.token", "For your own requests to it:"))

    static let tenants = CommandSpec(
        name: "tenants", summary: "Add customers, and manage their tokens and usage.",
        details: """
            A tenant has its own keys, endpoint names and limits. A change at one node applies to the whole cluster.
            """,
        examples: [ExampleSpec("piko tenants put acme", "Add a customer:"), ExampleSpec("piko tenants token acme", "Make its token:")],
        subcommands: [
            ManageCommand.spec(
                "list", "List the tenants.", "Shows each tenant's state and domains, and how many of its endpoints are online.",
                flags: ManageCommand.listFlags, ExampleSpec("piko tenants list --state offline", "Find customers without an agent:")),
            ManageCommand.spec(
                "show", "Show a tenant's settings.", "Secrets are masked. Also tells why a tenant is blocked.", arguments: tenant,
                ExampleSpec("piko tenants show acme", "Show a customer:")),
            put, token, TenantTokenCommands.tokens, TenantTokenCommands.newKeys,
            ManageCommand.spec(
                "revoke", "Revoke a tenant's token permanently.",
                """
                Closes the token's connections. piko tenants tokens lists the tokens. For an enrolment token in that list, --jti only \
                stops the enrolment, and enrolled devices stay.
                """,
                arguments: tenant,
                flags: [
                    FlagSpec(name: "jti", placeholder: "TEXT", help: "The token with this ID."),
                    FlagSpec(name: "sub", placeholder: "TEXT", help: "All tokens of this holder or device, also future ones."),
                ], needsFlag: true, ExampleSpec("piko tenants revoke acme --sub berlin", "Lock out one site:")),
            ManageCommand.spec(
                "usage", "Show a tenant's usage.", "Totals its requests, bytes and tunnel time over all nodes.", arguments: tenant,
                ExampleSpec("piko tenants usage acme", "Read a customer's totals:")),
            ManageCommand.spec(
                "suspend", "Lock a tenant out for now.", "Closes its connections. Its agents keep trying, and its clients get 403.",
                arguments: tenant, ExampleSpec("piko tenants suspend acme", "Suspend a customer:")),
            ManageCommand.spec(
                "resume", "Lift a tenant's suspension.", "Its agents reconnect by themselves.", arguments: tenant,
                ExampleSpec("piko tenants resume acme", "Let a customer back in:")),
            ManageCommand.spec(
                "remove", "Remove a tenant permanently.", "Deletes its keys, closes its connections, and frees its hosts and ports.",
                arguments: tenant, ExampleSpec("piko tenants remove acme", "Remove a customer:")),
            TenantImportCommand.spec,
        ])

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let (client, path, name) = (command.client, command.path(in: "tenants"), command.name)
        switch command.verb {
        case "list":
            return try command.printList(
                "tenants", columns: ["name", "state", "endpoints_online", "domains", "read_only", "note"],
                listing: Listing(["name", "state", ListingField("endpoints_online", "Online"), "domains", "note"]),
                ifEmpty: "No tenants. Add one with: piko tenants put NAME")
        case "put": return try put(command, path)
        case "import": return try TenantImportCommand.run(command)
        case "token": return try token(command, path)
        case "tokens": return try TenantTokenCommands.list(command, path)
        case "new-keys": return try TenantTokenCommands.replaceKeys(command, path)
        case "revoke": return try TenantTokenCommands.revoke(command, path)
        case "usage": return command.print(try client.call(.get, path + "/usage"))
        case "suspend", "resume": return try UserCommands.suspend(command, path)
        case "remove": return command.print(try client.call(.delete, path), saying: "Removed \(name).")
        default: return command.print(try client.call(.get, path))
        }
    }

    private static func put(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let file = try command.invocation.arguments.dropFirst().first.map(read)
        let isPublic: Bool? = try command.value("public")
        let old = try command.client.find(path)
        let note = command.text("note") ?? file.flatMap { $0["note"] ?? old?["note"] }
        let settings = (file ?? .null).updating(fields: [
            "domains": command.list("domain"), "public": isPublic.map { .bool($0) }, "note": note,
        ])
        let (exists, name) = (old != nil, command.name)
        if exists, file != nil { try confirmOmissions(in: settings, command, path) }
        return try command.change(exists && file == nil ? .patch : .put, path, settings) { _ in
            guard let old else { return "Added \(name). For its agent, run: piko tenants token \(name)" }
            return TenantSummary(old).isReadOnly ? "Adopted \(name)." : "Changed \(name)."
        }
    }

    private static func confirmOmissions(in settings: JSONValue, _ command: ManageCommand, _ path: String) throws(CommandFailure) {
        let isConfirmed: Bool = try command.value(OmissionPrompt.flag.name) ?? false
        let isDryRun: Bool = try command.value(ManageCommand.dryRun.name) ?? false
        if isConfirmed || isDryRun { return }
        let plan = TenantSummary(try command.client.call(.put, path + "/dry-run", settings))
        guard let omitted = plan.omitted else { return }
        try OmissionPrompt.confirm(omitted, effects: plan.receipt.report?.lines ?? [], file: command.invocation.arguments[1])
    }

    /// A name that the pattern matches, for an example: `api*` gives `api`, and `box-*` gives `box-web`.
    private static func permittedEndpoint(_ pattern: String) -> String {
        let stem = String(pattern.prefix { $0 != "*" })
        return stem != pattern && (stem.isEmpty || stem.hasSuffix("-")) ? stem + "web" : stem
    }

    private static func token(_ command: ManageCommand, _ path: String) throws(CommandFailure) -> Int32 {
        let name = command.name
        let isClient = try command.value("client") ?? false
        let prefix: String? = try command.value("fleet")
        var request = TokenRequest()
        request.role = isClient ? .client : prefix == nil ? .agent : .enrolment
        request.lifetime = try command.lifetime()
        request.endpoints = command.list("endpoint")?.allStrings
        request.subject = try command.value("sub")
        request.prefix = prefix
        let answer = try command.client.call(.post, path + "/tokens", request.json)
        let made = TokenDocument(answer)
        if made.isUnlisted == true { Output.complain("warning: the list of tokens is full, so note this token's jti and expiry\n") }
        let endpoint = permittedEndpoint(request.endpoints?.first ?? "*")
        let words =
            prefix == nil ? "\(endpoint) 3000 --connect.token-file FILE" : "'{device}' 3000 --enrol.token-file FILE --state-dir device"
        let url = made.connectURL ?? "URL"
        let use =
            isClient
            ? "Send it as \"x-piko-authorization: Bearer TOKEN\". Outside the tenant's domains, add \"x-piko-tenant-id: \(name)\"."
            : "The customer saves it as FILE, and runs:\n  piko-agent http \(words) --connect.url \(url) --connect.tenant-id \(name)"
                + (made.connectURL == nil ? "\nURL is the address of the server's upstream port, such as https://HOST:8001." : "")
        return command.print(
            secret: made.token, of: answer,
            "This token is valid \(ManageCommand.validity(made.expires)), and its jti is \(made.id).\n\(use)")
    }

    private static func read(_ path: String) throws(CommandFailure) -> JSONValue {
        let file: ConfigFile
        do throws(ConfigError) {
            file = try FileArgument.read(path, bytesMax: TenantFile.bytesMax)
        } catch {
            throw CommandFailure("piko: \(error.message)")
        }
        let root: YAMLNode
        do {
            let bytes = file.normalised.bytes
            root = try YAML.read(bytes.span)
        } catch {
            throw CommandFailure("piko: \(file.name):\(error)")
        }
        guard case .map = root.content else {
            throw CommandFailure("piko: \(file.name): has no keys; write {} for a tenant without settings")
        }
        let emptyLists = EmptyAllowLists.mistakes(in: root, fileName: file.name)
        if let mistake = (MissingDash.mistakes(in: root, fileName: file.name) + emptyLists).first {
            throw CommandFailure("piko: \(mistake.message)")
        }
        return json(root)
    }

    static func json(_ node: YAMLNode, at path: String = "") -> JSONValue {
        // The output of `piko tenants show` has the keys one level down.
        let path = path == "settings" ? "" : path
        return switch node.content {
        case .list(let items): .array(items.map { json($0, at: path) })
        case .map(let entries): .object(entries.compactMap { member($0.key, $0.value, in: path) })
        case .scalar where node.isNull: .null
        case .scalar(let text, let isQuoted): isQuoted ? .string(text) : TenantKeys.value(text, at: path)
        }
    }

    /// A comment or an empty loop of a template can leave a key without a value. Only a written `null` removes a guard on purpose.
    private static func member(_ key: String, _ node: YAMLNode, in path: String) -> JSONMember? {
        node.isNull && !node.isWrittenNull ? nil : JSONMember(key, json(node, at: TenantKeys.path(key, in: path)))
    }
}
