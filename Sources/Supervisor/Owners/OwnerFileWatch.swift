// Keeps the records in step with the files that `piko server invite` uses. It imports `invites/` and the list of revoked
// tokens, copies revocations back into that list in case the records are lost, and writes `invite-terms`.

import Glibc
import PikoBase
import PikoConfig
import PikoDocuments
import PikoFeatureSeam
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
    private var stamps = OwnerFileJobs.Stamps()
    /// The keys and the certificate that an invite needs.
    private(set) var inviteFiles = FileSnapshot()
    /// The state folder's path without symbolic links.
    private(set) var realFolder: String?
    private lazy var queue = DiskQueue(parts.disk)
    /// Whether a pass over the files is under way.
    private var isBusy = false
    /// Who waits for that pass, and who for the next one.
    private var served: [() -> Void] = []
    private var waiting: [() -> Void] = []
    private lazy var waitTimer = CallbackTimer(parts.loop) { [unowned self] in stopWaiting() }
    private var isStale = true
    private var listPath = ""
    /// Final revocations that the list lacks, and how many more it takes without being parsed again.
    private var uncopied: [Revocation] = []
    private var room = 0
    private var isRunning = false
    /// Set while the list lacks revocations.
    private var copyProblem: Problem?
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in refresh() }

    /// How long a command waits for these files. They only copy the records.
    private static let waitMax = Duration.seconds(3)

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
    private var workingFolder: String { ProgramEnvironment.workingDirectory ?? "." }
    private var jobs: OwnerFileJobs { OwnerFileJobs(config) }

    var terms: InviteTerms { InviteTerms(config, folder: workingFolder, controlSocket: controlSocket() ?? "") }

    func start() {
        isRunning = true
        configurationChanged()
        refresh()
    }

    func stop() {
        queue.finishIfPermitted()
        isStale = true
        refresh()
        isRunning = false
        timer.cancel()
        stopWaiting()
    }

    private func revocationsChanged(_ entries: Set<Revocation>) {
        guard isRunning, entries.count <= room, entries.allSatisfy(table.index.revoked.contains) else { return refreshSoon() }
        if uncopied.isEmpty { timer.schedule(after: .milliseconds(50)) }
        uncopied += entries
        room -= entries.count
    }

    /// One revocation must not cost a reading of all others.
    private func appendCopies(then done: @escaping () -> Void) {
        let entries = exchange(&uncopied, with: [])
        if entries.isEmpty || isStale { return done() }
        let lines = RevocationText.copies(of: entries)
        table.revocations.fileWillGrow(from: stamps.list)
        parts.state.runAsOwner(on: queue, at: listPath) { [jobs, stamps] in
            jobs.append(lines, to: stamps.list)
        } then: { [self] file in
            if let file, let bytes = try? file.contents() {
                table.revocations.fileGrew(from: stamps.list, to: file.stamp, bytes: bytes)
                stamps.list = file.stamp
            } else {
                isStale = true
            }
            done()
        }
    }

    func configurationChanged() {
        if parts.disk.mayWait {
            realFolder = ProgramEnvironment.realPath(config.stateFolder)
            inviteFiles = FileSnapshot(reading: invitePaths, bytesMax: SecretFile.bytesMax)
        }
        let before = exchange(&listPath, with: config.server.revokedTokensFile)
        followRecords()
        if before != listPath || room == 0 { refreshSoon() }
        if before != listPath, queue.abandonRead() { endPass() }
        // A reload that follows another node's `apply` must not wait for a sync.
        if hasDomain { termsFile.keep(Array(terms.text.utf8), waits: lifecycle.gate.isOpen) }
    }

    /// A wiped first node has nobody to join, so it counts as caught up. But it derives its former keys, and peers may still come.
    private var mayLearnFromPeers: Bool {
        let records = parts.records
        return !config.isAlone && !records.hasMetPeer && records.whyWritesWouldNotLast == nil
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
        if isOldKind {
            // Such an invite works without a record, so its file takes the place of the append to the records.
            if let stall = parts.state.stall { throw Refusal(.conflict, "cannot record the invite: \(stall)") }
            try files.locking { () throws(Refusal) in try files.record(order) }
        } else if stamps.invites == nil, !queue.isStalled {
            parts.state.runAsOwner(on: queue, at: jobs.invitesFolder, { [jobs] in jobs.makeInvitesFolder() }, then: { _ in })
        }
    }

    var isCopying: Bool { isBusy || isStale || !uncopied.isEmpty || !queue.isIdle }

    private var invitePaths: [String] {
        guard hasDomain else { return [] }
        let terms = terms
        let certificate = LocalCertificate(of: config).map(\.file).map { $0.hasPrefix("/") ? $0 : "\(workingFolder)/\($0)" }
        return [terms.agents.keyFile, terms.clients.keyFile, certificate ?? ""]
    }

    // MARK: A pass over the files

    /// Calls `done` once the files have been read and brought up to date, or have taken too long. Callers keep their order.
    func refresh(then done: @escaping () -> Void) {
        guard isRunning, !queue.isStalled || waitTimer.isScheduled else { return done() }
        waiting.append(done)
        if !waitTimer.isScheduled { waitTimer.schedule(after: Self.waitMax) }
        refresh()
    }

    private func stopWaiting() {
        let all = exchange(&served, with: []) + exchange(&waiting, with: [])
        for done in all { done() }
    }

    private func refresh() {
        guard isRunning, !isBusy else { return }
        guard hasDomain || !table.index.revoked.isEmpty else {
            isStale = false
            return stopWaiting()
        }
        isBusy = true
        served = exchange(&waiting, with: [])
        appendCopies { [self] in read() }
    }

    private func read() {
        let asked = jobs
        let isForced = isStale || copyProblem != nil && StateFolder.now % 30 == 0
        let paths = served.isEmpty ? [] : invitePaths
        queue.read(from: asked.folder) { [stamps] progress in
            (asked.read(after: stamps, isForced: isForced, progress), FileSnapshot(reading: paths, bytesMax: SecretFile.bytesMax, progress))
        } then: { [self] reading, keys in
            guard isRunning, asked == jobs else { return endPass() }
            if !paths.isEmpty { inviteFiles = keys }
            if let reading { follow(reading) } else { endPass() }
        }
    }

    private func follow(_ reading: OwnerFileJobs.Reading) {
        if let found = reading.invites {
            let before = exchange(&invited, with: [:])
            for (name, file) in found {
                invited[name] = file.ids.map { FileImport.Invited(ids: $0, modified: file.modified) } ?? before[name]
            }
        }
        stamps = reading.stamps
        let parsed = Result { try RevocationText(path: listPath, bytes: try reading.list?.contents() ?? []) }
        var list = try? parsed.get()
        // An import before the node has caught up would create users that the cluster has already.
        if hasDomain, parts.records.progress != .catchingUp, !lifecycle.isFrozen { importFiles(list) }
        let isBehind = list?.copy(from: table.index) ?? !table.index.revocations.isEmpty
        room = list?.room ?? 0
        uncopied = []
        isStale = false
        guard isBehind else { return copied(failure: nil) }
        do {
            replaceList(reading.list?.stamp, with: try (list ?? parsed.get()).bytes())
        } catch {
            copied(failure: (error as? ConfigError)?.message ?? "\(error)")
        }
    }

    private func replaceList(_ stamp: FileStamp?, with bytes: [UInt8]) {
        parts.state.runAsOwner(on: queue, at: listPath) { [jobs] in
            jobs.replaceList(stamp, with: bytes)
        } then: { [self] error in
            guard error?.code == ESTALE else { return copied(failure: error?.description) }
            isStale = true
            endPass()
        }
    }

    private func copied(failure: String?) {
        let since = copyProblem?.since ?? StateFolder.now
        copyProblem = failure.map { Problem(.configuration, .warning, since: since, "cannot keep a copy of the revocations: \($0)") }
        if failure != nil { room = 0 }
        endPass()
    }

    private func endPass() {
        isBusy = false
        guard isRunning else { return }
        let pause = isStale || !uncopied.isEmpty ? .milliseconds(50) : RevocationList.refreshEvery
        timer.schedule(after: waiting.isEmpty ? pause : .zero)
        if waiting.isEmpty { waitTimer.cancel() } else { waitTimer.schedule(after: Self.waitMax) }
        for done in exchange(&served, with: []) { done() }
    }

    private func importFiles(_ list: RevocationText?) {
        if let list { write(imported.revocations(list, invited, table.index, now: SystemClock.unixNanoseconds / 1_000_000)) }
        write(FileImport.invites(invited, table.index))
        importFile.keep(imported.stored)
    }

    private func write(_ changes: [RecordChange]) {
        if changes.isEmpty { return }
        parts.records.write(changes, isBestEffort: true) { [log = parts.log] outcome in
            guard let refusal = outcome.refusal else { return }
            log.error(.server, "cannot share this node's invites and revoked tokens") { $0.field("err", refusal.description) }
        }
    }

    var unfinishedWork: UnfinishedWork? { served.isEmpty && waiting.isEmpty ? nil : .slow(refusal: nil) }

    /// A server without the list has not asked for one.
    var problems: [Problem] { config.server.revokedTokensFile.isEmpty ? [] : [table.revocations.problem, copyProblem].compactMap(\.self) }
}
