// Writes the records of `TenantSuccession`, and knows which tenants they close.

import PikoOwners
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Follows the configuration.
final class FormerTenants: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let tenants: TenantStore
    private let owners: OwnerService
    private let enrolments: TenantSuccession.Enrolments
    private var succession = TenantSuccession()
    private var closedSince: [String: UInt64] = [:]

    private static let problemsMax = 20

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, owners: OwnerService, tenants: TenantStore,
        usedEnrolments: @escaping (String) -> Set<String>
    ) {
        self.tenants = tenants
        self.parts = parts
        self.lifecycle = lifecycle
        self.owners = owners
        enrolments = TenantSuccession.Enrolments(used: usedEnrolments) { id, tenant in
            [tenant, ""].contains { table.book.isRevoked(Revocation(.id, id, tenant: $0)) }
        }
    }

    /// With the reason for each.
    var closed: [String: String] {
        succession.heirs(in: parts.records.map, enrolments).merging(succession.usurpers(of: tenants.stored)) { $1 }
    }

    func start() { configurationChanged() }

    func configurationChanged() {
        let before = exchange(&succession, with: TenantSuccession(lifecycle.setup.config))
        let changes = succession.changes(since: before, in: parts.records.map, enrolments)
        for change in changes where change.key.kind == .tenantFileID { owners.releaseClaims(ofTenant: change.key.name) }
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
    }

    var problems: [Problem] {
        let reasons = closed.sorted { $0.key < $1.key }.prefix(Self.problemsMax)
        closedSince = Dictionary(uniqueKeysWithValues: reasons.map { ($0.key, closedSince[$0.key] ?? StateFolder.now) })
        return reasons.map { Problem(.configuration, .warning, since: closedSince[$0] ?? 0, "the tenant \($0) gets no visitors: \($1)") }
    }
}
