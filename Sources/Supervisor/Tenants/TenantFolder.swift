// The tenants in files of their own (`upstream.tenants_dir`). The folder is looked at every few seconds; only files that changed
// are read. A tenant whose new file has an error keeps its last good version, also over an upgrade.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoOwners
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoText

/// The files of the folder, as they were when they were read. It holds only values, so a thread can refresh a copy.
struct TenantFolder: @unchecked Sendable {
    private struct Entry {
        var stamp: FileStamp?
        /// The newest version that is valid by itself.
        var tenant: TenantConfig?
        /// The version in effect; nil: there is none.
        var accepted: TenantConfig?
        /// What is wrong with the newest version.
        var problem: String?
        /// The first mistake in the rules of `tenant`. Rejecting the file would leave its other guards open, so it applies.
        var mistake: ToleratedError?
        /// Without any valid version: the words in the file that could be domains.
        var words: Set<String> = []
        /// What `problem` depends on: the file and its key files, and one fact of the main file.
        var files = WatchedFiles()
        var isProxyGuarded = false
    }

    /// An error in one tenant's file.
    struct Problem: Hashable {
        var tenant: String
        var text: String
    }

    private var entries: [String: Entry] = [:]
    /// Errors that concern the folder itself, or tenants that contradict each other.
    private var folderProblem: String?
    private var conflicts: [Problem] = []
    /// Set while a claim or a user keeps a route or a domain from taking effect.
    private var heldStamps: [FileStamp?]?
    /// Nil until the folder has been read.
    private var owners: TenantFileLedger?
    /// The stored record that `owners` began with.
    private var firstRecord: [UInt8]?
    /// The owners of names, for the next start.
    private(set) var record: [UInt8]?
    /// Of the files with claims and users, at the last `refresh`.
    private var stateStamps: [FileStamp?] = []
    private static let home = HomeFolder(ProgramEnvironment.variables)

    /// The key of the mistakes in tenants' files.
    static let key = "upstream.tenants_dir"

    var keySetPaths: [String] { entries.values.compactMap(\.tenant).flatMap { [$0.auth, $0.proxyAuth] }.compactMap(\.jwks.filePath) }

    /// The names of the files that have had an error since the start, and so have no last good version.
    var reserved: TenantFileLedger { (owners ?? TenantFileLedger()).keeping(Set(entries.filter { $0.value.tenant == nil }.keys)) }

    /// What is wrong at present.
    var problems: [Problem] {
        let files = entries.filter { $0.value.problem != nil }.sorted { $0.key < $1.key }.compactMap { name, entry in
            entry.problem.map { Problem(tenant: TenantFile.tenant(of: name) ?? name, text: $0) }
        }
        return (folderProblem.map { [Problem(tenant: "", text: $0)] } ?? []) + files + conflicts
    }

    /// Before the first reading: takes tenants that run already, but aren't in the main file, as the last good versions.
    mutating func remember(_ running: [TenantConfig], besides config: ServerConfig) {
        guard entries.isEmpty, !config.upstream.tenantsFolder.isEmpty else { return }
        let recorded = TenantFileLedger(record: StateFile.peek(.tenantNames, config) ?? [])
        let others = Set(config.upstream.tenants.map(\.id))
        for tenant in running where !others.contains(tenant.id) {
            let tenant = tenant.inFile
            entries[recorded.file(ofTenant: tenant.id) ?? Self.file(of: tenant, config)] = Entry(tenant: tenant, accepted: tenant)
        }
    }

    /// The file of a running tenant. If it has two, the keys tell which one is in effect.
    private static func file(of tenant: TenantConfig, _ config: ServerConfig) -> String {
        let (usual, other, folder) = ("\(tenant.id).yaml", "\(tenant.id).yml", config.upstream.tenantsFolder)
        guard FileStamp(of: "\(folder)/\(other)") != nil, FileStamp(of: "\(folder)/\(usual)") != nil else { return usual }
        var files = WatchedFiles()
        return (try? read("\(folder)/\(other)", tenant.id, nil, config, &files))?.tenant.auth == tenant.auth ? other : usual
    }

    private static func words(in path: String) -> Set<String> {
        let bytes = SavedText.withLineFeeds(SavedText.utf8((try? FileContents.readFile(path, bytesMax: TenantFile.bytesMax)) ?? []))
        func isInName(_ byte: UInt8) -> Bool {
            ASCII.isAlphanumeric(byte, or: "-._")
        }
        let words = bytes.split(separator: 10).flatMap { line in line.prefix { $0 != UInt8(ascii: "#") }.split { !isInName($0) } }
        return Set(words.filter { $0.contains(UInt8(ascii: ".")) }.map { String(decoding: $0, as: UTF8.self).lowercased() })
    }

