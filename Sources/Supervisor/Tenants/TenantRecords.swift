// The tenants that the cluster keeps as records. Does no I/O.
//
// A record's name is the tenant's random ID, so a tombstone is final and the tenant's name can be used again. A suspension and each
// changed field are records of their own, so a concurrent change of another field can't undo them.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings

extension RecordKind {
    static let tenant = StoredOwners.tenantKind
    static let tenantField = RecordKind("tenant-field")
    static let tenantSuspension = RecordKind("tenant-suspension")
}

/// One such tenant.
struct StoredTenant {
    let id: String
    let name: String
    /// In seconds since 1970.
    let created: UInt64
    var note = ""
    var settings = TenantDocument(.object([]))
    var isSuspended = false
    /// Nil unless records override some of its fields.
    var overrides: FieldRecords?
    /// Set if it has taken over from a file. The first file of a name has an empty ID.
    var adoptedFileID: String?
    /// See `TenantConfig.trustedKeySets`.
    var trustedKeySets: [String] = []

    var key: RecordKey { RecordKey(.tenant, id) }
    var suspensionKey: RecordKey { RecordKey(.tenantSuspension, id) }

    /// The record's value.
    var json: JSONValue {
        JSONValue(fields: [
            "name": .string(name), "created": .count(created), "note": .string(note), "settings": settings.json,
            "adopted": adoptedFileID.map { .string($0) },
            "trusted_key_sets": trustedKeySets.isEmpty ? nil : JSONValue(strings: trustedKeySets),
        ])
    }

    var fields: FieldRecords.Fields {
        get { settings.fields.merging(["note": .string(note)]) { $1 } }
        set {
            note = newValue["note"]?.string ?? ""
            settings = TenantDocument(fields: newValue.filter { $0.key != "note" })
        }
    }

    /// Stores all fields in the base.
    var copy: RecordChange {
        .set(key, FieldRecords.markedAsCopy(json.updating(fields: ["dormant": settings.dormant])).documentBytes)
    }

    /// The records that lead here from an earlier version. `isNamed`: whether the request has a top-level key.
    func changes(since old: StoredTenant, naming isNamed: (String) -> Bool) -> [RecordChange] {
        let document = old.overrides ?? FieldRecords(.tenantField, id: id, base: old.fields)
        let patch = document.patch(to: fields) { isNamed(String($0.prefix { $0 != "." })) }
        return document.changes(for: patch) + [copy]
    }

    /// The tombstone keeps only the name.
    var tombstone: [RecordChange] { [.end(key, note: Array(name.utf8)), .delete(suspensionKey)] + (overrides?.removal ?? []) }

    /// The lists of rules that several nodes gave it at once.
    var conflictingRules: [GuardList] {
        (overrides?.conflicts["endpoints"] ?? []).filter { $0 != .null }.map { list in
            var variant = self
            variant.fields["endpoints"] = list
            return GuardList((try? variant.config().endpoints) ?? [.closed], from: .concurrent, tenant: name)
        }
    }

    var revision: String { JSONValue.array([.string(id), json, .bool(isSuspended)]).revision }

    func config() throws(Refusal) -> TenantConfig {
        if let problem = TenantRule.id(name) { throw Refusal(field: "name", problem) }
        var tenant = try settings.config(name: name, trusting: trustedKeySets)
        tenant.ownerID = id
        tenant.isAdopted = adoptedFileID != nil
        tenant.adoptedFileID = adoptedFileID ?? ""
        tenant.created = Int(clamping: created)
        tenant.isSuspended = isSuspended
        try tenant.checkKeys(keeping: tenant.isAdopted ? tenant : nil)
        return tenant
    }
}

/// All of them, and why some are not in effect.
struct TenantRecords {
    private var entries: [String: (stored: StoredTenant, config: Result<TenantConfig, Refusal>)] = [:]
    private var order: [(created: UInt64, id: String)] = []
    /// By ID, since the last `adding`.
    private(set) var problems: [String: String] = [:]
    /// What tenants' files keep although they are not in effect.
    var reserved = TenantFileLedger()

    /// The IDs with a field that several nodes have written at once.
    private(set) var contested: Set<String> = []
    /// What the claims of removed tenants carry, by their names.
    private(set) var endedTags: [String: Set<UInt32>] = [:]
    private var byName: [String: Set<String>] = [:]
    private var fieldKeys: [String: Set<RecordKey>] = [:]
    /// The IDs whose base differs from their fields, or that have ended and left records.
    private var untidy: Set<String> = []
    /// The IDs that have changed since the last `adding` or `updating`.
    private var changed: Set<String> = []

    static let kinds: Set<RecordKind> = [.tenant, .tenantField, .tenantSuspension]

