// The control socket's command behind `piko server invite`.

import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoTelemetry

/// Translates one request for the `OwnerService`.
struct InviteRequest {
    let owners: OwnerService
    let log: Logger
    let folder: String

    func answer(_ request: JSONValue, _ reply: @escaping (JSONValue) -> Void) {
        // The command found this socket in a state folder, but another server may have the path by now.
        guard ProgramEnvironment.realPath(folder) == request.text("folder") else { return reply(.object([])) }
        do throws(OwnerError) {
            if request["revoke"] == .bool(true) { try revoke(request.text("name"), reply) } else { try invite(request, reply) }
        } catch {
            reply(JSONValue(fields: ["refusal": .string(error.message), "unknown": .bool(error.kind == .unknown)]))
        }
    }

    private func invite(_ request: JSONValue, _ reply: @escaping (JSONValue) -> Void) throws(OwnerError) {
        var order = InviteOrder(for: request.text("name"), lasting: .zero)
        (order.id, order.expiry) = (request.text("id"), request["expiry"]?.integer.map { UInt64(clamping: $0) })
        guard User.Invite.isValid(id: order.id, of: order.name) else { throw OwnerError(.invalid, "the invite's ID is not valid") }
        var change = UserChange()
        (change.hosts, change.ports, change.reach) = (
            request["hosts"]?.allStrings, request["ports"]?.allStrings, request["reach"]?.allStrings
        )
        (change.endpointsMax, change.adds) = (request["max_endpoints"]?.integer.map { Int(clamping: $0) }, true)
        let isSuspended = owners.user(named: order.name)?.isSuspended == true
        try owners.invite(order, change) { invite, outcome in
            // The old kind works without its record.
            let failure = invite.isOldKind ? nil : outcome.failure
            reply(
                Self.answer(outcome, failure).updating(fields: [
                    "old": .bool(invite.isOldKind), "token": .string(invite.token), "suspended": .bool(isSuspended),
                ]))
        }
        let grants = JSONValue.object(request.allMembers.filter { !["command", "name", "folder"].contains($0.name) })
        AuditLog(log).note(action: "user.invite", object: order.name, detail: grants.documentText)
    }

    private func revoke(_ name: String, _ reply: @escaping (JSONValue) -> Void) throws(OwnerError) {
        try owners.prepare()
        let ids = owners.user(named: name)?.invites.map(\.id) ?? []
        try owners.end(name) { reply(Self.answer($0, $0.failure).updating(fields: ["ids": JSONValue(strings: ids)])) }
        AuditLog(log).note(action: "user.revoke", object: name)
    }

    private static func answer(_ outcome: WriteOutcome, _ failure: String?) -> JSONValue {
        JSONValue(fields: [
            "confirmed": JSONValue(strings: outcome.confirmed), "too_old": JSONValue(strings: outcome.tooOld),
            "unreachable": JSONValue(strings: outcome.unreachable), "failure": failure.map { .string($0) },
        ])
    }
}
