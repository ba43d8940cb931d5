// Ties each listed agent to its tenant's ID, so that a later tenant of that name inherits no device.

import PikoJSON
import PikoRecords
import PikoServerSettings

/// Reads the tenants in effect and their endings.
struct DeviceOwners {
    let lifecycle: Lifecycle
    let records: RecordStore

    private static let fact = "tenant_id"

    /// The facts with the tenant's ID. Nil if the tenant has gone while its worker's report was on the way.
    func marking(_ facts: JSONValue) -> JSONValue? {
        guard let name = facts["tenant"]?.string, !name.isEmpty else { return facts }
        guard let tenant = lifecycle.setup.config.upstream.tenants.first(where: { $0.id == name }) else { return nil }
        let marked = facts.updating([JSONMember(Self.fact, .string(tenant.ownerID))])
        return hasEnded(marked) == true ? nil : marked
    }

    /// Nil for facts from version 0.4.0, which have no ID.
    func hasEnded(_ facts: JSONValue?) -> Bool? { facts?[Self.fact]?.string.map { records[RecordKey(.tenant, $0)]?.isEnded == true } }

    /// The names of the ended tenants among these records.
    func endedNames(_ keys: [RecordKey]) -> Set<Substring> {
        Set(keys.filter { $0.kind == .tenant }.compactMap { records[$0]?.ending }.map { Substring(decoding: $0, as: UTF8.self) })
    }

    static func tenant(of key: String) -> Substring { key[..<(key.firstIndex(of: "/") ?? key.startIndex)] }
}
