// The node's side of `piko server backup`. It says what only the server knows: its settings, and where its state is. The command then
// reads the folders itself, so a large backup never holds up the loop.

import PikoConfig
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoServerSettings

/// Answers the command `backup`.
final class BackupSource: NodeFeature, OperationSource {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let shards: UsageExchange

    /// The command reads an answer of 16 MiB.
    private static let unsavedBytesMax = 8 << 20

    init(_ parts: NodeParts, lifecycle: Lifecycle, shards: UsageExchange) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.shards = shards
    }

    var operations: [Operation] { [Operation(command: "backup", audit: "node.backup", run: backUp)] }

    private func backUp(_ call: Call<NoInput, JSONValue>) {
        shards.pullAll { [self] failures in
            let roster = parts.records.roster
            let silent = Set(failures.keys).union(roster.ids(.unreachable)).sorted().map { roster.label($0) }
            parts.state.saveAll { [self] in
                let answer = answer().updating(fields: ["silent_nodes": JSONValue(strings: silent)])
                call.reply(outcome: answer, audit: AuditEntry(object: parts.records.nodeID))
            }
        }
    }

    private func answer() -> JSONValue {
        do throws(ConfigError) {
            return try describe()
        } catch {
            return JSONValue(fields: ["error": .string("cannot take a backup: \(error.message)")])
        }
    }

    private func describe() throws(ConfigError) -> JSONValue {
        let (running, environment) = (lifecycle.setup.config, ProgramEnvironment.variables)
        guard let folder = ProgramEnvironment.realPath(running.stateFolder) else {
            throw ConfigError("this server has no state folder; set server.state_dir")
        }
        guard parts.records.progress != .catchingUp else {
            let advice = "this node is still catching up; wait until it is ready, or see piko server status problems"
            throw ConfigError(parts.records.syncState.whyNobodyIsServed ?? advice)
        }
        guard parts.invocation.configPath.map(FileContents.isFileOrNothing) ?? true else {
            throw ConfigError("--config.path: is no regular file, so it can't be read again")
        }
        if parts.records.log.areRulesLost {
            throw ConfigError("this node has lost its access rules; keep your last backup, and see piko server status problems")
        }
        if parts.records.progress == .isolated, !parts.records.isInUse, !parts.records.hasTwoMembers {
            throw ConfigError(
                "this node has no records, and got none from its cluster; back up another node, or see piko server status problems")
        }
        // A restore refuses the mistakes that a start tolerates, and by then nobody could correct them.
        let stored = try StoredSettings(parts.invocation.strictly, environment: environment)
        let current: ServerConfig = try stored.load(read: FileContents.readFile)
        try current.refuseUnmovedTenants()
        let workingFolder = ProgramEnvironment.workingDirectory ?? "/"
        let own = stored.own.resolvingPaths(in: workingFolder)
        // Files in the state folder travel with it, and keep their names.
        var kept: [JSONMember] = []
        for (key, items) in own.texts where !items.isEmpty && items.allSatisfy({ $0.hasPrefix(folder + "/") && !$0.contains(":") }) {
            kept.append(JSONMember(key, JSONValue(strings: items.map { String($0.dropFirst(folder.count + 1)) })))
        }
        let variables = parts.invocation.expandsEnvironment && !current.upstream.tenantsFolder.isEmpty ? environment : nil
        return JSONValue(fields: [
            "node": .string(parts.records.nodeID), "domain": .string(running.server.domain), "state_dir": .string(folder),
            "working_dir": .string(workingFolder), "home": .string(environment["HOME"] ?? ""),
            "settings": try SettingsBundle(own, read: FileContents.readFile).json, "in_state_dir": .object(kept),
            "environment": variables.map { .object($0.map { JSONMember($0, .string($1)) }) } ?? .null,
            "records_key": .text(parts.records.key?.text),
            "unsaved_records": try unsavedRecords().map { JSONValue(base64: $0) },
            "disk_failure": .text(parts.state.failure ?? parts.records.log.failure),
            "not_in_effect": JSONValue(strings: Array(Self.differences(running, current).prefix(5))),
        ])
    }

    /// A file with all records, if the disk lacks some. A revocation applies although the disk fails, and must not be missing.
    private func unsavedRecords() throws(ConfigError) -> [UInt8]? {
        guard parts.records.log.isBehind, let failure = parts.records.log.failure else { return nil }
        guard parts.records.map.bytes <= Self.unsavedBytesMax else {
            throw ConfigError("the state folder is not up to date: \(failure); fix that, or back up another node")
        }
        return RecordFile.bytes(of: parts.records.map, marker: Random.number())
    }

    /// Tenants change without a reload.
    private static func differences(_ running: ServerConfig, _ current: ServerConfig) -> [String] {
        var (running, current) = (running, current)
        (running.upstream.tenants, current.upstream.tenants) = ([], [])
        return ServerConfig.differences(running, current)
    }
}
