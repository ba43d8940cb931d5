// Gathers the state folder of a restored node: this node's folder, and copies of everything that its settings name elsewhere.

import PikoConfig
import PikoCrypto
import PikoHelpers
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText

/// Reads while the server runs. The server replaces each file as a whole, and appends records in frames.
struct StateCollector {
    static let tenantsFolder = "restored-tenants"
    static let tenantKeysFolder = "restored-tenant-keys"

    private(set) var files: [String: [UInt8]] = [:]
    private(set) var warnings: [String] = []
    private var size = 0

    /// `node`: the answer of `BackupSource`.
    init(_ node: JSONValue) throws {
        let bundle = try SettingsBundle(json: node["settings"] ?? .null)
        let given = bundle.values
        var values = given
        if case .object(let members) = node["in_state_dir"] {
            for member in members { values.texts[member.name] = member.value.allStrings }
        }
        try add(node.text("state_dir"), as: "")
        let history = HistoryFiles(in: node.text("state_dir"))
        files.merge(history.files) { $1 }
        warnings += history.warnings
        _ = values.mappingFiles { _, path in
            files[path] = files[path] ?? bundle.files[path]
            return path
        }
        if !given["acme.storage"].isEmpty {
            if !FileAccess.isMissing(given["acme.storage"]) { try add(given["acme.storage"], as: "acme/") }
            values.texts["acme.storage"] = nil
        }
        if values[RevocationFile.key].hasPrefix("/") {
            let name = "restored-revocations.yaml"
            files[name] = try FileContents.readFile(values[RevocationFile.key], bytesMax: RevocationFile.bytesMax)
            values.texts[RevocationFile.key] = [name]
        }
        if !given["upstream.tenants_dir"].isEmpty {
            try addTenants(in: given["upstream.tenants_dir"], node)
            values.texts["upstream.tenants_dir"] = [Self.tenantsFolder]
        }
        files[StoredSettings.nodeName] = values.yaml
        // The server may read its key from another place.
        if let key = node["records_key"]?.string { files[RecordsKey.fileName] = Array(key.utf8) }
        if let records = node["unsaved_records"]?.base64Bytes { files[RecordFile.name] = records }
        if let failure = node["disk_failure"]?.string {
            warnings.append("the backup may lack the latest claims, devices and usage totals, because the server can't save: \(failure)")
        }
        try compactRecords()
    }

    /// Whether a path means nothing, or something wrong, on another machine.
    private static func isLocal(_ path: String) -> Bool {
        ["lost+found", "acme/notes", DomainFiles.termsName, NodeFiles.member, NodeFiles.ruleMarker].contains(path)
            || [NodeFiles.events, NodeFiles.visits].contains(path)
            || [".new", ".lock"].contains { path.hasSuffix($0) }
            || path.hasPrefix("acme/") && path.hasSuffix("/locks")
    }

    private mutating func add(_ folder: String, as prefix: String) throws {
        for name in try FileContents.names(in: folder) where BackupArchive.isSafe("state/\(prefix)\(name)") && !Self.isLocal(prefix + name)
        {
            let path = "\(folder)/\(name)"
            if FileContents.isDirectory(path) { try add(path, as: "\(prefix)\(name)/") }
            guard FileContents.isFileOrNothing(path), let bytes = try read(path), !bytes.starts(with: BackupArchive.mark) else { continue }
            files[prefix + name] = bytes
            size += bytes.count
            if size > BackupArchive.bytesMax { throw ConfigError("\(folder) holds more than 1 GiB; move other programs' files out of it") }
        }
    }

    /// Nil if the file has just been removed.
    private func read(_ path: String) throws(SystemError) -> [UInt8]? {
        do throws(SystemError) {
            return try FileContents.readFile(path, bytesMax: BackupArchive.bytesMax)
        } catch {
            if FileAccess.isMissing(path) { return nil }
            throw error
        }
    }

    private mutating func addTenants(in folder: String, _ node: JSONValue) throws {
        var environment: [String: String]?
        if case .object(let members) = node["environment"] {
            environment = Dictionary(members.map { ($0.name, $0.value.string ?? "") }) { $1 }
        }
        files = files.filter { !$0.key.hasPrefix(Self.tenantsFolder + "/") }
        // The folder must exist even without tenants.
        files["\(Self.tenantsFolder)/README.txt"] = Array("This is upstream.tenants_dir, as piko server restore wrote it.\n".utf8)
        for name in try FileContents.names(in: folder) where TenantFile.tenant(of: name) != nil && BackupArchive.isSafe(name) {
            guard let bytes = try read("\(folder)/\(name)") else { continue }
            let portable = TenantPaths.rewrite(bytes, environment: environment) { path in
                let whole =
                    path.hasPrefix("/")
                    ? path : path.hasPrefix("~/") ? node.text("home") + path.dropFirst() : "\(node.text("working_dir"))/\(path)"
                guard let key = try? FileContents.readFile(whole, bytesMax: 1 << 20) else {
                    warnings.append("the backup lacks \(whole), which \(folder)/\(name) names but which can't be read")
                    return whole
                }
                let copy = "\(Self.tenantKeysFolder)/\(Hex.encode(SHA256.hash(key)))"
                files[copy] = key
                return copy
            }
            files["\(Self.tenantsFolder)/\(name)"] = portable
        }
    }

    /// Drops overwritten values, and the certificates' files that the node will write again from its records.
    private mutating func compactRecords() throws {
        guard let bytes = files[RecordFile.name] else { return }
        let file = try RecordFile(reading: bytes)
        if file.isDamaged { throw ConfigError("the file of records is damaged; back up another node, or restart this one") }
        files[RecordFile.name] = RecordFile.bytes(of: file.map, marker: file.marker)
        for record in file.map.records(of: RecordKind("acme")) where files["acme/\(record.key.name)"] == record.value {
            files["acme/\(record.key.name)"] = nil
        }
    }
}
