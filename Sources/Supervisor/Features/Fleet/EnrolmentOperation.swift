// Signs enrolment tokens for `piko fleet key`, so that the operator needs no copy of the fleet's key.

import PikoAuthentication
import PikoDocuments
import PikoFeatureSeam
import PikoServerSettings

/// Answers the command `fleet-key`.
struct EnrolmentOperation: OperationSource {
    let lifecycle: Lifecycle
    let owners: DeviceOwners
    let tokens: TokenList

    var operations: [Operation] {
        [Operation(command: "fleet-key", audit: "fleet.key", run: sign), Operation(command: "fleet-scope", run: tellScope)]
    }

    /// For a command that signs with a key file. That may hold a key which this server does not have yet.
    private func tellScope(_ call: Call<EnrolmentRequest, EnrolmentScope>) throws {
        var answer = EnrolmentScope()
        answer.scope = try scope(ofTenant: call.input.tenant)
        try checkThatDevicesCanEnrol(call.input)
        call.reply(answer)
    }

    private func sign(_ call: Call<EnrolmentRequest, TokenDocument>) throws {
        let request = call.input
        guard let keys = FleetKeys(secrets: lifecycle.setup.config.fleet.keys, tenant: try scope(ofTenant: request.tenant)) else {
            throw Refusal(.conflict, "this server has no fleet key; set fleet.key_file (docs/guides/fleet.md)")
        }
        try checkThatDevicesCanEnrol(request)
        var answer = TokenDocument()
        answer.token = keys.enrolmentToken(prefix: request.prefix, id: request.id, expiry: request.expiry)
        answer.role = .enrolment
        if let tenant = request.tenant { _ = tokens.add(TenantToken(request).listed(for: tenant, by: call.caller, at: call.now)) }
        var entry = AuditEntry(values: request.json)
        entry.object = request.prefix
        call.reply(answer, audit: entry)
    }

    /// The token goes into an image, so a refusal at the device would come too late.
    private func checkThatDevicesCanEnrol(_ request: EnrolmentRequest) throws(Refusal) {
        let subject = FleetKeys.enrolmentSubjectPrefix + request.id
        if owners.isRevoked(subject: subject, enrolment: request.id, tenant: request.tenant ?? "") {
            throw Refusal(.conflict, "the ID \(request.id) is revoked, so no device could enrol; choose another --jti")
        }
        if request.tenant == nil, owners.belongsToUser(prefix: request.prefix) {
            throw Refusal(.conflict, "an invited user owns the prefix \(request.prefix); choose another --prefix")
        }
        if request.tenant == nil, owners.wouldInherit(prefix: request.prefix) {
            let reason = "a route, header rule or reach for a user covers the prefix \(request.prefix)"
            throw Refusal(.conflict, "\(reason); remove it, or choose another --prefix")
        }
    }

    private func scope(ofTenant name: String?) throws(Refusal) -> String {
        guard let name else { return "" }
        guard let tenant = lifecycle.setup.config.upstream.tenants.first(where: { $0.id == name }) else {
            throw Refusal(.unknown, "no tenant is called \(name); see piko tenants list")
        }
        return tenant.fleetScope
    }
}
