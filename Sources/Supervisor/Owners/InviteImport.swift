// Imports the files of `InvitesOf0_12_0` once, and then removes them. Otherwise a loss of records would bring revoked users back.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoFeatureSeam
import PikoMigrations
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Reads the files at the start, and writes their records once the node has caught up.
final class InviteImport: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let table: OwnerTable
    private let folder: String
    private var pending = StoredInvites()
    /// A file that can't be read stays for the next start.
    private var unread: Problem?
    private lazy var queue = DiskQueue(parts.disk)

    init(_ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.table = table
        folder = "\(lifecycle.setup.config.stateFolder)/\(InvitesOf0_12_0.folderName)"
    }

    var problems: [Problem] { unread.map { [$0] } ?? [] }

    func start() {
        let config = lifecycle.setup.config
        guard !config.server.domain.isEmpty else { return }
        readInvites()
        readEndings(in: config.server.revokedTokensFile)
        recordsStateChanged()
    }

    func recordsStateChanged() {
        // An earlier import would create users that the cluster has already.
        guard !pending.isEmpty, parts.records.progress != .catchingUp, !lifecycle.isFrozen else { return }
        let stored = exchange(&pending, with: StoredInvites())
        guard write(stored.endings(table.index, now: SystemClock.unixNanoseconds / 1_000_000)) else { return }
        // The table may not have followed that write yet.
        guard !stored.files.isEmpty, write(stored.invites(UserIndex(parts.records.map))) else { return }
        let paths = stored.files.keys.map { "\(folder)/\($0)" }
        parts.records.sync { [self] failure in
            guard failure == nil else { return }
            queue.add(at: folder) { [folder] in
                for path in paths { FileContents.remove(path) }
                FileContents.removeDirectory(folder)
            }
        }
    }

    private func readInvites() {
        if FileAccess.isMissing(folder) { return }
        var names: [String] = []
        do throws(SystemError) {
            names = try FileContents.names(in: folder).filter(User.isValid(name:))
        } catch {
            report("\(error)")
        }
        for name in names {
            let path = "\(folder)/\(name)"
            do throws(SystemError) {
                let ids = InvitesOf0_12_0.ids(in: try FileContents.readFile(path, bytesMax: InvitesOf0_12_0.fileBytesMax))
                pending.files[name] = StoredInvites.File(ids: ids, modified: FileStamp(of: path)?.modified ?? 0)
            } catch {
                report("\(error)")
            }
        }
    }

    /// `RevocationWatcher` reports a list that can't be read.
    private func readEndings(in path: String) {
        guard !path.isEmpty, let list = try? FileContents.readFile(path, bytesMax: RevocationFile.bytesMax) else { return }
        let lines = ConfigFile(name: path, bytes: InvitesOf0_12_0.endingLines(in: list))
        pending.endedIDs = ((try? RevocationFile.parse(lines)) ?? []).map(\.value)
    }

    /// Returns false if the store has refused the changes.
    private func write(_ changes: [RecordChange]) -> Bool {
        if changes.isEmpty { return true }
        var isRefused = false
        parts.records.write(changes, isBestEffort: true) { [self] outcome in
            guard let refusal = outcome.refusal else { return }
            isRefused = true
            report(refusal.description)
        }
        return !isRefused
    }

    private func report(_ reason: String) {
        let text = "cannot import the invites of an earlier version: \(reason); fix that, and restart the server"
        unread = Problem(.configuration, .warning, since: StateFolder.now, VisibleText.escaping(text))
    }
}
