// /api/v1/revocations: tokens and subjects that are locked out.

import PikoAuthentication
import PikoConfig
import PikoDocuments
import PikoFeatureSeam
import PikoOwners
import PikoRecords
import PikoServerSettings

/// Where revocations are kept.
protocol RevocationStore {
    var revocations: SortedList<Revocation> { get }
    func isFinal(_ entry: Revocation) -> Bool
    func user(named name: String) -> User?
    func hasFleet(named name: String) -> Bool
    func isRevoked(subject: String, ofTenant tenant: String) -> Bool
    func revoke(_ entry: Revocation, _ done: @escaping (WriteOutcome) -> Void) throws(Refusal)
}

/// The agents that the cluster has seen.
protocol AgentDirectory {
    func findAgent(lockedOutBy entry: Revocation, _ done: @escaping (Bool) -> Void)
    func findTenants(withDevice name: String, _ done: @escaping ([String]) -> Void)
    func findUnsavedDevices(enrolledWith token: Revocation, _ done: @escaping ([String]) -> Void)
    /// Refuses the call unless it names a device.
    func find<Input, Answer>(_ call: Call<Input, Answer>, found: @escaping (_ key: String, DeviceDocument) -> Void)
}

extension RevocationRequest {
    var entry: Revocation { Revocation(id == nil ? .subject : .id, id ?? subject ?? "", tenant: tenant == Self.allTenants ? "" : tenant) }
}

struct RevocationOperations: OperationSource {
    let store: any RevocationStore
    let hasTenant: (String) -> Bool
    let agents: any AgentDirectory
    let tokens: TokenList

    private static let namedDevicesMax = 10

    var operations: [Operation] {
        [
            Operation(
                "listRevocations", .get("revocations"), parameters: ListQuery.parameters(),
                "List the revoked tokens and subjects.", run: list),
            Operation(
                "revokeToken", .post("revocations"), audit: "token.revoke",
                "Revoke a token or a subject permanently.", run: revoke),
            Operation(
                "revokeDevice", .post("devices/{name}/revocation"), audit: "device.revoke", parameters: [Parameter("tenant")],
                "Lock an enrolled device out permanently.", run: revokeDevice),
        ]
    }

    private func list(_ call: Call<NoInput, Page<RevocationDocument>>) throws {
        let query = try ListQuery(call.query)
        let page = query.page(
            store.revocations, where: { query.matches([$0.value, $0.tenant]) },
            document: { Self.document($0, isFinal: store.isFinal($0)) })
        call.reply(page)
    }

    private func revoke(_ call: Call<RevocationRequest, RevocationDocument>) throws {
        let request = call.input
        let entry = request.entry
        let tenant = entry.tenant
        // Other nodes may have its file, so only an evident typo is refused.
        let isUnknown = !tenant.isEmpty && !hasTenant(tenant)
        if isUnknown {
            if let problem = TenantRule.id(tenant) { throw Refusal(field: "tenant", problem) }
            if hasTenant(tenant.lowercased()) {
                throw Refusal(.unknown, field: "tenant", "no tenant is called \(tenant); did you mean \(tenant.lowercased())?")
            }
        }
        try checkNamesNoOwner(entry)
        let listed = tokens.tokens(matching: entry)
        try store.revoke(entry) { outcome in
            var line = AuditEntry(values: request.json)
            line.object = entry.value
            line.tenant = tenant
            call.audit(line)
            findHolder(of: entry) { isKnown in
                var answer = Self.document(entry, isFinal: true)
                answer.ended = Self.ended(among: listed)
                if isUnknown { answer.receipt.warn("this node has no tenant called \(tenant); check its spelling") }
                // It may still be an unlisted token of a client, or one that was never used.
                if !isKnown, listed.isEmpty {
                    answer.receipt.warn("no known user or agent has the \(entry.field) \(entry.value); check its spelling")
                }
                warnOfUnsavedDevices(entry, in: answer) { call.reply($0, isNew: true, audit: nil, after: outcome) }
            }
        }
    }