    init(_ map: RecordMap) { follow(Self.kinds.flatMap(map.records).map(\.key), in: map) }

    /// The oldest first. Of two tenants that contradict each other, every node keeps the first.
    var all: [StoredTenant] { order.compactMap { self[$0.id] } }

    subscript(id: String) -> StoredTenant? { entries[id]?.stored }

    /// Two nodes may have added the same name. The one in effect comes first.
    func named(_ name: String) -> [StoredTenant] {
        func rank(_ tenant: StoredTenant) -> (Int, UInt64, String) { (problems[tenant.id] == nil ? 0 : 1, tenant.created, tenant.id) }
        return (byName[name] ?? []).compactMap { self[$0] }.sorted { rank($0) < rank($1) }
    }

    /// The IDs of the others.
    func losers(named name: String) -> [String] { byName[name, default: []].count > 1 ? named(name).dropFirst().map(\.id) : [] }

    func hasEnded(_ name: String) -> Bool { endedTags[name] != nil }

    func hasHadRecord(_ name: String) -> Bool { hasRecord(name) || hasEnded(name) }

    private func hasRecord(_ name: String) -> Bool { byName[name]?.isEmpty == false }

    /// The names of the tenants that the previous release would block.
    var withUnusualKeys: [String] { entries.values.compactMap { try? $0.config.get() }.filter(\.hasUnusualKeys).map(\.id).sorted() }

    func config(named name: String) -> TenantConfig? { named(name).first.flatMap { try? entries[$0.id]?.config.get() } }

    var blocked: [TenantConfig] { problems.keys.compactMap { try? entries[$0]?.config.get() } }

    /// Takes changed records of `kinds`.
    mutating func follow(_ keys: [RecordKey], in map: RecordMap) {
        for key in keys where key.kind == .tenantField { fieldKeys[FieldRecords.id(of: key), default: []].insert(key) }
        for id in Set(keys.map(FieldRecords.id)) { read(id, from: map) }
        order.sort { $0 < $1 }
    }

    private mutating func read(_ id: String, from map: RecordMap) {
        if let old = entries.removeValue(forKey: id)?.stored {
            order.removeAll { $0.id == id }
            byName[old.name]?.remove(id)
            shareSuspension(of: old.name, map)
        }
        changed.insert(id)
        contested.remove(id)
        untidy.remove(id)
        let record = map[RecordKey(.tenant, id)]
        if let name = record?.tombstone {
            endedTags[String(decoding: name, as: UTF8.self), default: []].insert(TenantClaimTags.tag(of: id))
            if leftovers(of: id, map).isEmpty { fieldKeys[id] = nil } else { untidy.insert(id) }
        }
        guard let json = record?.value.flatMap(JSONValue.init(document:)) else { return }
        var tenant = StoredTenant(id: id, name: json.text("name"), created: UInt64(json.number("created")), note: json.text("note"))
        tenant.settings = TenantDocument(json["settings"] ?? .null, dormant: json["dormant"])
        tenant.adoptedFileID = json["adopted"]?.string
        tenant.trustedKeySets = json["trusted_key_sets"]?.allStrings ?? []
        if let keys = fieldKeys[id] {
            let base = tenant.fields
            let isCopy = json[FieldRecords.copyMark] != nil
            let document = FieldRecords(.tenantField, id: id, base: base, overrides: keys.compactMap { map[$0] }) { _ in isCopy }
            tenant.overrides = document
            tenant.fields = document.fields
            if tenant.fields != base { untidy.insert(id) }
            if !document.conflicts.isEmpty { contested.insert(id) }
        }
        order.append((tenant.created, id))
        entries[id] = (tenant, Result { () throws(Refusal) in try tenant.config() })
        byName[tenant.name, default: []].insert(id)
        shareSuspension(of: tenant.name, map)
    }

    /// A node that had not heard of a tenant may have added and suspended its own of that name. That suspends the name.
    private mutating func shareSuspension(of name: String, _ map: RecordMap) {
        let ids = byName[name] ?? []
        let isSuspended = ids.contains { map.value(RecordKey(.tenantSuspension, $0)) != nil || followsRemovedFile($0, map) }
        for id in ids { entries[id]?.stored.isSuspended = isSuspended }
        changed.formUnion(ids)
    }

    /// An adopted tenant that could get the routes or devices of a removed file stays suspended until the operator resumes it.
    private func followsRemovedFile(_ id: String, _ map: RecordMap) -> Bool {
        guard map.count(of: .formerTenant) > 0, let config = try? entries[id]?.config.get(), config.isAdopted else { return false }
        return RemovedFiles(of: config.id, in: map).leavesSomething(to: config.keysDigest)
    }