    /// Reads what has changed since the last call. Returns whether anything has. `environment`: values for variables, or nil.
    mutating func refresh(_ folder: String, environment: [String: String]?, _ config: ServerConfig, _ progress: DiskQueue.Progress? = nil)
        -> Bool
    {
        let hasChanged = refreshFiles(in: folder, environment, config)
        progress?.reach("\(config.stateFolder)/\(TenantFileLedger.fileName)")
        if owners == nil, !entries.isEmpty { firstRecord = StateFile.peek(.tenantNames, config) }
        guard let heldStamps else { return hasChanged }
        stateStamps = OwnerFiles(folder: config.stateFolder).stamps
        return hasChanged || heldStamps != stateStamps
    }

    /// Reads the files that have changed, and forgets those that are gone. Returns whether that changed anything.
    private mutating func refreshFiles(in folder: String, _ environment: [String: String]?, _ config: ServerConfig) -> Bool {
        guard !folder.isEmpty else {
            defer { self = TenantFolder() }
            return !entries.isEmpty
        }
        let names: [String]
        do throws(SystemError) {
            names = try FileContents.names(in: folder).filter { TenantFile.tenant(of: $0) != nil }
        } catch {
            // The tenants stay: a folder that is being replaced, or a volume that comes late, must not remove all of them.
            let text = "upstream.tenants_dir: \(error)"
            defer { folderProblem = text }
            return folderProblem != text
        }
        var hasChanged = folderProblem != nil
        folderProblem = nil
        let known = Set(names)
        for name in entries.keys where !known.contains(name) {
            let gone = entries.removeValue(forKey: name)
            // The same tenant with the other ending keeps its last good version.
            let id = TenantFile.tenant(of: name) ?? ""
            if let other = ["\(id).yaml", "\(id).yml"].first(where: known.contains), entries[other] == nil { entries[other] = gone }
            hasChanged = true
        }
        for name in names where refresh(name, in: folder, environment, config) { hasChanged = true }
        return hasChanged
    }

    /// Reads one file if necessary. Returns whether the result differs from the last one.
    private mutating func refresh(_ name: String, in folder: String, _ environment: [String: String]?, _ config: ServerConfig) -> Bool {
        let path = "\(folder)/\(name)"
        let stamp = FileStamp(of: path)
        let before = entries[name] ?? Entry()
        if stamp == nil, before.stamp != nil {
            // It may have been removed since the folder was listed. If it is listed again, that is an error.
            entries[name]?.stamp = nil
            return false
        }
        if before.stamp == stamp, stamp != nil {
            // An error may be mended elsewhere, for example in a key file.
            guard before.problem != nil, before.isProxyGuarded != config.isProxyGuarded || before.files.haveChanged() else { return false }
        }
        var entry = before
        entry.stamp = stamp
        entry.isProxyGuarded = config.isProxyGuarded
        var files = WatchedFiles()
        do throws(ConfigError) {
            let (tenant, mistake) = try Self.read(path, TenantFile.tenant(of: name) ?? "", environment, config, &files)
            if let former = before.tenant { try Self.checkRules(of: tenant, after: former, in: path, environment, config) }
            entry.tenant = tenant
            entry.problem = nil
            entry.mistake = mistake ?? RuleMistakes(tenant.endpoints, prefix: "\(path): ", config).errors.first
            entry.mistake?.key = Self.key
        } catch {
            entry.problem = error.message
            entry.files = files
            if entry.tenant == nil, stamp != before.stamp { entry.words = Self.words(in: path) }
        }
        entries[name] = entry
        return entry.tenant != before.tenant || entry.problem != before.problem || entry.words != before.words
    }

    private static func checkRules(
        of tenant: TenantConfig, after former: TenantConfig, in path: String, _ environment: [String: String]?, _ config: ServerConfig
    ) throws(ConfigError) {
        do throws(ConfigError) {
            try FirstMatchList(tenant.endpoints).check(after: former.endpoints)
            try HostPatterns.check(config, tenant: tenant, after: former.endpoints)
        } catch {
            throw error.placed(in: path, environment: environment) ?? ConfigError("\(path): \(error.message)")
        }
    }

    /// For an upgrade. Such a tenant would stay open with its last good version, and be gone after the next start.
    static func refuseEmptyAllowLists(in folder: String, environment: [String: String]?) throws(ConfigError) {
        guard !folder.isEmpty else { return }
        for name in (try? FileContents.names(in: folder)) ?? [] {
            guard let id = TenantFile.tenant(of: name) else { continue }
            let path = "\(folder)/\(name)"
            let file = try? TenantFile.readTolerating(path, tenant: id, environment: environment, home: home, FileContents.readFile)
            if let mistake = file?.mistake, mistake.isEmptyAllowList { throw ConfigError(mistake.message) }
        }
    }

