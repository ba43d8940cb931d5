// /api/v1/tenants: lists all tenants, and changes those that are records.

import PikoAuthentication
import PikoControl
import PikoJSON
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText

/// The routes of tenants.
struct TenantRoutes: APIResource {
    let records: RecordStore
    let lifecycle: Lifecycle
    let registry: Registry
    let store: TenantStore
    let owners: OwnerService
    let usage: ClusterUsage

    var routes: [APIRoute] {
        [
            APIRoute(get: "tenants", list),
            APIRoute(get: "tenants/*", show),
            APIRoute("PUT", "tenants/*", action: "tenant.put", put),
            APIRoute("PATCH", "tenants/*", action: "tenant.change", patch),
            APIRoute("DELETE", "tenants/*", action: "tenant.remove", remove),
            APIRoute("POST", "tenants/*/tokens", action: "tenant.token") { request in
                let token = try TenantToken(try request.fields(TenantToken.fields), now: StateFolder.now)
                request.reply(try token.issue(for: try changeable(request).config(), at: lifecycle.setup.config))
            },
            APIRoute(get: "tenants/*/usage") { request in
                guard inFile(request.name) != nil || !stored(request.name).isEmpty else { throw Self.unknown(request) }
                usage.total(of: request.name, request.reply)
            },
        ]
    }

    // MARK: Reading

    private var fileTenants: [TenantConfig] { lifecycle.setup.config.upstream.tenants.filter(\.ownerID.isEmpty) }

    private func inFile(_ name: String) -> TenantConfig? { fileTenants.first { $0.id == name } }

    /// Two nodes may have added the same name. The one in effect comes first.
    private func stored(_ name: String) -> [StoredTenant] {
        let found = store.stored.all.filter { $0.name == name }
        return found.filter { store.stored.problems[$0.id] == nil } + found.filter { store.stored.problems[$0.id] != nil }
    }

    private static func unknown(_ request: APIRequest) -> APIError { APIError(404, "no tenant is called \(request.name)") }

    /// The number of each tenant's endpoints that have an agent somewhere.
    private var online: [String: Int] {
        let names = Set(registry.routes.localCounts.map(\.endpoint)).union(registry.routes.remote.endpoints)
        return names.reduce(into: [:]) { $0[NameSearch.tenant($1), default: 0] += 1 }
    }

    private func json(_ tenant: StoredTenant, online: [String: Int]) -> JSONValue {
        let (problem, isInFile) = (store.stored.problems[tenant.id], tenant.id.isEmpty)
        let count = problem == nil ? online[tenant.name] ?? 0 : 0
        return JSONValue(fields: [
            "name": .string(tenant.name), "id": .text(isInFile ? nil : tenant.id),
            "state": .string(problem != nil ? "blocked" : tenant.isSuspended ? "suspended" : count > 0 ? "online" : "offline"),
            "problem": .text(problem), "read_only": .bool(isInFile), "suspended": .bool(tenant.isSuspended),
            "domains": JSONValue(strings: tenant.settings.json["domains"]?.allStrings ?? []), "endpoints_online": .count(count),
            "note": .string(tenant.note), "created": .time(isInFile ? nil : tenant.created), "revision": .string(tenant.revision),
        ])
    }

    private func details(_ tenant: StoredTenant) -> JSONValue {
        json(tenant, online: online).updating(fields: ["settings": tenant.settings.masked.updating(fields: ["note": .string(tenant.note)])])
    }

    /// What the API shows of a tenant from a file.
    private static func summary(_ tenant: TenantConfig) -> StoredTenant {
        let settings = TenantDocument(JSONValue(fields: ["domains": JSONValue(strings: tenant.domains)]))
        return StoredTenant(id: "", name: tenant.id, created: 0, settings: settings, isSuspended: tenant.isSuspended)
    }

    private func list(_ request: APIRequest) throws {
        let query = try ListQuery(request.target.query, states: ["online", "offline", "suspended", "blocked"])
        let online = online
        let found = (fileTenants.map(Self.summary) + store.stored.all).filter {
            query.matches(
                [$0.name, $0.note] + ($0.settings.json["domains"]?.allStrings ?? []), state: json($0, online: online).text("state"))
        }
        request.reply(APIAnswer(query.page(found, key: { "\($0.name)!\($0.id)" }, json: { json($0, online: online) })))
    }

    private func show(_ request: APIRequest) throws {
        guard let tenant = inFile(request.name).map(Self.summary) ?? stored(request.name).first else { throw Self.unknown(request) }
        // Rules and URLs in the settings may hold credentials.
        request.reply(APIAnswer(request.call.standing >= .admin && !tenant.id.isEmpty ? details(tenant) : json(tenant, online: online)))
    }

