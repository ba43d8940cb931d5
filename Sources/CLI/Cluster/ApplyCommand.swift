// `piko server apply`: sends a file of shared settings to the server on this machine, and says what changes.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoText

enum ApplyCommand {
    static let spec = CommandSpec(
        name: "apply", summary: "Change routes, rules and other settings on all nodes.",
        details: """
            Each key in FILE replaces that shared setting, and null removes it. Files that the keys name are sent along. Nothing \
            changes unless every reachable node accepts the result. The exit status is 1 if a node does not use it. If a list in FILE \
            leaves out a guard or the fleet's signing key, the command asks first. Without a terminal, it needs --yes.
            """,
        command: .serverApply,
        arguments: [ArgumentSpec(name: "FILE", help: "Settings, written as in a server's configuration file, or - for standard input.")],
        flags: [
            FlagSpec(
                name: "dry-run", placeholder: "BOOL", isTruth: true, help: "Only check the file, and say who would gain or lose access."),
            OmissionPrompt.flag,
            ChangeOutput.flag,
        ] + ServerCommands.controlFlags,
        examples: [
            ExampleSpec("piko server apply shared.yaml", "Run it on any node:"),
            ExampleSpec("piko server apply --dry-run shared.yaml", "See what it would do:"),
            ExampleSpec("piko server apply - < shared.yaml", "Read standard input, as in a container:"),
        ])

    /// Returns the exit status.
    static func run(_ invocation: Invocation) throws(CommandFailure) -> Int32 {
        let file = try ConfigurationFile.reporting { () throws(ConfigError) in
            try FileArgument.read(invocation.arguments[0], bytesMax: ConfigFile.bytesMax)
        }
        let request = try ConfigurationFile.reporting { () throws(ConfigError) in try patch(in: file, invocation) }
        do throws(CommandFailure) {
            return try send(request, invocation)
        } catch {
            let variables = invocation.expandsEnvironment ? ProgramEnvironment.variables : nil
            // A server's refusal reads "piko: SOCKET: KEY: ...".
            let refusal = error.message.pieces(between: ": ").dropFirst(2).joined(separator: ": ")
            throw file.placing(refusal, environment: variables).map { CommandFailure("piko: \($0)") } ?? error
        }
    }

    private static func send(_ patch: ApplyRequest, _ invocation: Invocation) throws(CommandFailure) -> Int32 {
        var request = patch
        let local = request.local ?? []
        func print(_ lines: [String], _ answer: ApplyAnswer) -> Bool {
            defer { for warning in answer.warnings { Output.complain("warning: \(VisibleText.escaping(warning))\n") } }
            if ChangeOutput(invocation).isJSON { return Output.print(json(of: answer, local: local)) }
            return Output.print(lines.map { VisibleText.escaping($0) + "\n" }.joined())
        }
        if try isSet("dry-run", invocation) {
            let plan = ApplyAnswer(try ClusterCommands.ask("apply-plan", invocation, request.json))
            return print(effects(of: plan, local: local) + ["This was a dry run; nothing has changed."], plan) ? 0 : 1
        }
        if try !isSet(OmissionPrompt.flag.name, invocation) { request.confirmed = [] }
        var answer = ApplyAnswer(try ClusterCommands.ask("apply", invocation, request.json))
        if !request.confirms(answer) {
            let report = removals(answer) + (answer.report?.lines ?? [])
            try OmissionPrompt.confirm(answer.omitted ?? [], effects: report, file: invocation.arguments[0])
            request.confirmed = answer.omitted
            answer = ApplyAnswer(try ClusterCommands.ask("apply", invocation, request.json))
        }
        guard request.confirms(answer) else { throw CommandFailure("piko: someone else has just changed the settings; try again") }
        let nodes = answer.nodes.allMembers.map { (name: $0.name, complaint: $0.value.string ?? "") }
        let hosts = HostNames(try? APIClient(invocation))
        var lines = nodes.map { "\($0.name): \($0.complaint.isEmpty ? "applied" : $0.complaint)" + hosts.suffix($0.name) }
        lines += answer.unreachable.map { "\($0): unreachable; it gets the settings when it returns" + hosts.suffix($0) }
        let isPrinted = print(lines + effects(of: answer, local: local), answer)
        if let failure = answer.failure { throw CommandFailure("piko: \(failure)") }
        return isPrinted && nodes.allSatisfy(\.complaint.isEmpty) ? 0 : 1
    }

    static func isSet(_ flag: String, _ invocation: Invocation) throws(CommandFailure) -> Bool {
        do throws(SettingError) {
            return try Bool(settingText: ClusterCommands.value(flag, invocation) ?? "false")
        } catch {
            throw CommandFailure("piko: --\(flag): \(error.message)")
        }
    }

    private static func effects(of answer: ApplyAnswer, local: [String]) -> [String] {
        let lists = [
            ("Changes", answer.changed), ("These endpoints lose a guard", answer.unguarded),
            ("Not applied, because each machine has its own", local + answer.skipped),
        ]
        let lines = lists.filter { !$1.isEmpty }.map { "\($0): \($1.joined(separator: ", "))" } + removals(answer)
        guard let report = answer.report, !report.isEmpty else { return lines }
        return lines + report.lines
    }

    private static func removals(_ answer: ApplyAnswer) -> [String] { (answer.dropped ?? []).map { "Removes the \($0)." } }

    /// The server calls its list of keys "changed".
    private static func json(of answer: ApplyAnswer, local: [String]) -> String {
        let lists = JSONValue(fields: ["keys": JSONValue(strings: answer.changed), "skipped": JSONValue(strings: local + answer.skipped)])
        return ChangeOutput.json(changed: !answer.changed.isEmpty, answer.json.updating(lists.allMembers))
    }

    private static func patch(in file: ConfigFile, _ invocation: Invocation) throws(ConfigError) -> ApplyRequest {
        let environment = ProgramEnvironment.variables
        var bare = invocation
        bare.flags.removeAll { ["server.control-socket", "dry-run", "yes", ChangeOutput.flag.name].contains($0.name) }
        let expanded = invocation.expandsEnvironment ? try EnvironmentExpansion.expand(file.normalised, environment: environment) : file
        let nulls = SettingValues.nulls(in: expanded)
        let values = try SettingValues(bare, file: file, environment: environment).removing(nulls)
        let bundle = try SettingsBundle(values.filter(SharedKeys.contains), read: FileContents.read)
        let localNulls = nulls.filter { !SharedKeys.overlaps($0) }
        if bundle.values.texts.isEmpty, nulls == localNulls {
            throw ConfigError("\(file.name): has no setting that nodes share; docs/running-a-cluster.md lists them")
        }
        try SharedKeys.checkSize(bundle)
        var request = ApplyRequest()
        request.settings = bundle.json
        request.removed = nulls
        request.local = values.keys.filter { !SharedKeys.contains($0) } + localNulls
        return request
    }
}
