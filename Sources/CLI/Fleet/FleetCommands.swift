// The commands that enrol, list and change a fleet of devices.

import PikoConfig

/// `piko fleet` and the commands below it.
enum FleetCommands {
    static let fleet = CommandSpec(
        name: "fleet", summary: "Enrol, list and configure devices.",
        details: """
            Manages agents on many devices, across the whole cluster (docs/edge.md). On a server's machine, root needs no token. Elsewhere, \
            diagnose, apply and forget need one from piko token create --manage-fleet; revoke and stop-enrolment need an admin key.
            """,
        subcommands: [key, list, show, diagnose, apply, forget, DeviceRevocation.command, DeviceRevocation.stopEnrolment])

    static let device = ArgumentSpec(name: "DEVICE", help: "The device's name, as piko fleet list shows it.")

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

    private static let forget = CommandSpec(
        name: "forget", summary: "Remove an offline device from the list.",
        details: "Removes a device from every node's list. It is listed again if it returns; to lock it out, use piko fleet revoke.",
        command: .fleetForget, arguments: [device], flags: flags(),
        examples: [ExampleSpec("piko fleet forget pump-k7d2m9xq4hw8rt3ncb5f", "Forget a device that was scrapped:")])
}
