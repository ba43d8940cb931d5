// `piko tenants import`: moves tenants from files into the cluster's records.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoReactor
import PikoServerSettings
import PikoText

/// The move changes who gets in, so it needs a yes.
enum TenantImportCommand {
    private static let yes = FlagSpec(name: "yes", placeholder: "BOOL", isTruth: true, help: "Do not ask.")
    private static let dryRun = FlagSpec(name: "dry-run", placeholder: "BOOL", isTruth: true, help: "Only say what would change.")
    private static let namesMax = 20

    static let spec = CommandSpec(
        name: "import", summary: "Move tenants from files to the cluster.",
        details: """
            With a domain, a server takes no tenants from upstream.tenants or upstream.tenants_dir. This command stores them with \
            their keys, suspensions, totals, claims and devices. It reads the settings of the server on this machine, or those that \
            its own flags name. It lists the effects and asks first; without a terminal, it needs --yes. It skips a tenant that is \
            stored or was removed, and exits with 1 if that tenant's file differs.
            """,
        command: .manage,
        flags: [dryRun, yes, ManageCommand.output] + CommonFlags.all + ServerConfig.keys.map(FlagSpec.init),
        commonFlags: [dryRun.name, yes.name, "config.path", "upstream.tenants-dir", ManageCommand.output.name, "server.control-socket"],
        examples: [
            ExampleSpec("piko tenants import --dry-run", "See what would change:"), ExampleSpec("piko tenants import", "Move them:"),
        ]
    )

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let socketFlags = command.invocation.flags.filter { flag in ServerCommands.controlFlags.contains { $0.name == flag.name } }
        let socket = try ControlCommand.target(of: Invocation(command: .manage, flags: socketFlags))
        let target = try TenantImportTarget(command.client, socket: socket)
        let source = try read(command.invocation, at: target)
        let isDryRun: Bool = try command.value(dryRun.name) ?? false
        let isConfirmed: Bool = try command.value(yes.name) ?? false

        if source.places.isEmpty {
            Output.complain("warning: this node's settings name no tenants in files; run this at a node that has them\n")
        }
        var answers: [String: TenantImportAnswer] = [:]
        for tenant in source.tenants { answers[tenant.id] = try target.store(tenant, isDryRun: true) }
        let new = source.tenants.filter { answers[$0.id]?.outcome == .imported }
        for line in effects(of: new, answers, among: source.tenants, at: target) { Output.complain(VisibleText.escaping(line) + "\n") }
        if !isDryRun, !new.isEmpty {
            guard isConfirmed || OmissionPrompt.isAgreed() else {
                throw CommandFailure("piko: nothing has changed; confirm the import with --yes")
            }
            for tenant in new { answers[tenant.id] = try target.store(tenant, isDryRun: false) }
        }
        return report(answers, next: source.places, isDryRun: isDryRun, command)
    }

    /// The server's user can write the stored settings, so root must not open the files that they name.
    private static func read(_ invocation: Invocation, at target: TenantImportTarget) throws(CommandFailure) -> TenantSource {
        do {
            return try target.user.acting { try TenantSource(invocation, node: target.node) }
        } catch {
            if let failure = error as? CommandFailure { throw failure }
            throw CommandFailure("piko: nothing has changed: \((error as? ConfigError)?.message ?? "\(error)")")
        }
    }

    private static func list(_ names: [String]) -> String {
        let rest = names.count - namesMax
        return names.prefix(namesMax).joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
    }

    private static func effects(
        of new: [TenantConfig], _ answers: [String: TenantImportAnswer], among all: [TenantConfig], at target: TenantImportTarget
    ) -> [String] {
        if new.isEmpty { return [] }
        var lines = [
            "The import stores \(list(new.map(\.id))) for the whole cluster. That has these effects:",
            "- Your own agent tokens, those of upstream.auth, start to work.",
            "- Only these files count. A tenant opens if only another node's file suspends it.",
        ]
        func add(_ effect: String, where applies: (TenantConfig) -> Bool) {
            let names = new.filter(applies).map(\.id)
            if !names.isEmpty { lines.append("- \(effect): \(list(names)).") }
        }
        add("Public tenants get TLS passthrough, if the proxy port offers it") { $0.isPublic }
        add("Changing a key file no longer does anything, so rotate keys with piko tenants put") {
            hasKeyFile($0.auth) || hasKeyFile($0.proxyAuth)
        }
        add("Suspended tenants stay suspended") { $0.isSuspended }
        add("A tenant that could get the routes or devices of a removed one is suspended until you resume it") {
            !$0.isSuspended && answers[$0.id]?.isSuspended == true
        }
        add("The running version would no longer fetch a key set at a private address; if one is, import at a restarted node") {
            target.isPreviousRelease && ($0.auth.jwks.httpURL != nil || $0.proxyAuth.jwks.httpURL != nil)
        }
        return lines + SharedTenantKey.all(in: all).prefix(namesMax).map { "Warning: \($0.pair.message)." }
    }

    private static func hasKeyFile(_ auth: AuthConfig) -> Bool {
        ([auth.hmacSecretKeyFile, auth.rsaPublicKeyFile, auth.ecdsaPublicKeyFile] + auth.extraSecretFiles).contains { !$0.isEmpty }
    }

    private static func report(_ answers: [String: TenantImportAnswer], next: [String], isDryRun: Bool, _ command: ManageCommand) -> Int32 {
        func names(_ outcome: TenantImportAnswer.Outcome) -> [String] { answers.filter { $0.value.outcome == outcome }.keys.sorted() }
        let imported = names(.imported)
        let nodes = imported.compactMap { answers[$0]?.receipt.nodes }
        let result = JSONValue(fields: [
            "imported": JSONValue(strings: imported), "same": JSONValue(strings: names(.same)),
            "differs": JSONValue(strings: names(.differs)), "removed": JSONValue(strings: names(.removed)),
            "next": JSONValue(strings: next), "nodes": (nodes.first { $0.failure != nil } ?? nodes.last)?.json,
        ])
        var sentence = imported.isEmpty ? "There is no tenant to import." : "Imported \(list(imported))."
        if isDryRun { sentence = "This was a dry run; nothing has changed." }
        let steps = (["Then, at every node:"] + next.map { "  " + VisibleText.escaping($0) }).joined(separator: "\n")
        let status = command.print(result, saying: sentence, hint: next.isEmpty ? nil : steps)
        for name in names(.differs) {
            Output.complain("piko: skipped \(name): its file differs from the stored tenant; change that with piko tenants put\n")
        }
        for name in names(.removed) {
            Output.complain("piko: skipped \(name): that tenant was removed; delete its file, or add a new one with piko tenants put\n")
        }
        return names(.differs).isEmpty && names(.removed).isEmpty ? status : 1
    }
}
