// Remembers what a removed tenant had, so that no later tenant of its name gets it (rule 6 of docs/access.md). A file has no ID, so
// its keys tell: a tenant that returns with the same keys is the same tenant. Does no I/O.

import PikoFeatureSeam
import PikoJSON
import PikoRecords
import PikoServerSettings

extension RecordKind {
    /// By the tenant's name.
    static let formerTenant = RecordKind("former-tenant")
    /// The ID of a tenant from a file that has followed another such tenant, by its name.
    static let tenantFileID = RecordKind("tenant-file-id")
    /// The IDs of the enrolment tokens that the devices of a tenant from a file have used. They outlast the list of devices.
    static let tenantEnrolments = RecordKind("tenant-enrolments")
}

extension RecordMap {
    static let fileIDPrefix = "file-"

    /// Empty for the first file of a name.
    func fileID(ofTenant name: String) -> String { String(decoding: value(RecordKey(.tenantFileID, name)) ?? [], as: UTF8.self) }

    func list(_ key: RecordKey) -> [String] { value(key).flatMap(JSONValue.init(document:))?["items"]?.allStrings ?? [] }

    /// What totals and lists of devices belong to.
    func id(of tenant: TenantConfig) -> String {
        if tenant.isAdopted { return tenant.adoptedFileID }
        return tenant.source == .file ? fileID(ofTenant: tenant.id) : tenant.ownerID
    }
}

extension RecordChange {
    static func list(_ key: RecordKey, _ items: [String]) -> RecordChange {
        items.isEmpty ? .delete(key) : .set(key, JSONValue(fields: ["items": JSONValue(strings: items)]).documentBytes)
    }
}

extension TenantRecords {
    /// Whether a file with these keys would hide another tenant.
    func hasOther(than keys: String, named name: String) -> Bool {
        config(named: name).map { TenantIdentities.keys(of: $0) != keys } ?? false
    }
}

/// The tenants of one configuration, and the operator's settings for them.
struct TenantIdentities {
    /// What the node knows about the enrolment tokens of a tenant's devices.
    struct Enrolments {
        let used: (_ tenant: String) -> Set<String>
        let isRevoked: (_ id: String, _ tenant: String) -> Bool
    }

    /// The value of a record.
    private struct Former {
        let keys: String
        let wasFile: Bool
        let references: [String]
        let enrolments: [String]

        var json: JSONValue {
            JSONValue(fields: [
                "keys": .string(keys), "file": .bool(wasFile), "gifts": JSONValue(strings: references),
                "enrolments": JSONValue(strings: enrolments),
            ])
        }

        static func named(_ name: String, in map: RecordMap) -> Former? {
            guard let json = map.value(RecordKey(.formerTenant, name)).flatMap(JSONValue.init(document:)) else { return nil }
            return Former(
                keys: json.text("keys"), wasFile: json["file"] == .bool(true), references: json["gifts"]?.allStrings ?? [],
                enrolments: json["enrolments"]?.allStrings ?? [])
        }
    }

    private var references: [String: [String]] = [:]
    /// The tenants that began as files, and those with references. Any other has an ID of its own, and leaves nothing.
    private var holders: [String: TenantConfig] = [:]

    /// Longer lists would not fit into a record.
    private static let referencesMax = 1_024
    private static let enrolmentsMax = 64

    init() {}

    init(_ config: ServerConfig, rotated: [(tenant: String, auth: AuthConfig)] = []) {
        if config.server.domain.isEmpty { return }
        for case (.tenant(let name), let texts) in OperatorEndpoints(config).referenceTexts { references[name] = texts }
        let tenants = config.upstream.tenants
        for index in tenants.indices where tenants[index].beganAsFile || references[tenants[index].id] != nil {
            holders[tenants[index].id] = tenants[index]
        }
        for (name, auth) in rotated { holders[name]?.auth = auth }
    }

