// Whether a new backup may take the place of an existing file. Pure.

import PikoJSON
import PikoOwners
import PikoRecords
import PikoServerSettings

/// A backup replaces a file only if nothing is lost by that.
enum BackupReplacement {
    /// Each node writes these about itself, and a restored cluster has other nodes.
    private static let memberKinds: Set<RecordKind> = [.node, StoredOwners.filesKind]

    /// Why the file must stay, in words that follow its path. Nil if `backup` may replace it.
    static func objection(to backup: BackupArchive, replacing file: [UInt8]) -> String? {
        if file.isEmpty { return nil }
        guard file.starts(with: BackupArchive.mark) else { return "exists and is not a backup; choose another name" }
        let newerVersion = "comes from a newer version of Piko; move it away, or choose another name"
        let earlier: BackupArchive
        do throws(BackupArchive.Failure) {
            earlier = try BackupArchive(reading: file)
        } catch {
            // Nobody can restore a damaged file.
            return error == .newer ? newerVersion : nil
        }
        if earlier.isOfAnother(cluster: backup.cluster, domain: backup.domain) {
            return "is the backup of another cluster, or of one with other keys; move it away, or choose another name"
        }
        guard let saved = try? records(in: earlier), let current = try? records(in: backup) else { return newerVersion }
        let lost = saved.all.filter { isLasting($0) && !current.includes($0) }
        var kinds = Set(lost.map(\.key.kind.text)).sorted()
        // Files have no history, so one that is gone may have been removed on purpose. An unmounted folder loses them all.
        let moved = tenantNames(in: current)
        if !earlier.tenantsInFolder.allSatisfy(moved.contains), backup.tenantsInFolder.isEmpty { kinds.append("tenants' files") }
        if kinds.isEmpty { return nil }
        return """
            has changes that this server lacks (\(kinds.joined(separator: ", "))); if the server has lost them, restore that file; \
            otherwise move the file away, or choose another name
            """
    }

    private static func isLasting(_ record: Record) -> Bool { record.expires == nil && !memberKinds.contains(record.key.kind) }

    /// The tenants that have a record, or were removed.
    private static func tenantNames(in records: RecordMap) -> Set<String> {
        let tenants = records.records(of: StoredOwners.tenantKind)
        let stored = tenants.compactMap(\.value).compactMap { JSONValue(document: $0)?.text("name") }
        return Set(stored + tenants.compactMap(\.tombstone).map { String(decoding: $0, as: UTF8.self) })
    }

    private static func records(in backup: BackupArchive) throws(RecordFile.UnknownVersion) -> RecordMap {
        guard let bytes = backup.files["state/\(RecordFile.name)"] else { return RecordMap() }
        return try RecordFile(reading: bytes).map
    }
}

extension BackupArchive {
    /// The names of the tenants that it has from `upstream.tenants_dir`.
    var tenantsInFolder: [String] { files(in: "state/\(StateCollector.tenantsFolder)").keys.compactMap(TenantFile.tenant) }
}