    // MARK: Changing

    private func refuseFile(_ name: String) throws(APIError) {
        guard inFile(name) != nil || store.hasRejectedFile(of: name) else { return }
        throw APIError(409, field: "name", "a configuration file defines \(name), so it is read-only here; use that file and its keys")
    }

    /// Such a port ignores an agent's tenant once the last one is removed. It would then publish that customer's private services.
    private func refuseOpenPort() throws(APIError) {
        let config = lifecycle.setup.config
        if config.upstream.auth.isEnabled || config.upstream.hasFileTenants || config.fleet.isEnabled { return }
        throw APIError(
            409,
            "this server admits agents without a token, so it could not lock a tenant out; set upstream.auth.hmac_secret_key_file "
                + "on every node (piko token key makes a key), and reload")
    }

    private func changeable(_ request: APIRequest) throws(APIError) -> StoredTenant {
        try refuseFile(request.name)
        guard let tenant = stored(request.name).first else { throw Self.unknown(request) }
        try request.checkConditions(revision: tenant.revision)
        return tenant
    }

    private func put(_ request: APIRequest) throws {
        try refuseFile(request.name)
        // URLs can't name "..", and commands would take "-x" for a flag.
        if request.name.hasPrefix(".") || request.name.hasPrefix("-") { throw APIError(field: "name", "must not start with . or -") }
        let old = stored(request.name).first
        try request.checkConditions(revision: old?.revision)
        if old == nil { try refuseOpenPort() }
        let new = StoredTenant(id: Hex.encode(Random.bytes(8)), name: request.name, created: StateFolder.now)
        try write(old ?? new, settings: try request.json(), request, isNew: old == nil)
    }

    private func patch(_ request: APIRequest) throws {
        let (tenant, patch) = (try changeable(request), try request.json())
        let current = tenant.settings.masked.updating(fields: ["note": .string(tenant.note)])
        // A suspension must work even if the settings are no longer valid.
        let onlySuspends = patch.allMembers.map(\.name) == ["suspended"]
        try write(tenant, settings: onlySuspends ? nil : TenantDocument.patched(current, patch), request, isNew: false)
    }

    private func write(_ old: StoredTenant, settings: JSONValue?, _ request: APIRequest, isNew: Bool) throws {
        var (tenant, changes) = (old, [RecordChange]())
        if let settings {
            tenant.note = try APIFields(json: settings).text("note", bytesMax: 1_024) ?? ""
            let keys = JSONValue.object(settings.allMembers.filter { $0.name != "note" && $0.name != "suspended" })
            tenant.settings = try TenantDocument(keys, replacing: old.settings) { NewToken.secret(of: Random.bytes(32)) }
            let config = try tenant.config()
            try store.stored.check(config, in: lifecycle.setup.config)
            if let objection = owners.objection(to: config) { throw objection }
            changes.append(.set(tenant.key, tenant.json.documentBytes))
        }
        let names = Set((old.settings.json.allMembers + tenant.settings.json.allMembers).map(\.name))
        var changed =
            names.filter { old.settings.json[$0] != tenant.settings.json[$0] }.sorted() + (old.note == tenant.note ? [] : ["note"])
        if !isNew, !changed.isEmpty { try request.requireBody() }
        if let isSuspended = try APIFields(json: try request.json()).flag("suspended") {
            tenant.isSuspended = isSuspended
            changes.append(isSuspended ? .restrict(tenant.suspensionKey, [1]) : .delete(tenant.suspensionKey))
            changed.append(isSuspended ? "suspended" : "resumed")
        }
        // An earlier tenant of this name may have left some.
        if isNew, records.refusal == nil { owners.releaseClaims(ofTenant: tenant.name) }
        records.write(changes, isBestEffort: settings == nil && tenant.isSuspended) { [tenant, changed] outcome in
            store.whenApplied {
                request.reply(APIAnswer(details(tenant), status: isNew ? 201 : 200, detail: changed.joined(separator: " "), after: outcome))
            }
        }
    }

    /// Also removes records that a file or an older record hides. Otherwise they would take the name over.
    private func remove(_ request: APIRequest) throws {
        let found = stored(request.name)
        try request.checkConditions(revision: try (found.first ?? changeable(request)).revision)
        records.write(found.flatMap(\.ending)) { outcome in
            store.whenApplied {
                if inFile(request.name) == nil, stored(request.name).isEmpty { owners.releaseClaims(ofTenant: request.name) }
                request.reply(APIAnswer(detail: found.map(\.id).joined(separator: " "), after: outcome))
            }
        }
    }
}