    /// Reads a tenant, and throws if it can't be used by itself.
    private static func read(
        _ path: String, _ id: String, _ environment: [String: String]?, _ config: ServerConfig, _ files: inout WatchedFiles
    ) throws(ConfigError) -> (tenant: TenantConfig, mistake: ToleratedError?) {
        let (tenant, mistake) = try TenantFile.readTolerating(path, tenant: id, environment: environment, home: home) {
            (path: String, bytesMax: Int) throws(SystemError) in try files.read(path, bytesMax: bytesMax)
        }
        if let mistake, mistake.isEmptyAllowList { throw ConfigError(mistake.message) }
        for keySet in [tenant.auth, tenant.proxyAuth].compactMap(\.jwks.filePath) {
            _ = try? files.read(keySet, bytesMax: KeyDocument.bytesMax)
        }
        try config.check(tenant, path)
        var probe = ServerConfig()
        probe.upstream.tenants = [tenant]
        if let problem = TokenKeyring(probe).problem { throw ConfigError("\(path): \(problem)") }
        return (tenant, mistake)
    }

    /// The configuration with the folder's tenants. Tenants in effect come first, so that a new one can't take a name or a domain from them. A
    /// changed tenant that contradicts another one keeps its last good version. `current`: the running node's users and claims; without
    /// it, they are read from the state folder.
    mutating func adding(to config: ServerConfig, current: (() -> StoredOwners)? = nil) -> ServerConfig {
        var whole = TenantSet(config)
        conflicts = []
        let names = entries.keys.sorted()
        let path = { (name: String) in "\(config.upstream.tenantsFolder)/\(name)" }
        for name in names {
            guard let entry = entries[name], let tenant = entry.tenant, tenant == entry.accepted else { continue }
            if let error = whole.add(tenant, path(name)) {
                conflicts.append(Problem(tenant: tenant.id, text: error.message))
                entries[name]?.accepted = nil
            }
        }
        let refusals = judgeClaims(config)
        let (state, recorded, valid) = (
            OwnerFiles(folder: config.stateFolder), owners ?? TenantFileLedger(), entries.values.compactMap(\.tenant)
        )
        lazy var held = (current?() ?? state.owners).heldNames(tenants: valid + config.upstream.tenants, recorded: recorded, config)
        heldStamps = nil
        for name in names {
            guard let entry = entries[name], var tenant = entry.tenant, tenant != entry.accepted else { continue }
            for objection in recorded.withhold({ held }, from: &tenant, in: name, config) {
                conflicts.append(Problem(tenant: tenant.id, text: "\(path(name)): \(objection)"))
                heldStamps = stateStamps
            }
            let (added, problem) = whole.add(tenant, path(name), refused: refusals[name] ?? [])
            if let problem { conflicts.append(Problem(tenant: tenant.id, text: problem)) }
            if let added {
                entries[name]?.accepted = added
            } else if let last = entry.accepted, whole.add(last, path(name)) != nil {
                entries[name]?.accepted = nil
            }
        }
        grantAccepted()
        record = owners?.record
        var result = whole.config
        result.tolerated.removeAll { $0.key == Self.key && !$0.isEmptyGuard }
        result.tolerated += names.compactMap { entries[$0]?.accepted == nil ? nil : entries[$0]?.mistake }
        result.tolerated += whole.mistakes.map { ToleratedError(Self.key, $0.message) }
        return result
    }

    /// The names that each file claims and can't have.
    private mutating func judgeClaims(_ config: ServerConfig) -> [String: [TenantFileLedger.Refusal]] {
        // An empty folder may be a volume that comes late. It must not erase the record.
        if owners == nil, !entries.isEmpty { owners = TenantFileLedger(record: firstRecord ?? []) }
        grantAccepted()
        let broken = entries.filter { $0.value.tenant == nil }.mapValues(\.words)
        let claims = entries.compactMapValues(\.tenant)
        return owners?.judge(claims, broken: broken, config) ?? [:]
    }

    private mutating func grantAccepted() {
        for (name, entry) in entries { if let tenant = entry.accepted { owners?.grant(tenant, to: name) } }
    }

    /// Takes a stored record. Returns false if it is damaged or contradicts the owners in effect.
    mutating func merge(record stored: [UInt8]) -> Bool {
        guard var merged = owners, stored != firstRecord else {
            var alone = TenantFileLedger()
            return alone.merge(record: stored)
        }
        defer { (owners, record) = (merged, merged.record) }
        return merged.merge(record: stored)
    }
}
