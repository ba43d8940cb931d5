// The commands that enrol, list and change a fleet of devices.

import PikoConfig
import PikoHelpers
import PikoText

/// `piko fleet` and the commands below it.
enum FleetCommands {
    static let fleet = CommandSpec(
        name: "fleet", summary: "Enrol, list and configure devices.",
        details: """
            Manages agents on many devices, across the whole cluster (docs/edge.md). On a server's machine, root needs no key. Elsewhere, \
            add --server.url, and set $PIKO_ADMIN_KEY. diagnose, apply and update need a key from piko server admin-key NAME --deploy.
            """,
        subcommands: [
            key, list, show, DeviceNaming.command, diagnose, apply, update, forget, DeviceRevocation.command,
            DeviceRevocation.stopEnrolment,
        ])

    static let device = ArgumentSpec(name: "DEVICE", help: "The device's name or alias, as piko fleet list shows it.")
    static let tenantFlag = FlagSpec(name: "tenant-id", placeholder: "TEXT", help: "The tenant that owns it.")

    /// Runs one of the commands that use the API.
    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        command.verb == DeviceNaming.command.name ? try DeviceNaming.run(command) : try DeviceRevocation.run(command)
    }

    /// Empty without the flag.
    static func tenant(of command: ManageCommand) throws(CommandFailure) -> String {
        try command.refuseEmpty(tenantFlag.name)
        return try command.value(tenantFlag.name) ?? ""
    }

    /// The route `part` of the command's device.
    static func apiPath(_ command: ManageCommand, _ part: String) throws(CommandFailure) -> String {
        let query = PercentText.query([("tenant", try tenant(of: command))])
        return command.path(in: "devices") + "/\(part)?\(query)"
    }

    private static func flags(_ settings: [Setting<FleetToolConfig>] = []) -> [FlagSpec] {
        (settings + FleetToolConfig.common).map { FlagSpec(SettingKey($0, default: $0.texts(FleetToolConfig()))) }
    }

    private static let key = CommandSpec(
        name: "key", summary: "Make an enrolment token for an image.",
        details: "Prints a token with which any number of devices can enrol. Each device can serve only endpoints under its own name.",
        command: .fleetKey, flags: EnrolmentConfig.keys.map(FlagSpec.init),
        examples: [ExampleSpec("piko fleet key --prefix pump > enrol.token", "At any node, for devices called pump-…:")])

    private static let list = CommandSpec(
        name: "list", summary: "List devices and other agents.",
        details: "Lists every agent that a node of the cluster has seen, whether it is online or not.",
        command: .fleetList, flags: flags(FleetToolConfig.selecting + FleetToolConfig.listing),
        examples: [
            ExampleSpec("piko fleet list --label site=berlin --status offline", "Find the missing devices of one site:"),
            ExampleSpec("piko fleet list --expires-within 168h --output csv", "Find agents whose token expires within a week:"),
        ])

    private static let show = CommandSpec(
        name: "show", summary: "Show one device.", details: "Prints what the cluster knows about a device, and its last order's result.",
        command: .fleetShow, arguments: [device], flags: flags(),
        examples: [ExampleSpec("piko fleet show pump-k7d2m9xq4hw8rt3ncb5f", "Show a device:")])

    private static let diagnose = CommandSpec(
        name: "diagnose", summary: "Have a device check its tunnels and services.",
        details: "Asks a device to check its listeners and their services. The device's control.allow must include diagnose.",
        command: .fleetDiagnose, arguments: [device], flags: flags(),
        examples: [ExampleSpec("piko fleet diagnose pump-k7d2m9xq4hw8rt3ncb5f", "Check a device:")])

    private static let apply = CommandSpec(
        name: "apply", summary: "Roll listeners out to devices.",
        details: """
            Sends listeners to devices in steps, and stops at the first step in which a device fails. A device serves them beside its own, \
            in place of those that it was sent before. It goes back by itself unless each listener connects and reaches its service. \
            Devices that already have the file are skipped.
            """,
        command: .fleetApply, arguments: [ArgumentSpec(name: "FILE", help: "A YAML file with the key listeners, or - for standard input.")],
        flags: flags(FleetToolConfig.selecting + FleetToolConfig.applying), needsOneOf: ["label", "device", "all"],
        examples: [ExampleSpec("piko fleet apply listeners.yaml --label site=berlin --steps 5%,100%", "Try it on a few devices first:")])

    static let update = CommandSpec(
        name: "update", summary: "Roll a signed agent out to devices.",
        details: """
            Has devices download and run a new agent, in steps, and stops at the first step in which a device fails. A device checks the \
            signature with its update-keys.pem. It keeps the program only if that is still connected after the trial, so let the command \
            run to its end. It exits with 1 if a device has missed the update; run it again to finish the job.
            """,
        command: .fleetApply,
        arguments: [ArgumentSpec(name: "FILE", help: "The signed text with the programs' URL and digests.", isOptional: true)],
        flags: flags(FleetToolConfig.selecting + FleetToolConfig.applying + FleetToolConfig.updating),
        needsOneOf: ["label", "device", "all"],
        examples: [
            ExampleSpec("piko fleet update update --all --steps 5%,100%", "Send the files update and update.sig, to a few devices first:"),
            ExampleSpec("piko fleet update --revert --device berlin-1", "Return one device to its installed program:"),
        ])

    private static let forget = CommandSpec(
        name: "forget", summary: "Remove an offline device from the list.",
        details: "Removes a device from every node's list. It is listed again if it returns; to lock it out, use piko fleet revoke.",
        command: .fleetForget, arguments: [device], flags: flags(),
        examples: [ExampleSpec("piko fleet forget pump-k7d2m9xq4hw8rt3ncb5f", "Forget a device that was scrapped:")])
}
