// /api/v1/tenants: lists all tenants, and changes those that are records.

import PikoAuthentication
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText

struct TenantOperations: OperationSource {
    let records: RecordStore
    let lifecycle: Lifecycle
    let registry: Registry
    let store: TenantStore
    let unmoved: UnmovedTenants
    let owners: OwnerService
    let usage: ClusterUsage
    let reporter: AccessReporter
    let tokens: TokenList
    let keyChange: TenantKeyChange

    /// A checked change.
    private struct Plan {
        var tenant: StoredTenant
        var changes: [RecordChange] = []
        /// All tenants after the change.
        var result: TenantSet
        var omitted: [String] = []
        var unguarded: [String] = []
    }

    private static var withSettings: Parameter { Parameter("settings", Bool.self, "Add each tenant's settings, for an admin key.") }

    var operations: [Operation] {
        [
            Operation(
                "listTenants", .get("tenants"), parameters: ListQuery.parameters(TenantSummary.State.self) + [Self.withSettings],
                "List the tenants.", run: list),
            Operation("getTenant", .get("tenants/{name}"), "Show a tenant.", run: show),
            Operation(
                "removeTenant", .delete("tenants/{name}"), audit: "tenant.remove", parameters: [.ifMatch],
                "Remove a tenant permanently. This disconnects it, revokes its tokens, and frees its hosts and ports.", run: remove),
            Operation(
                "createToken", .post("tenants/{name}/tokens"), audit: "tenant.token", parameters: [.ifMatch],
                "Make a token for a tenant's agents, clients or devices.", run: createToken),
            Operation(
                "replaceTenantKeys", .post("tenants/{name}/new-keys"), audit: "tenant.new-keys", parameters: [.ifMatch],
                "Replace a tenant's secrets. This revokes its agents' and clients' tokens, and closes its connections.", run: replaceKeys),
            Operation("getUsage", .get("tenants/{name}/usage"), "Total a tenant's usage over all nodes.", run: showUsage),
        ]
            + Operation.withDryRun(
                "putTenant", Operation.Route.put, "tenants/{name}", audit: "tenant.put", parameters: [.ifMatch, .ifNoneMatch],
                "Add a tenant, or replace its settings. Without a domain, the keys of a tenant's file adopt that tenant.", run: put)
            + Operation.withDryRun(
                "defineTenant", Operation.Route.post, "tenants/{name}/define", audit: "tenant.put", parameters: [.ifMatch, .ifNoneMatch],
                "Like putTenant, but it never brings back a removed tenant or a former secret, and lifts no suspension.", run: define)
            + Operation.withDryRun(
                "changeTenant", Operation.Route.patch, "tenants/{name}", audit: "tenant.change", parameters: [.ifMatch],
                "Change, suspend or resume a tenant. The body is a JSON merge patch, so null removes a key.", run: patch)
    }

    // MARK: Reading

    /// With a domain, a removed tenant is gone although this node still has its file.
    private var fileTenants: [TenantConfig] {
        lifecycle.setup.config.upstream.tenants.filter { $0.source == .file && !(hasDomain && store.stored.hasEnded($0.id)) }
    }

    private func inFile(_ name: String) -> TenantConfig? { fileTenants.first { $0.id == name } }

    /// With a domain, only `piko tenants import` takes a tenant over from its file.
    private func adoptable(_ name: String) -> TenantConfig? { hasDomain ? nil : inFile(name) }

    private func stored(_ name: String) -> [StoredTenant] { store.stored.named(name) }

    func exists(_ name: String) -> Bool { inFile(name) != nil || !stored(name).isEmpty || store.hasRejectedFile(of: name) }

    private static func unknown(_ name: String) -> Refusal { Refusal(.unknown, "no tenant is called \(name)") }

    /// The number of each tenant's endpoints that have an agent somewhere.
    private var online: [String: Int] {
        let names = Set(registry.routes.localCounts.map(\.endpoint)).union(registry.routes.remote.endpoints)
        return names.reduce(into: [:]) { $0[NameSearch.tenant($1), default: 0] += 1 }
    }

