// `piko server export`: prints the cluster's routes, ports, rules, tenants and users as a file for `piko server apply`.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoJSON
import PikoNodeState

enum ExportCommand {
    static let spec = ManageCommand.spec(
        "export", "Print routes, ports, rules, tenants and users as a file for apply.",
        """
        Secrets, files and header values read ***, which keeps the stored value when you apply the file. So it is no backup. Rules \
        from piko rules, other settings and tenants from files are left out.
        """,
        output: FlagSpec(name: ManageCommand.output.name, placeholder: "yaml|json", defaultText: "yaml", help: "The output format."),
        ExampleSpec("piko server export > piko.yaml", "Start to keep the cluster in git:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        let format: OutputFormat = try command.value(ManageCommand.output.name) ?? .yaml
        guard [.yaml, .json].contains(format) else { throw CommandFailure("piko: --output: an export is yaml or json") }
        let target = ApplyTarget(command.client)
        try target.requireOwnRelease()
        let lists = try target.lists(SettingCollection.allCases)
        let owners = try target.owners(withSettings: true).filter { !$0.value.isFromFile }.sorted { $0.key < $1.key }
        let proxy = JSONValue(fields: ["routes": lists.routes?.json, "ports": lists.ports?.json])
        let settings = JSONValue(fields: [
            "proxy": proxy.allMembers.isEmpty ? nil : proxy, "rules": lists.rules?.json, "endpoints": lists.endpoints?.json,
        ])
        let sections = OwnerKind.allCases.map { kind in
            JSONMember(kind.rawValue, .object(owners.filter { $0.key.kind == kind }.map { JSONMember($0.key.name, $0.value.exported) }))
        }
        for warning in lists.warnings { Output.complain("warning: \(VisibleText.escaping(warning))\n") }
        return Output.print(StatusCommand.text(of: settings.updating(sections), format)) ? 0 : 1
    }
}
