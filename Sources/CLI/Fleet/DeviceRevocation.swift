// `piko fleet revoke` and `stop-enrolment`. They change the cluster's records, so they use the API.

import PikoAuthentication
import PikoConfig
import PikoDocuments
import PikoHelpers
import PikoText
import PikoWire

enum DeviceRevocation {
    private static let tenantFlag = FleetCommands.tenantFlag

    static let command = ManageCommand.spec(
        "revoke", "Lock a device out permanently.", "Closes the device's tunnels at all nodes. Its key can't enrol again.",
        arguments: [FleetCommands.device], flags: [tenantFlag],
        ExampleSpec("piko fleet revoke pump-k7d2m9xq4hw8rt3ncb5f", "Lock out a stolen device:"))

    static let stopEnrolment = ManageCommand.spec(
        "stop-enrolment", "Stop enrolment with a token permanently.",
        "No new device can enrol with the token. Enrolled devices stay. Without --tenant-id, it stops every enrolment token with this ID.",
        arguments: [ArgumentSpec(name: "JTI", help: "The token's ID, as piko token inspect shows it.")], flags: [tenantFlag],
        ExampleSpec("piko fleet stop-enrolment image-1", "Once all devices of an image are online:"))

    static func run(_ command: ManageCommand) throws(CommandFailure) -> Int32 {
        if command.verb == stopEnrolment.name { return try endToken(command, of: try FleetCommands.tenant(of: command)) }
        let path = try FleetCommands.apiPath(command, "revocation")
        return command.print(try command.client.call(.post, path), saying: "Revoked \(command.name).")
    }

    /// Devices inherit the token's ID but not its subject, so this revokes the subject.
    private static func endToken(_ command: ManageCommand, of tenant: String) throws(CommandFailure) -> Int32 {
        var entry = RevocationRequest()
        entry.subject = FleetKeys.enrolmentSubjectPrefix + command.name
        entry.tenant = tenant.isEmpty ? RevocationRequest.allTenants : tenant
        let answer = try command.client.call(.post, "revocations", entry.json)
        return command.print(answer, saying: "No new device can enrol with \(command.name).")
    }
}