    private func document(_ tenant: StoredTenant, online: [String: Int]) -> TenantSummary {
        let isInFile = tenant.id.isEmpty
        var document = TenantSummary()
        document.name = tenant.name
        document.id = isInFile ? nil : tenant.id
        document.problem = store.stored.problems[tenant.id]
        document.isReadOnly = isInFile
        document.isSuspended = tenant.isSuspended
        document.domains = tenant.settings.json["domains"]?.allStrings ?? []
        document.note = tenant.note
        document.created = isInFile ? nil : DateTime(unixSeconds: tenant.created)
        document.revision = tenant.revision
        if document.problem != nil {
            document.state = .blocked
        } else {
            document.endpointsOnline = online[tenant.name] ?? 0
            document.state = tenant.isSuspended ? .suspended : document.endpointsOnline > 0 ? .online : .offline
        }
        return document
    }

    private func details(_ tenant: StoredTenant) -> TenantSummary { details(tenant, online: online) }

    private func details(_ tenant: StoredTenant, online: [String: Int]) -> TenantSummary {
        var document = document(tenant, online: online)
        document.settings = TenantSettings(TenantKeys.normalised(Self.maskedSettings(of: tenant)))
        return document
    }

    private static func maskedSettings(of tenant: StoredTenant) -> JSONValue {
        TenantSecrets.masked(tenant.settings.json).updating(fields: ["note": .string(tenant.note)])
    }

    /// What the API shows of a tenant from a file.
    private static func summary(_ tenant: TenantConfig) -> StoredTenant {
        let settings = TenantDocument(JSONValue(fields: ["domains": JSONValue(strings: tenant.domains)]))
        return StoredTenant(id: "", name: tenant.id, created: 0, settings: settings, isSuspended: tenant.isSuspended)
    }

    private func list(_ call: Call<NoInput, Page<TenantSummary>>) throws {
        let query = try ListQuery(call.query, states: TenantSummary.State.words, others: ["settings"])
        let showsSettings = call.query["settings"] == "true" && call.caller.role >= .admin
        let online = online
        let found = (fileTenants.map(Self.summary) + store.stored.all).filter {
            query.matches(
                [$0.name, $0.note] + ($0.settings.json["domains"]?.allStrings ?? []), state: document($0, online: online).state.rawValue)
        }
        let page = query.page(found, key: { "\($0.name)!\($0.id)" }) { tenant in
            showsSettings && !tenant.id.isEmpty ? details(tenant, online: online) : document(tenant, online: online)
        }
        call.reply(page)
    }

    private func show(_ call: Call<NoInput, TenantSummary>) throws {
        guard let tenant = inFile(call.name).map(Self.summary) ?? stored(call.name).first else { throw Self.unknown(call.name) }
        // Rules and URLs in the settings may hold credentials.
        let showsSettings = call.caller.role >= .admin && !tenant.id.isEmpty
        var answer = showsSettings ? details(tenant) : document(tenant, online: online)
        let reach = owners.reach(intoTenant: tenant.id)
        if !reach.isEmpty { answer.reachedBy = reach }
        call.reply(answer)
    }

    private func showUsage(_ call: Call<NoInput, UsageDocument>) throws {
        guard exists(call.name) else { throw Self.unknown(call.name) }
        usage.total(of: call.name, call.send)
    }

    // MARK: Changing

    private var hasDomain: Bool { !lifecycle.setup.config.server.domain.isEmpty }

    private func refuseFile(_ name: String) throws(Refusal) {
        if hasDomain { return try refuseUnmoved(name) }
        guard inFile(name) != nil || store.hasRejectedFile(of: name) else { return }
        throw TenantAdoption.readOnly(name)
    }

    /// A new record would give the tenant another ID, which locks out its devices even if its keys stay.
    private func refuseUnmoved(_ name: String) throws(Refusal) {
        guard isUnmoved(name) else { return }
        let cure = "run piko tenants import to keep that tenant, or piko tenants remove \(name) to end it"
        throw Refusal(.conflict, field: "name", "\(name) comes from a file; \(cure)")
    }

