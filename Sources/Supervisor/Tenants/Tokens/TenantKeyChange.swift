// `piko tenants new-keys`: replaces a stored tenant's secrets, and closes its connections at every node.
//
// Each node closes them only after its own workers have the new secrets. Otherwise a thief could reconnect in between.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoReactor
import PikoRecords
import PikoServerSettings

extension RecordKind {
    /// By the tenant's ID. It tells new secrets after a theft from a planned rotation, which spares clients' streams.
    static let tenantKeyChange = RecordKind("tenant-key-change")
}

final class TenantKeyChange: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let store: TenantStore
    private let disconnects: DisconnectService
    /// The IDs of the tenants whose old secrets the workers may still have.
    private var pending: Set<String> = []
    private lazy var timer: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in closeConnections() }

    private static let pause = Duration.milliseconds(50)
    /// Longer than a node keeps running while it is cut off.
    private static let recordSeconds: UInt64 = 30 * 86_400

    init(_ parts: NodeParts, lifecycle: Lifecycle, store: TenantStore, disconnects: DisconnectService) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.store = store
        self.disconnects = disconnects
    }

    func stop() { timer.cancel() }

    func replaceSecrets(of old: StoredTenant, _ call: Call<NoInput, DoneDocument>) throws(Refusal) {
        let new = old.replacingSecrets { NewToken.secret(of: Random.bytes(32)) }
        let remedy = "the tenant must replace it; then run piko tenants put and piko server disconnect --tenant-id \(old.name)"
        let kept = old.ownKeys.map { "Piko can't replace \($0). If its private key has leaked, \(remedy)" }
        guard new.fields != old.fields else {
            throw Refusal(.conflict, (["\(old.name) has no secrets"] + kept).joined(separator: ". "))
        }
        var answer = DoneDocument()
        for warning in kept { answer.receipt.warn(warning) }
        if lifecycle.setup.config.fleet.isEnabled {
            answer.receipt.warn("the tenant's devices and enrolment tokens stay valid, because fleet.key_file signs them (docs/theft.md)")
        }

        let records = parts.records
        var changes = new.changes(since: old, naming: { _ in false })
        changes.append(.set(RecordKey(.tenantKeyChange, old.id), [1], expires: StateFolder.now + Self.recordSeconds))
        // A full disk must not keep a thief in.
        records.write(changes, isBestEffort: records.refusal == nil) { [self] outcome in
            store.whenApplied { [self] in
                closeConnections()
                call.reply(answer, after: outcome)
            }
        }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        // A node that only fetches its records again has no old secrets, and closes nothing.
        for key in keys where key.kind == .tenantKeyChange && hasOldSecrets(key.name) {
            pending.insert(key.name)
            timer.schedule(after: Self.pause)
        }
    }

    private func running(_ id: String) -> TenantConfig? { lifecycle.setup.config.upstream.tenants.first { $0.ownerID == id } }

    private func hasOldSecrets(_ id: String) -> Bool {
        guard let running = running(id), let stored = try? store.stored[id]?.config() else { return false }
        return running.auth.secrets != stored.auth.secrets || running.proxyAuth.secrets != stored.proxyAuth.secrets
    }

    private static func order(for tenant: String) -> DisconnectOrder {
        var order = DisconnectOrder(number: Random.number())
        order.tenant = tenant
        return order
    }

    private func closeConnections() {
        for id in pending where !store.isUpdating && !hasOldSecrets(id) {
            guard let tenant = running(id) else {
                pending.remove(id)
                continue
            }
            if disconnects.carryOut(Self.order(for: tenant.id)) { pending.remove(id) }
        }
        if !pending.isEmpty { timer.schedule(after: Self.pause) }
    }
}