    /// An issuer chooses its subjects, so an API's customer may be called like a user or a fleet.
    private func checkNamesNoOwner(_ entry: Revocation) throws(Refusal) {
        guard entry.part == .subject, entry.tenant.isEmpty, !store.isFinal(entry) else { return }
        let name = entry.value
        let others = "for another holder of that sub, use --jti or --tenant-id, or take it out of the rule's subjects"
        if store.user(named: name) != nil {
            throw Refusal(.conflict, field: "sub", "\(name) is a user; to end the user, run piko users revoke \(name); \(others)")
        }
        if store.hasFleet(named: name) {
            throw Refusal(.conflict, field: "sub", "\(name) is a fleet; to end a device, run piko fleet revoke; \(others)")
        }
    }

    private static func ended(among listed: [ListedToken]) -> [ListedToken]? {
        var ended = Array(listed.filter { $0.state?.isUsable == true }.prefix(RevocationDocument.endedMax))
        for index in ended.indices { ended[index].state = .revoked }
        return ended.isEmpty ? nil : ended
    }

    /// A device's name is the subject of its tokens. It comes from the device's key, so no other device has it.
    private func revokeDevice(_ call: Call<NoInput, RevocationDocument>) {
        agents.find(call) { key, device in
            guard device.view.isEnrolled else {
                return call.refuse(Refusal(.conflict, "\(key) is not enrolled; revoke its token or its user"))
            }
            let entry = Revocation(.subject, device.view.name, tenant: device.view.tenant ?? "")
            guard entry.tenant.isEmpty else { return lockOut(entry, key, call) }
            // An entry without a tenant covers all of them, and the device may have been handed to one.
            agents.findTenants(withDevice: entry.value) { tenants in
                guard let other = tenants.first(where: { !store.isRevoked(subject: entry.value, ofTenant: $0) }) else {
                    return lockOut(entry, key, call)
                }
                call.refuse(Refusal(.conflict, "tenant \"\(other)\" would lose \(key) too; first revoke it with --tenant-id \(other)"))
            }
        }
    }

    private func lockOut(_ entry: Revocation, _ key: String, _ call: Call<NoInput, RevocationDocument>) {
        let answer = Self.document(entry, isFinal: true)
        do throws(Refusal) {
            try store.revoke(entry) { call.reply(answer, isNew: true, audit: AuditEntry(detail: key, subject: key), after: $0) }
        } catch {
            call.refuse(error)
        }
    }

    private func findHolder(of entry: Revocation, _ done: @escaping (Bool) -> Void) {
        if entry.tenant.isEmpty, let user = store.user(named: String(entry.value.prefix { $0 != "-" })) {
            let values = entry.part == .id ? user.invites.map(\.id) : [user.name]
            if values.contains(entry.value) { return done(true) }
        }
        agents.findAgent(lockedOutBy: Self.enrolmentToken(endedBy: entry) ?? entry, done)
    }

    /// Devices inherit an enrolment token's ID, but not its subject.
    private static func enrolmentToken(endedBy entry: Revocation) -> Revocation? {
        guard entry.part == .subject, entry.value.hasPrefix(FleetKeys.enrolmentSubjectPrefix) else { return nil }
        return Revocation(.id, String(entry.value.dropFirst(FleetKeys.enrolmentSubjectPrefix.count)), tenant: entry.tenant)
    }

    private func warnOfUnsavedDevices(_ entry: Revocation, in answer: RevocationDocument, _ done: @escaping (RevocationDocument) -> Void) {
        guard let token = Self.enrolmentToken(endedBy: entry) else { return done(answer) }
        agents.findUnsavedDevices(enrolledWith: token) { devices in
            if devices.isEmpty { return done(answer) }
            var names = devices.prefix(Self.namedDevicesMax).joined(separator: ", ")
            if devices.count > Self.namedDevicesMax { names += " and others" }
            var warned = answer
            warned.receipt.warn("the identity of \(names) is not saved: \(DeviceView.unsavedAdvice)")
            done(warned)
        }
    }

    private static func document(_ entry: Revocation, isFinal: Bool) -> RevocationDocument {
        var document = RevocationDocument()
        if entry.part == .id { document.id = entry.value } else { document.subject = entry.value }
        document.tenant = entry.tenant.isEmpty ? nil : entry.tenant
        document.isReadOnly = !isFinal
        return document
    }
}