    /// The records for the step from an earlier configuration to this one.
    func changes(since before: TenantIdentities, in map: RecordMap, _ enrolments: Enrolments) -> [RecordChange] {
        let names = Set(before.holders.keys).union(holders.keys).union(before.references.keys)
        return names.flatMap { name -> [RecordChange] in
            let key = RecordKey(.formerTenant, name)
            let former = Former.named(name, in: map)
            let holder = holders[name]
            // An earlier tenant's file says nothing about who has the name.
            if let holder, TenantKeyHistory.isOutdated(holder, in: map) { return [] }
            if let former, holder.map(Self.keys) == former.keys {
                // This node may be the last one to lose the tenant.
                return before.holders[name].map(Self.keys) == former.keys ? [] : [.delete(key)]
            }
            if let former, let holder, hasRotated(holder, from: former, before, map) { return [.delete(key)] }
            if let old = before.holders[name], isRemoved(old), !TenantKeyHistory.isOutdated(old, in: map) {
                let next = leaving(old, after: former, before, enrolments)
                if next.wasFile || !next.references.isEmpty { return [.set(key, next.json.documentBytes)] }
            }
            guard let former else { return [] }
            var changes = newID(of: holder, after: former, in: map)
            let lost = before.digests(of: name).subtracting(digests(of: name))
            let rest = Former(
                keys: former.keys, wasFile: former.wasFile, references: former.references.filter { !lost.contains($0) },
                enrolments: former.enrolments
            )
            let hasSuccessor = holder.map { $0.source == .file && obstacle(to: $0, rest, enrolments) == nil } ?? false
            if rest.references.isEmpty, hasSuccessor || !rest.wasFile {
                changes.append(.delete(key))
            } else if rest.references != former.references {
                changes.append(.set(key, rest.json.documentBytes))
            }
            return changes
        }
    }

    func hasFile(_ name: String) -> Bool { holders[name]?.source == .file }

    func beganAsFile(_ name: String) -> Bool { holders[name]?.beganAsFile == true }

    /// The tenants from files that are new, or have other settings or references.
    func changedFiles(since before: TenantIdentities) -> [String: FileTenantMemory.Entry] {
        holders.compactMapValues { tenant in
            let name = tenant.id
            let isSame = before.holders[name] == tenant && before.references[name] == references[name]
            if isSame || tenant.source == .record { return nil }
            return FileTenantMemory.Entry(keys: Self.keys(of: tenant), references: digests(of: name), outline: TenantOutline(tenant))
        }
    }

    /// The record for a file that went while it was not in effect here. A record of another node knows better.
    func removal(of name: String, _ file: FileTenantMemory.Entry, in map: RecordMap, _ enrolments: Enrolments) -> RecordChange? {
        guard Former.named(name, in: map) == nil, holders[name].map(Self.keys) != file.keys else { return nil }
        guard !TenantKeyHistory(of: name, in: map).hasEnded(file.keys) else { return nil }
        let former = Former(
            keys: file.keys, wasFile: true, references: remaining(file.references, of: name),
            enrolments: Self.unrevoked(enrolments.used(name), of: name, enrolments))
        return .set(RecordKey(.formerTenant, name), former.json.documentBytes)
    }

    /// Whether the operator's settings would give it a removed tenant's visitors or header values.
    func wouldInherit(_ tenant: TenantConfig, in map: RecordMap) -> Bool {
        Former.named(tenant.id, in: map).map { $0.keys != Self.keys(of: tenant) && !digests(of: tenant.id).isDisjoint(with: $0.references) }
            ?? false
    }

    /// The tenants that nobody may visit, with the reason. Nothing can refuse a file, as the API refuses such a tenant.
    func inheritors(in map: RecordMap, _ enrolments: Enrolments) -> [String: String] {
        if map.count(of: .formerTenant) == 0 { return [:] }
        return holders.compactMapValues { tenant in Former.named(tenant.id, in: map).flatMap { obstacle(to: tenant, $0, enrolments) } }
    }

    /// The same for files of a tenant that has been followed by another.
    func outdatedFiles(in map: RecordMap) -> [String: String] {
        if map.count(of: .endedTenantKeys) == 0 { return [:] }
        return holders.filter { TenantKeyHistory.isOutdated($0.value, in: map) }.mapValues { _ in
            "this node's file has the key of an earlier tenant of this name; remove it, or copy the current file from another node"
        }
    }

    /// Whether some node has lost the file with these keys.
    static func wasRemoved(_ name: String, keys: String?, in map: RecordMap) -> Bool { Former.named(name, in: map)?.keys == keys }

    /// Whether the tenant's name and keys are those of a removed file.
    static func hadFile(_ tenant: TenantConfig, in map: RecordMap) -> Bool {
        Former.named(tenant.id, in: map).map { $0.wasFile && $0.keys == keys(of: tenant) } ?? false
    }

    /// The records for a new stored tenant, which may follow one from a file.
    static func arrival(of tenant: TenantConfig, in map: RecordMap) -> [RecordChange] {
        guard let former = Former.named(tenant.id, in: map), former.wasFile, former.keys != keys(of: tenant) else { return [] }
        return TenantKeyHistory(of: tenant.id, in: map).tombstone(former.keys, for: keys(of: tenant))
    }

