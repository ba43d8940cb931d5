// Keeps the records in step with the files that version 0.3.0 and `piko server invite` use. It imports `invites/` and the list of revoked
// tokens, copies revocations back into that list in case the records are lost, and writes `invite-terms`.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoNodeState
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Looks at the files every second, and reads them when they or the revocations have changed.
final class OwnerFileWatch: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let table: OwnerTable
    private let controlSocket: () -> String?
    private let termsFile: StateFile
    private let importFile: StateFile
    private var imported: FileImport
    private var invited: [String: FileImport.Invited] = [:]
    private var stamps: (invites: FileStamp?, list: FileStamp?)
    private var isStale = true
    private var listPath = ""
    /// Final revocations that the list lacks, and how many more it takes without being parsed again.
    private var uncopied: [Revocation] = []
    private var room = 0
    private var isRunning = false
    /// Set while the list lacks revocations.
    private var copyProblem: Problem?
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in refresh() }

    init(_ parts: NodeParts, lifecycle: Lifecycle, table: OwnerTable, controlSocket: @escaping () -> String?) {
        (self.parts, self.lifecycle, self.table, self.controlSocket) = (parts, lifecycle, table, controlSocket)
        termsFile = StateFile(StateFormat(name: DomainFiles.termsName), in: parts.state)
        importFile = StateFile(StateFormat(name: "imported.json"), in: parts.state)
        let config = lifecycle.setup.config
        let isFresh = parts.records.startedEmpty && StateFile.stamp(termsFile.format, config) == nil
        let stored = StateFile.peek(importFile.format, config).flatMap(FileImport.init(stored:))
        imported = stored ?? FileImport(isFresh: isFresh, file: Random.number())
        table.revocationsChanged = { [unowned self] in revocationsChanged($0) }
    }

    private var config: ServerConfig { lifecycle.setup.config }
    private var hasDomain: Bool { !config.server.domain.isEmpty }
    private var files: OwnerFiles { OwnerFiles(folder: config.stateFolder) }
    private var invitesFolder: String { DomainFiles(folder: config.stateFolder).invites }

    var terms: InviteTerms { InviteTerms(config, folder: ProgramEnvironment.workingDirectory ?? ".", controlSocket: controlSocket() ?? "") }

    func start() {
        isRunning = true
        configurationChanged()
        refresh()
    }

    func stop() {
        isStale = true
        refresh()
        isRunning = false
        timer.cancel()
    }

    private func revocationsChanged(_ entries: Set<Revocation>) {
        guard isRunning, entries.count <= room, entries.allSatisfy(table.book.revoked.contains) else { return refreshSoon() }
        if uncopied.isEmpty { timer.schedule(after: .milliseconds(50)) }
        uncopied += entries
        room -= entries.count
    }

    /// One revocation must not cost a reading of all others.
    private func appendCopies() {
        let entries = exchange(&uncopied, with: [])
        if entries.isEmpty || isStale { return }
        let lines = RevocationText.copies(of: entries)
        func append() -> [UInt8]? { OwnerFiles.appendRevocations(lines, to: listPath, stamp: stamps.list) }
        guard let bytes = hasDomain ? files.locking(append) : append() else { return isStale = true }
        let stamp = FileStamp(of: listPath)
        // Someone may have written the file right after us.
        guard (try? FileContents.readFile(listPath, bytesMax: bytes.count)) == bytes else { return isStale = true }
        table.revocations.fileGrew(from: stamps.list, to: stamp, bytes: bytes)
        stamps.list = stamp
    }

    func configurationChanged() {
        let before = exchange(&listPath, with: config.server.revokedTokensFile)
        followRecords()
        if before != listPath || room == 0 { refreshSoon() }
        if hasDomain { termsFile.keep(Array(terms.text.utf8), waits: true) }
    }

    /// A wiped first node has nobody to join, so it counts as caught up. But it derives its former keys, and peers may still come.
    private var mayLearnFromPeers: Bool {
        let records = parts.records
        guard !config.isAlone, !records.hasMetPeer, records.whyWritesWouldNotLast == nil else { return false }
        return records.olderNodes.isEmpty || !records.peers.isEmpty
    }

    func recordsStateChanged() {
        followRecords()
        refreshSoon()
    }

    private func followRecords() {
        if parts.records.isCaughtUp, !mayLearnFromPeers { imported.isFresh = false }
        table.holdsOldInvites = hasDomain && imported.isFresh
        if table.holdsOldInvites { importFile.keep(imported.stored, waits: true) }
    }

    private func refreshSoon() {
        if isRunning, !isStale { timer.schedule(after: .milliseconds(50)) }
        isStale = true
    }

    /// The folder's existence also tells a start not to replace a lost list of revoked tokens by an empty one.
    func note(_ order: InviteOrder, isOldKind: Bool) throws(Refusal) {
        guard isOldKind || !FileContents.isDirectory(invitesFolder) else { return }
        try files.locking { () throws(Refusal) in
            if isOldKind { try files.record(order) } else { try? FileAccess.makeFolders(invitesFolder) }
        }
    }

    func refresh() {
        guard isRunning else { return }
        guard hasDomain || !table.book.revoked.isEmpty else { return isStale = false }
        defer { timer.schedule(after: RevocationList.refreshEvery) }
        appendCopies()
        let now = (invites: FileStamp(of: invitesFolder), list: FileStamp(of: config.server.revokedTokensFile))
        guard isStale || now != stamps || copyProblem != nil && StateFolder.now % 30 == 0 else { return }
        if hasDomain, now.invites != stamps.invites { readInvites() }
        stamps = now
        // An import before the node has caught up would create users that the cluster has already.
        let imports = hasDomain && parts.records.progress != .catchingUp && !lifecycle.isFrozen
        var list: RevocationText?
        try? OwnerFiles.editRevocations(at: config.server.revokedTokensFile) {
            list = $0; return false
        }
        if imports { importFiles(list) }
        let isBehind = list?.copy(from: table.book) ?? !table.book.revocations.isEmpty
        if isBehind { copyRevocations() } else { copyProblem = nil }
        room = copyProblem == nil ? list?.room ?? 0 : 0
        uncopied = []
        isStale = false
    }

    private func readInvites() {
        let before = exchange(&invited, with: [:])
        for name in files.invitedNames {
            let (modified, ids) = (FileStamp(of: files.invitesPath(of: name))?.modified ?? 0, try? files.invites(of: name).ids)
            invited[name] = ids.map { FileImport.Invited(ids: $0, modified: modified) } ?? before[name]
        }
    }

    private func importFiles(_ list: RevocationText?) {
        if let list { write(imported.revocations(list, invited, table.book, now: SystemClock.unixNanoseconds / 1_000_000)) }
        write(FileImport.invites(invited, table.book))
        importFile.keep(imported.stored)
    }

    private func write(_ changes: [RecordChange]) {
        if changes.isEmpty { return }
        parts.records.write(changes, isBestEffort: true) { [log = parts.log] outcome in
            guard let refusal = outcome.refusal else { return }
            log.error(.server, "cannot share this node's invites and revoked tokens") { $0.field("err", refusal.description) }
        }
    }

    private func copyRevocations() {
        func copy() throws(ConfigError) {
            try OwnerFiles.editRevocations(at: config.server.revokedTokensFile) { $0.copy(from: table.book) }
        }
        do throws(ConfigError) {
            if hasDomain { try files.locking(copy) } else { try copy() }
            copyProblem = nil
        } catch {
            let text = "cannot keep a copy of the revocations: \(error.message)"
            copyProblem = Problem(.configuration, .warning, since: copyProblem?.since ?? StateFolder.now, text)
        }
    }

    /// A server without the list has not asked for one.
    var problems: [Problem] { config.server.revokedTokensFile.isEmpty ? [] : [table.revocations.problem, copyProblem].compactMap(\.self) }
}