    private func isUnmoved(_ name: String) -> Bool {
        guard hasDomain, !store.stored.hasHadRecord(name) else { return false }
        return unmoved.keys(ofTenant: name) != nil || store.hasRejectedFile(of: name)
    }

    /// Such a port ignores an agent's tenant once the last one is removed. It would then publish that customer's private services.
    private func refuseOpenPort(adding name: String) throws(Refusal) {
        let config = lifecycle.setup.config
        if config.upstream.auth.isEnabled || config.fleet.isEnabled { return }
        if !config.upstream.tenantsFolder.isEmpty || fileTenants.contains(where: { $0.id != name }) { return }
        throw Refusal(
            .conflict,
            "this server admits agents without a token, so it could not lock a tenant out; set upstream.auth.hmac_secret_key_file "
                + "on every node (piko token key makes a key), and reload")
    }

    private func wasRemoved(_ name: String) -> Bool {
        store.stored.hasEnded(name) || RemovedFiles(of: name, in: records.map).formerKeys != nil
    }

    /// The operator's routes and header values were meant for the tenant that had the name before.
    private func refuseInheritance(_ name: String) throws(Refusal) {
        guard wasRemoved(name), let reference = owners.named.references[.tenant(name)] else { return }
        throw Refusal(
            .conflict, field: "name", "a removed tenant had the name \(name), and \(reference); remove that first, or choose another name")
    }

    private func changeable<Input, Answer>(_ call: Call<Input, Answer>) throws(Refusal) -> StoredTenant {
        try refuseFile(call.name)
        guard let tenant = stored(call.name).first else { throw Self.unknown(call.name) }
        try call.checkConditions(revision: tenant.revision)
        return tenant
    }

    private func createToken(_ call: Call<TokenRequest, TokenDocument>) throws {
        let tenant = try changeable(call).config()
        if let subject = call.input.subject, owners.isRevoked(subject: subject, ofTenant: tenant.id) {
            throw Refusal(.conflict, field: "sub", "every token with the sub \(subject) is revoked; choose another one")
        }
        let request = TenantToken(call.input, now: call.now)
        var token = try request.issue(for: tenant, at: lifecycle.setup.config)
        if !tokens.add(request.listed(for: tenant.id, by: call.caller, at: call.now)) { token.isUnlisted = true }
        var entry = AuditEntry(values: call.input.json)
        entry.detail = "\(token.role) jti \(token.id) \(entry.detail)"
        call.reply(token, isNew: true, audit: entry)
    }

    private func replaceKeys(_ call: Call<NoInput, DoneDocument>) throws {
        try keyChange.replaceSecrets(of: try changeable(call), call)
    }

    private func put(_ call: Call<TenantSettings, TenantSummary>, _ mode: ChangeMode) throws {
        try refuseUnmoved(call.name)
        if !hasDomain, store.hasRejectedFile(of: call.name) { throw TenantAdoption.readOnly(call.name) }
        let old = stored(call.name).first
        // URLs can't name "..", and commands would take "-x" for a flag.
        if old == nil, call.name.hasPrefix(".") || call.name.hasPrefix("-") { throw Refusal(field: "name", "must not start with . or -") }
        let file = adoptable(call.name)
        // Only an adoption, which has the file's key, may write beside a file.
        let mayAdopt = old.map { $0.adoptedFileID != nil } ?? (call.input.json["auth"] != nil)
        if file != nil, !mayAdopt { throw TenantAdoption.readOnly(call.name) }
        try call.checkConditions(revision: old?.revision)
        if old == nil {
            try refuseOpenPort(adding: call.name)
            if file == nil { try refuseInheritance(call.name) }
        }
        let new = StoredTenant(id: Hex.encode(Random.bytes(8)), name: call.name, created: UInt64(call.now.seconds))
        let settings = try call.input.unwrapped(current: old.map(details))
        var suspends = try TenantRemarks(checking: settings).isSuspended
        if suspends == nil, file?.isSuspended == true { suspends = true }
        try write(old ?? new, settings: settings, suspends: suspends, call, mode, isNew: old == nil)
    }

