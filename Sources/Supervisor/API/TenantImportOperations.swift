// The node's side of `piko tenants import`. The command reads the files itself, so no file holds up the loop.

import PikoConfig
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText

/// Commands of the control socket, because they store what an admin key may not.
struct TenantImportOperations: OperationSource {
    let parts: NodeParts
    let lifecycle: Lifecycle
    let store: TenantStore
    let owners: OwnerService

    var operations: [Operation] {
        [Operation(command: "tenant-files", run: describe), Operation(command: "import-tenant", audit: "tenant.put", run: importTenant)]
    }

    /// Says where the node's tenants are, with the names that the command `backup` uses.
    private func describe(_ call: Call<NoInput, JSONValue>) {
        let config = lifecycle.setup.config
        let environment = ProgramEnvironment.variables
        let workingFolder = ProgramEnvironment.workingDirectory ?? "/"
        let variables = parts.invocation.expandsEnvironment ? environment.map { JSONMember($0.key, .string($0.value)) } : nil
        let node = JSONValue(fields: [
            "domain": .string(config.server.domain), "state_dir": .string(config.stateFolder), "working_dir": .string(workingFolder),
            "home": .string(environment["HOME"] ?? ""), "environment": variables.map { .object($0) },
        ])
        do throws(ConfigError) {
            guard parts.invocation.configPath.map(FileContents.isFileOrNothing) ?? true else {
                throw ConfigError("--config.path: is no regular file, so it can't be read again")
            }
            let stored = try StoredSettings(parts.invocation.strictly, environment: environment)
            _ = try stored.load(read: FileContents.readFile)
            let own = stored.own.resolvingPaths(in: workingFolder).filter { SettingValues.isKey($0, in: TenantFile.keys) }
            let places = JSONValue(strings: stored.tenantPlaces(given: parts.invocation))
            call.reply(node.updating(fields: ["own": .string(String(decoding: own.yaml, as: UTF8.self)), "places": places]))
        } catch {
            call.reply(node.updating(fields: ["mistake": .string(error.message)]))
        }
    }

    /// It only creates. Otherwise an old file would bring back a replaced secret or a removed tenant.
    private func importTenant(_ call: Call<JSONValue, TenantImportAnswer>) throws {
        if lifecycle.setup.config.server.domain.isEmpty { throw Refusal(.conflict, TenantFile.importNeedsDomain) }
        if parts.records.progress == .catchingUp || lifecycle.isFrozen {
            throw Refusal(.tryAgain, "the node is catching up with the cluster; try again, or see piko server status problems")
        }
        let tenant = try record(from: call.input, now: UInt64(call.now.seconds))
        let config = try tenant.config()
        let removed = RemovedFiles(of: tenant.name, in: parts.records.map)
        var answer = TenantImportAnswer()
        answer.isSuspended = tenant.isSuspended || removed.leavesSomething(to: config.keysDigest)
        if let existing = store.stored.named(tenant.name).first {
            let hasSameSettings = (try? existing.config()).map(TenantKeys.settings) == TenantKeys.settings(of: config)
            answer.outcome = hasSameSettings && existing.isSuspended == answer.isSuspended ? .same : .differs
            return call.reply(answer, audit: nil)
        }
        if store.stored.hasEnded(tenant.name) || removed.includes(config.keysDigest) {
            answer.outcome = .removed
            return call.reply(answer, audit: nil)
        }
        if let key = PreviousRelease.cannotRead(config) { try parts.records.roster.requireOwnRelease(for: key) }
        let result = try store.stored.check(config, in: store.intended)
        try owners.check(config, replacing: store.held(named: tenant.name), among: result.owners)
        if let refusal = parts.records.refusal { throw Refusal(.conflict, refusal.description) }
        if call.input["dry_run"] == .bool(true) { return call.reply(answer, audit: nil) }

        let suspension: [RecordChange] = tenant.isSuspended ? [.restrict(tenant.suspensionKey, [1])] : []
        var entry = AuditEntry(object: tenant.name)
        entry.detail = "imported"
        parts.records.write(suspension + [tenant.copy]) { [answer, entry] outcome in
            store.whenApplied { call.reply(answer, isNew: true, audit: entry, after: outcome) }
        }
    }

    private func record(from request: JSONValue, now: UInt64) throws(Refusal) -> StoredTenant {
        var tenant = StoredTenant(id: Hex.encode(Random.bytes(8)), name: request.text("name"), created: now)
        tenant.settings = TenantDocument(TenantDocument.patched(.null, request["settings"] ?? .object([])))
        tenant.isSuspended = request["suspended"] == .bool(true)
        tenant.adoptedFileID = parts.records.map.fileID(ofTenant: tenant.name)
        tenant.trustedKeySets = try tenant.settings.config(name: tenant.name).keySetURLs
        return tenant
    }
}
