// `piko server apply`: brings the cluster's settings, tenants and users to what some files say.

import PikoConfig
import PikoHelpers
import PikoNodeState
import PikoReactor
import PikoServerSettings

enum ApplyCommand {
    private static let dryRun = FlagSpec(
        name: "dry-run", placeholder: "BOOL", isTruth: true, help: "Only check the files, and show what would change.")
    private static let prune = FlagSpec(
        name: "prune", placeholder: "LIST", isList: true,
        help: "Which of routes, ports, rules, tenants and users the files own. Lists that they lack go, and such owners are suspended.")
    private static let yes = FlagSpec(
        name: OmissionPrompt.flag.name, placeholder: "BOOL", isTruth: true, help: "Go on although a guard goes or someone is suspended.")
    private static let ownFlags = [dryRun, prune, yes, ChangeOutput.flag]

    static let spec = CommandSpec(
        name: "apply", summary: "Change routes, rules, tenants, users and settings on all nodes.",
        details: """
            Each key replaces that shared setting, and null removes it. Files that the keys name are sent along. Each entry of tenants \
            and users is that owner's whole state, apart from its secrets, note and suspension. The routes, ports and rules of several \
            files add up.

            The command checks everything first. It asks before it suspends anyone, or drops a guard or the fleet's signing key that \
            the files leave out. Without a terminal, it then needs --yes. The exit status is 1 if a step fails or a node does not use \
            the settings. Run it again to finish.

            With --server.url, it needs a key from piko server admin-key NAME --deploy, and changes only routes, ports, rules, tenants \
            and users.
            """,
        command: .serverApply,
        arguments: [ArgumentSpec(name: "PATH...", help: "YAML files, folders of them, or - for standard input.")],
        flags: ownFlags + APIClient.remoteFlags + ServerCommands.controlFlags,
        commonFlags: ownFlags.map(\.name) + ["server.url", "server.control-socket", CommonFlags.expandEnvironment.name],
        examples: [
            ExampleSpec("piko server apply shared.yaml", "Run it on any node:"),
            ExampleSpec("piko server apply --dry-run gateway --prune routes,rules", "See what a folder would change:"),
            ExampleSpec("piko server apply - < shared.yaml", "Read standard input, as in a container:"),
        ])

    /// Returns the exit status.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        let pruned = invocation.flags.filter { $0.name == prune.name }.flatMap { flag in
            flag.value.split(separator: ",", omittingEmptySubsequences: false).map { String($0.filter { $0 != " " }) }
        }
        guard pruned.allSatisfy({ SettingCollection(rawValue: $0) != nil || OwnerKind(rawValue: $0) != nil }) else {
            Output.complain("piko: --prune: takes some of routes, ports, rules, tenants and users, with commas\n")
            return 2
        }
        let files = try ConfigurationFile.reporting { () throws(ConfigError) in
            let environment = ProgramEnvironment.variables
            let found = try ApplyPaths.read(invocation.arguments)
            return try ApplyFiles(found, expands: invocation.expandsEnvironment, environment: environment, mayBeEmpty: !pruned.isEmpty)
        }
        var run = ApplyRun(files: files, pruned: pruned, target: try ApplyTarget(invocation))
        run.isConfirmed = try isSet(yes.name, invocation)
        run.usesInput = invocation.arguments.contains("-")
        let outcome = try isSet(dryRun.name, invocation) ? run.forecast() : run.perform()
        return outcome.print(asJSON: ChangeOutput(invocation).isJSON, hosts: HostNames(run.target.client))
    }

    static func isSet(_ flag: String, _ invocation: Invocation) throws(CommandFailure) -> Bool {
        do throws(SettingError) {
            return try Bool(settingText: ClusterCommands.value(flag, invocation) ?? "false")
        } catch {
            throw CommandFailure("piko: --\(flag): \(error.message)")
        }
    }
}