    /// A pipeline repeats this call long after an operator has removed the tenant, or replaced a stolen secret.
    private func define(_ call: Call<TenantSettings, TenantSummary>, _ mode: ChangeMode) throws {
        let name = call.name
        let settings = call.input.json
        try refuseFile(name)
        if settings["settings"] != nil { throw Refusal(field: "settings", "is unknown; write its keys one level up") }
        if settings["suspended"] == .bool(false) { throw Refusal(field: "suspended", "can't be lifted here; use PATCH") }
        if let old = stored(name).first {
            if let key = old.settings.keyOfOtherSecret(in: settings) {
                let advice = "delete it from your file, or change the stored one with piko tenants put \(name)"
                throw Refusal(field: key, "differs from the stored secret, which may have been replaced after a theft; \(advice)")
            }
        } else if wasRemoved(name) {
            throw Refusal(.conflict, field: "name", "\(name) was removed; delete it from your file, or run piko tenants put \(name)")
        }
        try put(call, mode)
    }

    private func patch(_ call: Call<TenantChange, TenantSummary>, _ mode: ChangeMode) throws {
        let tenant = try changeable(call)
        let patch = call.input.json
        let suspends = try TenantRemarks(checking: JSONValue(fields: ["suspended": patch["suspended"]])).isSuspended
        // A suspension must work even if the settings are no longer valid.
        let onlySuspends = patch.allMembers.map(\.name) == ["suspended"]
        let settings = onlySuspends ? nil : TenantDocument.applying(patch, to: Self.maskedSettings(of: tenant))
        try write(tenant, settings: settings, suspends: suspends, call, mode, isNew: false)
    }

    /// `masked`: the new settings, in which secrets may stand as masks. `patch`: the request of a PATCH.
    private func makePlan(_ old: StoredTenant, settings masked: JSONValue, patch: JSONValue?, isNew: Bool, by caller: Caller) throws -> Plan
    {
        var tenant = old
        let settings = try TenantSecrets.restoringHeaders(masked, from: old.settings.json)
        tenant.note = try TenantRemarks(checking: settings).note ?? ""
        let keys = JSONValue.object(settings.allMembers.filter { $0.name != "note" && $0.name != "suspended" })
        tenant.settings = try TenantDocument(keys, replacing: old.settings, request: patch ?? masked) {
            NewToken.secret(of: Random.bytes(32))
        }
        let file = adoptable(tenant.name)
        tenant.trustedKeySets = try trustedKeySets(of: tenant, by: caller)
        try tenant.settings.config(name: tenant.name, trusting: tenant.trustedKeySets).checkKeys(keeping: try? old.config())
        if isNew, file != nil { tenant.adoptedFileID = records.map.fileID(ofTenant: tenant.name) }
        let config = try tenant.config()
        if let file { try TenantAdoption.check(config, against: file) }
        var plan = Plan(tenant: tenant, result: try store.stored.check(config, in: store.intended))
        let former = isNew ? file : try? old.config()
        try owners.check(config, replacing: former, among: plan.result.owners)
        try Self.refuseOpenings(tenant, config, after: old, formerRules: former?.endpoints ?? [])
        try refuseMistakes(in: config, replacing: former, among: plan.result.config)
        if let former, patch == nil { plan.omitted = OmittedGuards.phrases(from: former, to: config) { Self.isNull($0, in: masked) } }
        if let former { plan.unguarded = LostGuards.ofTenants(from: [former], to: [config]) }
        if isNew {
            plan.changes = [tenant.copy] + RemovedFiles(of: tenant.name, in: records.map).forgetting
        } else {
            // A PUT repeats what a GET has shown, which leaves out the guards of a concurrent write.
            plan.changes = tenant.changes(since: old) { patch?[$0] != nil || $0 == RuleKey.endpoints && patch?[RuleKey.rules] != nil }
        }
        return plan
    }

