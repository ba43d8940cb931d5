// Ties each listed agent to its tenant's ID, so that a later tenant of that name inherits no device.

import PikoAuthentication
import PikoControl
import PikoFeatureSeam
import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings

/// Reads the tenants in effect and their tombstones.
final class DeviceOwners {
    private let lifecycle: Lifecycle
    private let records: RecordStore
    private let table: OwnerTable
    /// By the tenant's name; nil for a file, whose ID can change.
    /// Thousands of agents may connect at once, so a report must not search all tenants.
    private var ids: [String: String?] = [:]

    static let fact = "tenant_id"

    init(lifecycle: Lifecycle, records: RecordStore, table: OwnerTable) {
        self.table = table
        self.lifecycle = lifecycle
        self.records = records
    }

    func configurationChanged() { ids = [:] }

    /// The facts with the tenant's ID. Nil if the tenant has gone while its worker's report was on the way.
    func marking(_ facts: JSONValue) -> JSONValue? {
        guard let name = facts["tenant"]?.string, !name.isEmpty else { return facts }
        if !ids.keys.contains(name) {
            let tenants = lifecycle.setup.config.upstream.tenants
            ids = Dictionary(tenants.map { ($0.id, fixedID(of: $0)) }) { $1 }
        }
        guard let known = ids[name] else { return nil }
        let id = known ?? records.map.fileID(ofTenant: name)
        let marked = facts.updating([JSONMember(Self.fact, .string(id))])
        return hasEnded(marked) == true ? nil : marked
    }

    private func fixedID(of tenant: TenantConfig) -> String? { tenant.source == .file ? nil : records.map.id(of: tenant) }

    /// Nil for stored facts without an ID.
    func hasEnded(_ facts: JSONValue?) -> Bool? {
        guard let facts, let id = facts[Self.fact]?.string else { return nil }
        guard id.isEmpty || id.hasPrefix(RecordMap.fileIDPrefix) else { return records[RecordKey(.tenant, id)]?.isEnded == true }
        let current = records.map.fileID(ofTenant: facts.text("tenant"))
        return !current.isEmpty && id != current
    }

    /// Whether an offline device, or its enrolment token, is revoked.
    func isRevoked(_ key: String, _ entry: InventoryPage.Entry) -> Bool {
        guard entry.tunnels.isEmpty, let enrolment = entry.enrolment else { return false }
        return isRevoked(subject: NameSearch.ownName(key), enrolment: enrolment, tenant: NameSearch.tenant(key))
    }

    /// Whether the subject or the enrolment token's ID is revoked, for the tenant or for everyone.
    func isRevoked(subject: String, enrolment: String, tenant: String) -> Bool {
        func isRevoked(for tenant: String) -> Bool {
            table.index.isRevoked(Revocation(.subject, subject, tenant: tenant))
                || table.index.isRevoked(Revocation(.id, enrolment, tenant: tenant))
        }
        return isRevoked(for: "") || !tenant.isEmpty && isRevoked(for: tenant)
    }

    /// Whether a user's name keeps devices with this prefix from enrolling.
    func belongsToUser(prefix: String) -> Bool {
        guard let word = OwnerName.firstWord(of: prefix) else { return false }
        return table.index.users(named: word).contains { table.index.access(of: $0, at: StateFolder.now).barsDevices(under: word) }
    }

    /// Whether devices with this prefix would start a fleet that gets a user's routes, header values or visitors.
    func wouldInherit(prefix: String) -> Bool {
        guard let word = OwnerName.firstWord(of: prefix), !table.index.fleets.contains(word) else { return false }
        return OwnerName.isCovered(word, by: table.closedToFleets)
    }

    /// The names of the ended tenants among these records.
    func endedNames(_ keys: [RecordKey]) -> Set<Substring> {
        Set(keys.filter { $0.kind == .tenant }.compactMap { records[$0]?.tombstone }.map { Substring(decoding: $0, as: UTF8.self) })
            .union(keys.filter { $0.kind == .tenantFileID }.map { $0.name[...] })
    }

    static func tenant(of key: String) -> Substring { key[..<(key.firstIndex(of: "/") ?? key.startIndex)] }
}
