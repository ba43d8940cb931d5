// Stores each device's alias as a record under the device's key, and keeps the node's `AliasIndex` in step.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoOwners
import PikoRecords

/// A record has its tenant's ID, so a later tenant of that name inherits no alias.
final class AliasRecords {
    private let parts: NodeParts
    private let owners: DeviceOwners

    private static let kind = RecordKind("device-alias")
    private static let countMax = 20_000

    init(_ parts: NodeParts, owners: DeviceOwners) {
        self.parts = parts
        self.owners = owners
    }

    var index: AliasIndex { parts.aliases }

    /// Without the tenant's name.
    func alias(of device: String) -> String? { index.aliases[device].map(NameSearch.ownName) }

    /// The keys of the devices with this alias. Without a tenant's name, it is that of any tenant.
    func devices(called alias: String) -> [String] {
        let ending = Array("/\(alias)".utf8)
        return index.aliases.filter { $0.value == alias || $0.value.utf8.suffix(ending.count).elementsEqual(ending) }.map(\.key)
    }

    func readAll() { for record in parts.records.records(of: Self.kind) { read(record.key) } }

    func recordsChanged(_ keys: [RecordKey]) {
        for key in keys where key.kind == Self.kind { read(key) }
        if !owners.endedNames(keys).isEmpty { readAll() }
    }

    func set(_ alias: String, of device: String, done: @escaping (WriteOutcome) -> Void) throws(Refusal) {
        let tenant = NameSearch.tenant(device)
        if let competitor = index.competitor(of: Self.name(alias, in: tenant), for: device) {
            let taken = NameSearch.ownName(competitor.alias)
            let reason = taken == alias ? "" : ", and no alias may start with another one and a hyphen"
            throw Refusal(
                .conflict, field: "alias", "\(competitor.device) is called \(taken)\(reason); choose another, or rename that device")
        }
        guard index.aliases[device] != nil || index.aliases.count < Self.countMax else {
            throw Refusal(.conflict, "\(Self.countMax) devices have an alias; remove some with piko fleet name --remove")
        }
        guard let value = owners.marking(JSONValue(fields: ["alias": .string(alias), "tenant": .string(tenant)])) else {
            throw Refusal(.unknown, field: "tenant", "this node has no tenant called \(tenant)")
        }
        let change = RecordChange.set(RecordKey(Self.kind, device), value.documentBytes)
        parts.records.write([change] + leftovers.filter { $0.key != change.key }, done: done)
    }

    func remove(of device: String, done: @escaping (WriteOutcome) -> Void) {
        parts.records.write([.delete(RecordKey(Self.kind, device))], done: done)
    }

    /// Frees the aliases of forgotten devices.
    func release(_ devices: [String]) {
        let changes = devices.filter { index.aliases[$0] != nil }.map { RecordChange.delete(RecordKey(Self.kind, $0)) }
        if !changes.isEmpty { parts.records.write(changes, isBestEffort: true) }
    }

    /// Deletes the records of removed tenants.
    private var leftovers: [RecordChange] {
        guard parts.records.map.count(of: Self.kind) > index.aliases.count else { return [] }
        let ended = parts.records.records(of: Self.kind).filter { owners.hasEnded($0.value.flatMap(JSONValue.init(document:))) == true }
        return ended.map { .delete($0.key) }
    }

    private func read(_ key: RecordKey) {
        let stored = parts.records.value(key).flatMap(JSONValue.init(document:))
        let alias = owners.hasEnded(stored) == true ? nil : stored?["alias"]?.string
        parts.aliases.set(alias.map { Self.name($0, in: NameSearch.tenant(key.name)) }, of: key.name)
    }

    private static func name(_ alias: String, in tenant: String) -> String { tenant.isEmpty ? alias : "\(tenant)/\(alias)" }
}