    /// Any caller keeps the trusted key sets that stay in use. With a domain, the control socket may add a private one.
    private func trustedKeySets(of tenant: StoredTenant, by caller: Caller) throws(Refusal) -> [String] {
        let config = try tenant.settings.config(name: tenant.name)
        let kept = tenant.trustedKeySets.filter(config.keySetURLs.contains)
        let added = config.privateKeySetURLs.filter { !kept.contains($0) }
        guard hasDomain, caller.role == .controlSocket, !added.isEmpty else { return kept }
        try records.roster.requireOwnRelease(for: "jwks.endpoint")
        return kept + added
    }

    /// Whether the settings have `null` for the key, or for its section.
    private static func isNull(_ key: String, in settings: JSONValue) -> Bool {
        var value: JSONValue? = settings
        for name in key.split(separator: ".") where value != JSONValue.null { value = value?[String(name)] }
        return value == JSONValue.null
    }

    private func refuseMistakes(in tenant: TenantConfig, replacing former: TenantConfig?, among config: ServerConfig) throws(Refusal) {
        if let found = owners.patternCheck(config).mistake(in: tenant.endpoints, after: former?.endpoints ?? [], of: tenant) {
            throw Refusal(field: "\(tenant.endpoints.key).\(found.index)", found.text)
        }
        if tenant.routes != former?.routes, let key = PreviousRelease.cannotRead(tenant.routes) {
            try records.roster.requireOwnRelease(for: key)
        }
        if tenant.endpoints != former?.endpoints, let key = PreviousRelease.cannotRead(tenant.endpoints) {
            try records.roster.requireOwnRelease(for: key)
            for (index, rule) in tenant.endpoints.enumerated() {
                guard let problem = RuleMistakes.problem(ofIssuerIn: rule, among: config.rules.issuers.map(\.id)) else { continue }
                throw Refusal(field: "\(RuleKey.rules).\(index).jwt.issuer", problem)
            }
        }
        if let shared = SharedTenantKey.brought(by: tenant, replacing: former, among: config.upstream.tenants) {
            throw Refusal(.conflict, field: shared.section, shared.message)
        }
    }

    /// Refuses a change that looks like a guard, but is none on some version. What is already stored may stay.
    private static func refuseOpenings(_ tenant: StoredTenant, _ config: TenantConfig, after old: StoredTenant, formerRules: [EndpointRule])
        throws(Refusal)
    {
        for section in ["access", "proxy_access"] {
            let list = tenant.settings.json[section]?["allow"]
            guard list == .array([]), list != old.settings.json[section]?["allow"] else { continue }
            throw Refusal(field: "\(section).allow", EmptyAllowLists.advice)
        }
        if let overlap = FirstMatchList(config.endpoints).overlap(after: formerRules) { throw Refusal(field: overlap.key, overlap.text) }
    }

