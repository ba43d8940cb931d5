// The tenants that the cluster keeps as records. Does no I/O.
//
// A record's name is the tenant's random ID, so an ending is final and the tenant's name can be used again. A suspension is a record
// of its own: a concurrent change of settings can't undo it.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings

extension RecordKind {
    static let tenant = StoredOwners.tenantKind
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

    var key: RecordKey { RecordKey(.tenant, id) }
    var suspensionKey: RecordKey { RecordKey(.tenantSuspension, id) }

    /// The record's value.
    var json: JSONValue {
        JSONValue(fields: ["name": .string(name), "created": .count(created), "note": .string(note), "settings": settings.json])
    }

    /// The ending keeps only the name.
    var ending: [RecordChange] { [.end(key, note: Array(name.utf8))] + (isSuspended ? [.delete(suspensionKey)] : []) }

    var revision: String { APIRequest.revision(of: .array([.string(id), json, .bool(isSuspended)])) }

    func config() throws(APIError) -> TenantConfig {
        if let problem = TenantRule.id(name) { throw APIError(field: "name", problem) }
        var tenant = try settings.config(name: name)
        (tenant.ownerID, tenant.isSuspended) = (id, isSuspended)
        return tenant
    }
}

/// All of them, and why some are not in effect.
struct TenantRecords {
    private var entries: [String: (stored: StoredTenant, config: Result<TenantConfig, APIError>)] = [:]
    private var order: [(created: UInt64, id: String)] = []
    /// By ID, since the last `adding`.
    private(set) var problems: [String: String] = [:]

    init(_ map: RecordMap) { for record in map.records(of: .tenant) { read(record.key.name, from: map) } }

    /// The oldest first. Of two tenants that contradict each other, every node keeps the first.
    var all: [StoredTenant] { order.compactMap { self[$0.id] } }

    subscript(id: String) -> StoredTenant? { entries[id]?.stored }

    /// Takes a tenant's current records.
    mutating func read(_ id: String, from map: RecordMap) {
        if entries.removeValue(forKey: id) != nil { order.removeAll { $0.id == id } }
        guard let json = map.value(RecordKey(.tenant, id)).flatMap(JSONValue.init(document:)) else { return }
        var tenant = StoredTenant(id: id, name: json.text("name"), created: UInt64(json.number("created")), note: json.text("note"))
        tenant.settings = TenantDocument(json["settings"] ?? .null)
        tenant.isSuspended = map.value(tenant.suspensionKey) != nil
        order.insert((tenant.created, id), at: order.lastIndex { $0 < (tenant.created, id) }.map { $0 + 1 } ?? 0)
        entries[id] = (tenant, Result { () throws(APIError) in try tenant.config() })
    }

    /// The configuration with these tenants. Those from files win.
    mutating func adding(to config: ServerConfig, except omitted: String? = nil) -> ServerConfig {
        var base = config
        base.upstream.tenants.removeAll { !$0.ownerID.isEmpty }
        problems = [:]
        if entries.isEmpty { return base }
        var whole = TenantSet(base)
        for tenant in all where tenant.name != omitted {
            switch entries[tenant.id]?.config {
            case .success(let config): problems[tenant.id] = whole.add(config, "").map { Self.error($0.message, of: tenant.name).message }
            case .failure(let error): problems[tenant.id] = error.message
            case nil: break
            }
        }
        return whole.config
    }

    /// Throws unless the tenant would take effect as a whole, and displace nobody.
    func check(_ tenant: TenantConfig, in config: ServerConfig) throws(APIError) {
        do throws(ConfigError) {
            try config.check(tenant, "")
        } catch {
            throw Self.error(error.message, of: tenant.id, status: 400)
        }
        var probe = ServerConfig()
        probe.upstream.tenants = [tenant]
        if let problem = TokenKeyring(probe).problem { throw Self.error(problem, of: tenant.id, status: 400) }
        let shared = [PublicHost(url: config.proxy.publicURL).domain, config.server.domain]
        if let domain = tenant.domains.first(where: { shared.contains($0.lowercased()) }) {
            throw APIError(409, field: "domains", "\(domain) is the server's own domain; use a name such as \(tenant.id).\(domain)")
        }
        var others = self
        var whole = TenantSet(others.adding(to: config, except: tenant.id))
        let ports = tenant.claims.scope.ports
        for other in whole.config.upstream.tenants where !ports.isEmpty {
            guard other.claims.scope.ports.contains(where: { taken in ports.contains { $0.overlaps(taken) } }) else { continue }
            throw APIError(409, field: "claims.ports", "tenant \"\(other.id)\" has some of them; give each tenant its own range")
        }
        if let conflict = whole.add(tenant, "")?.message ?? whole.mistakes.first?.message { throw Self.error(conflict, of: tenant.id) }
    }

    /// Finds the field in a message that was written for a file: "FILE: TENANT.KEY: PROBLEM".
    private static func error(_ message: String, of name: String, status: UInt16 = 409) -> APIError {
        let prefix = ["config: upstream.tenants.\(name).", ": \(name).", ": "].first(where: message.hasPrefix) ?? ""
        let text = message.dropFirst(prefix.count)
        var error = APIError(status, String(text))
        let word = text.prefix { $0 != " " }
        if word.hasSuffix(":") { error.field = String(word.dropLast()) }
        return error
    }
}