    /// Why a file with an error keeps one of the tenant's names. With a domain, a record takes over from its own file.
    private func objectionOfFiles(to tenant: TenantConfig, _ config: ServerConfig) -> String? {
        guard !config.server.domain.isEmpty, let own = reserved.file(ofTenant: tenant.id) else {
            return reserved.objection(to: tenant, config)
        }
        return reserved.without(own).objection(to: tenant, config)
    }

    private func leftovers(of id: String, _ map: RecordMap) -> [RecordChange] {
        ((fieldKeys[id] ?? []) + [RecordKey(.tenantSuspension, id)]).filter { map.value($0) != nil }.map(RecordChange.delete)
    }

    /// The records that bring one tenant's base up to date after concurrent writes, or drop what an ended one has left.
    mutating func nextRepair(_ map: RecordMap) -> [RecordChange]? {
        guard let id = untidy.popFirst() else { return nil }
        return self[id].map { $0.changes(since: $0, naming: { _ in false }) } ?? leftovers(of: id, map)
    }

    /// Returns why the tenant is blocked, or nil.
    private func add(_ id: String, to whole: inout TenantSet) -> String? {
        guard let (tenant, result) = entries[id] else { return nil }
        switch result {
        case .failure(let error): return error.message
        case .success(var config):
            if let objection = objectionOfFiles(to: config, whole.config) { return objection }
            let hasFile =
                config.isAdopted
                && whole.config.upstream.tenants.contains { $0.id == config.id && $0.auth.mainKeys == config.auth.mainKeys }
            if hasFile { return TenantAdoption.advice(tenant.name) }
            config.isSuspended = tenant.isSuspended
            return whole.add(config, "").map { Self.error($0.message, of: tenant.name).message }
        }
    }

    /// Like `adding`, for a set that has the result of the last call. It looks only at the changed tenants, unless one is blocked.
    mutating func updating(_ current: TenantSet) -> TenantSet {
        var whole = current
        for id in changed { whole.remove(ownerID: id) }
        guard problems.isEmpty, changed.allSatisfy({ add($0, to: &whole) == nil }) else { return TenantSet(adding(to: current.config)) }
        changed = []
        return whole
    }

    /// The configuration with these tenants. Without a domain, those from files win. With one, records win, and files are suspended.
    mutating func adding(to config: ServerConfig) -> ServerConfig {
        var base = config
        base.upstream.tenants.removeAll { $0.source == .record }
        if !base.server.domain.isEmpty {
            let unmoved = base.upstream.tenants.filter { !hasRecord($0.id) }
            base.upstream.tenants = unmoved
            for index in unmoved.indices { base.upstream.tenants[index].isSuspended = true }
        }
        problems = [:]
        changed = []
        if entries.isEmpty { return base }
        var whole = TenantSet(base)
        for (_, id) in order { problems[id] = add(id, to: &whole) }
        return whole.config
    }

    /// Throws unless the tenant would take effect as a whole, and displace nobody. Returns all tenants with it.
    func check(_ tenant: TenantConfig, in current: TenantSet) throws(Refusal) -> TenantSet {
        let config = current.config
        do throws(ConfigError) {
            try config.check(tenant, "")
        } catch {
            throw Self.error(error.message, of: tenant.id, kind: .invalid)
        }
        var probe = ServerConfig()
        probe.upstream.tenants = [tenant]
        if let problem = TokenKeyring(probe).problem { throw Self.error(problem, of: tenant.id, kind: .invalid) }
        let shared = [PublicHost(url: config.proxy.publicURL).domain, config.server.domain]
        if let domain = tenant.domains.first(where: { shared.contains($0.lowercased()) }) {
            throw Refusal(.conflict, field: "domains", "\(domain) is the server's own domain; use a name such as \(tenant.id).\(domain)")
        }
        if let objection = objectionOfFiles(to: tenant, config) { throw Self.error(objection, of: tenant.id) }
        var whole = current
        for id in byName[tenant.id] ?? [] { whole.remove(ownerID: id) }
        if tenant.isAdopted || !config.server.domain.isEmpty { whole.remove(named: tenant.id) }
        if let conflict = whole.add(tenant, "")?.message ?? whole.mistakes.dropFirst(current.mistakes.count).first?.message {
            throw Self.error(conflict, of: tenant.id)
        }
        return whole
    }

    /// Finds the field in a message that was written for a file: "FILE: TENANT.KEY: PROBLEM".
    private static func error(_ message: String, of name: String, kind: Refusal.Kind = .conflict) -> Refusal {
        let prefix = ["config: upstream.tenants.\(name).", ": \(name).", ": "].first(where: message.hasPrefix) ?? ""
        let text = message.dropFirst(prefix.count)
        var error = Refusal(kind, String(text))
        let word = text.prefix { $0 != " " }
        if word.hasSuffix(":") { error.field = String(word.dropLast()) }
        return error
    }
}