    private func write<Input>(
        _ old: StoredTenant, settings: JSONValue?, suspends: Bool?, _ call: Call<Input, TenantSummary>, _ mode: ChangeMode, isNew: Bool
    ) throws {
        let patch: JSONValue? = Input.self == TenantChange.self ? call.input.json : nil
        let checked = try settings.map { try makePlan(old, settings: $0, patch: patch, isNew: isNew, by: call.caller) }
        var plan = checked ?? Plan(tenant: old, result: store.intended)
        let names = Set((old.settings.json.allMembers + plan.tenant.settings.json.allMembers).map(\.name))
        var changed = names.filter { old.settings.json[$0] != plan.tenant.settings.json[$0] }.sorted()
        if old.note != plan.tenant.note { changed.append("note") }
        if !isNew, !changed.isEmpty { try call.requireBody() }
        if let isSuspended = suspends {
            plan.tenant.isSuspended = isSuspended
            plan.result.setSuspended(isSuspended, of: old.name)
            plan.changes += isSuspended ? [.restrict(old.suspensionKey, [1])] : stored(old.name).map { .delete($0.suspensionKey) }
            if !isSuspended { plan.changes += forgettingRemovedFile(before: old) }
            changed.append(isSuspended ? "suspended" : "resumed")
        }
        let tenant = plan.tenant
        let result = plan.result
        let isChanged = isNew || tenant.fields != old.fields || tenant.isSuspended != old.isSuspended
        let answer = { self.answer(tenant, isChanged: isChanged) }
        let before = reporter.baseline { NameSearch.tenant($0) == tenant.name }
        if mode == .dryRun {
            if let refusal = records.refusal { throw Refusal(.conflict, refusal.description) }
            let omitted = plan.omitted
            let unguarded = plan.unguarded
            return reporter.compare(before, with: before.map.with(result)) { report in
                var forecast = answer()
                if !omitted.isEmpty { forecast.omitted = omitted }
                if !unguarded.isEmpty { forecast.unguarded = unguarded }
                call.reply(forecast.reporting(report, of: mode))
            }
        }
        let entry = AuditEntry(
            detail: changed.joined(separator: " "), fields: changed, suspends: suspends, isChange: isChanged || !changed.isEmpty)
        // A full disk must not refuse a suspension.
        let isUrgent = suspends == true && !isNew && (settings == nil || records.refusal == nil)
        records.write(plan.changes, isBestEffort: isUrgent) { outcome in
            store.whenApplied {
                reporter.compare(before, with: reporter.current.with(result)) { report in
                    call.reply(answer().reporting(report, of: mode), isNew: isNew, audit: entry, after: outcome)
                }
            }
        }
        // An earlier tenant of this name may have left claims. After a refused write, there is no record and they stay.
        if isNew, tenant.adoptedFileID == nil, records.value(tenant.key) != nil { owners.releaseClaims(ofTenant: tenant.name) }
    }

    /// What a removed file has left keeps its successor suspended, until the operator resumes that one.
    private func forgettingRemovedFile(before tenant: StoredTenant) -> [RecordChange] {
        let removed = RemovedFiles(of: tenant.name, in: records.map)
        guard let config = try? tenant.config(), config.isAdopted, removed.leavesSomething(to: config.keysDigest) else { return [] }
        return removed.forgetting
    }

    private func answer(_ tenant: StoredTenant, isChanged: Bool) -> TenantSummary {
        var answer = details(tenant)
        answer.receipt.isChanged = isChanged
        if tenant.adoptedFileID != nil, adoptable(tenant.name) != nil { answer.receipt.warn(TenantAdoption.advice(tenant.name)) }
        return answer
    }

    /// Also removes records that a file or an older record hides. Otherwise they would take the name over.
    private func remove(_ call: Call<NoInput, DoneDocument>) throws {
        var found = stored(call.name)
        var fileKeys = found.first { $0.adoptedFileID != nil }.flatMap { try? $0.config() }?.keysDigest
        if isUnmoved(call.name) {
            // It has no record to end, so it gets only a tombstone.
            found = [StoredTenant(id: Hex.encode(Random.bytes(8)), name: call.name, created: 0, adoptedFileID: "")]
            fileKeys = unmoved.keys(ofTenant: call.name)
        }
        try call.checkConditions(revision: try (found.first ?? changeable(call)).revision)
        var changes = found.flatMap(\.tombstone)
        if let adopted = found.first(where: { $0.adoptedFileID != nil }), adoptable(call.name) == nil {
            changes.append(TenantAdoption.tombstone(of: adopted))
            if hasDomain { changes += RemovedFiles(of: call.name, in: records.map).ending(fileKeys) }
        }
        records.write(changes) { [found] outcome in
            store.whenApplied {
                if adoptable(call.name) == nil, stored(call.name).isEmpty { owners.releaseClaims(ofTenant: call.name) }
                call.reply(audit: AuditEntry(detail: found.map(\.id).joined(separator: " ")), after: outcome)
            }
        }
    }
}