    /// The same for files that hide another tenant. That one may still be in effect at other nodes, so no record tells of it.
    func shadowingFiles(of stored: TenantRecords) -> [String: String] {
        if references.isEmpty { return [:] }
        return holders.compactMapValues { tenant in
            guard tenant.source == .file, references[tenant.id] != nil, stored.hasOther(than: Self.keys(of: tenant), named: tenant.id)
            else {
                return nil
            }
            return "its file hides a stored tenant, whose routes, ports or header values it would get; remove one of the two"
        }
    }

    private func obstacle(to tenant: TenantConfig, _ former: Former, _ enrolments: Enrolments) -> String? {
        if former.keys == Self.keys(of: tenant) { return nil }
        if !digests(of: tenant.id).isDisjoint(with: former.references) { return Self.referenceAdvice }
        // Piko does not revoke them itself: that is final, and the devices may be out of reach.
        guard tenant.beganAsFile, let id = former.enrolments.first(where: { !enrolments.isRevoked($0, tenant.id) }) else { return nil }
        return "the devices of a removed tenant of this name could serve it; revoke the jti \"\(id)\", or restore that tenant's key"
    }

    static let referenceAdvice =
        "proxy.routes, proxy.ports or endpoints still has an entry for a removed tenant of this name; remove that entry first"

    /// Whether the file still accepts the former key, or has changed in place here while only another node lacked it.
    private func hasRotated(_ holder: TenantConfig, from former: Former, _ before: TenantIdentities, _ map: RecordMap) -> Bool {
        let isJudgedNew = map.id(of: holder) == Self.fileID(of: holder, after: former)
        guard former.wasFile, holder.source == .file, !isJudgedNew else { return false }
        if before.hasFile(holder.id), before.holders[holder.id].map(Self.keys) == former.keys { return true }
        return Self.allKeys(of: holder).dropFirst().contains(former.keys)
    }

    private func isRemoved(_ old: TenantConfig) -> Bool {
        guard let next = holders[old.id] else { return true }
        // A file hides a stored tenant, which takes over again when the file goes.
        return old.source != next.source && Self.keys(of: old) != Self.keys(of: next)
    }

    /// A tenant that was closed must not pass for the owner of the earlier one's things when it returns.
    private func leaving(_ old: TenantConfig, after former: Former?, _ before: TenantIdentities, _ enrolments: Enrolments) -> Former {
        let wasClosed = former.flatMap { before.obstacle(to: old, $0, enrolments) } != nil
        let devices = (old.beganAsFile ? enrolments.used(old.id) : []).union(former?.enrolments ?? [])
        // `ReferenceLedger` knows which references were meant for the stored tenant that the file has hidden.
        let hasHiddenAnother = holders[old.id]?.source == .record
        return Former(
            keys: former.flatMap { wasClosed ? $0.keys : nil } ?? Self.keys(of: old),
            wasFile: old.beganAsFile || former?.wasFile == true,
            references: hasHiddenAnother ? [] : remaining(before.digests(of: old.id), of: old.id),
            enrolments: Self.unrevoked(devices, of: old.id, enrolments))
    }

    private func remaining(_ references: Set<String>, of name: String) -> [String] {
        Array(references.intersection(digests(of: name)).sorted().prefix(Self.referencesMax))
    }

    static func unrevoked(_ ids: Set<String>, of name: String, _ enrolments: Enrolments) -> [String] {
        Array(ids.filter { !enrolments.isRevoked($0, name) }.sorted().prefix(enrolmentsMax))
    }

    private func newID(of holder: TenantConfig?, after former: Former, in map: RecordMap) -> [RecordChange] {
        guard former.wasFile, let holder, holder.source == .file else { return [] }
        let id = Self.fileID(of: holder, after: former)
        if map.id(of: holder) == id { return [] }
        let tombstone = TenantKeyHistory(of: holder.id, in: map).tombstone(former.keys, for: Self.keys(of: holder))
        return [.set(RecordKey(.tenantFileID, holder.id), Array(id.utf8))] + tombstone
    }

    /// Every node derives the same one. The former keys alone would repeat an ID if their tenant had returned in between.
    private static func fileID(of holder: TenantConfig, after former: Former) -> String {
        RecordMap.fileIDPrefix + JSONValue(strings: [former.keys, keys(of: holder)]).revision
    }

    private func digests(of name: String) -> Set<String> { Set((references[name] ?? []).map { JSONValue.string($0).revision }) }

    /// Its `keys`, and those that it has while an extra secret is the main one.
    static func allKeys(of tenant: TenantConfig) -> [String] {
        ([tenant.auth.hmacSecretKey] + tenant.auth.extraSecrets).map { secret in
            var rotated = tenant
            rotated.auth.hmacSecretKey = secret
            return keys(of: rotated)
        }
    }

    static func keys(of tenant: TenantConfig) -> String { JSONValue(strings: tenant.auth.mainKeys).revision }
}
