// The node's `server.state_dir`: looks after its files, and reports the state that was lost.
//
// Each loss leaves a file NAME.lost-ID. So it stays a problem over restarts and upgrades, until the operator removes that file.

import PikoBase
import PikoNodeState
package import PikoReactor
import PikoRecords
import PikoServerSettings
package import PikoTelemetry
import PikoText

/// All `StateFile`s of a node.
package final class StateFolder {
    /// What a thread has found in the folder.
    private struct Survey: Sendable {
        /// By file name.
        var stamps: [String: FileStamp] = [:]
        /// Nil if the folder can't be listed.
        var losses: [String]?
        var belongsToOtherUser = false
    }

    package let loop: Loop
    package let disk: Disk
    package let log: Logger
    package let lock: StateLock
    /// The folder of the configuration in effect; empty: none.
    package var path: () -> String = { "" }
    /// The node ends or another program takes over, so no write may run in the background.
    private(set) var isStopped = false
    /// As it was last measured. Nil without a folder.
    package private(set) var space: Result<FolderSpace, SystemError>?
    /// Whether root runs the server on another user's folder.
    private var belongsToOtherUser = false
    private let surveys: DiskQueue
    private let measurements: DiskQueue
    private var files: [StateFile] = []
    /// The path of each loss's file, and when this run first saw it, in seconds since 1970.
    private var losses: [String: UInt64] = [:]

    package static let lossMark = ".lost-"
    /// Of each file. Beyond that, the file stays as it is and nothing is saved in its place.
    private static let copiesMax = 8
    private static let isRoot = ProgramEnvironment.userIdentifier == 0
    private static let lossesListedMax = 32
    private static let refreshTimeMax = Duration.milliseconds(20)

    /// In seconds since 1970.
    package static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

    package init(_ loop: Loop, log: Logger) {
        self.loop = loop
        self.log = log
        disk = Disk(loop)
        surveys = DiskQueue(disk)
        measurements = DiskQueue(disk)
        lock = StateLock(disk, log)
    }

    package func add(_ file: StateFile) { files.append(file) }

    /// Why one of the files can't be read or saved.
    package var failure: String? { files.lazy.compactMap(\.failure).first }

    func isFailing(like format: StateFormat) -> Bool {
        files.contains { $0.failure != nil && "\($0.format.failure)" == "\(format.failure)" }
    }

    /// Finds files that have changed, and repeats the writes that failed. Call it every few seconds.
    package func refresh() {
        lock.follow(path())
        measureSpace()
        guard surveys.isIdle else { return }
        let folder = path()
        let knownLosses = Set(losses.keys)
        guard !folder.isEmpty else { return follow(Survey(losses: []), knownLosses: knownLosses) }
        surveys.run(at: folder) { [names = files.map(\.format.name)] in
            Self.survey(folder, names: names)
        } then: { [self] survey in
            if folder == path() { follow(survey, knownLosses: knownLosses) }
        }
    }

    /// Set while a look at the folder, or a write of the records, has hung for several seconds. A stalled disk may still answer looks
    /// from memory. A slow sync of another file doesn't count.
    package var stall: String? {
        let paths = [path(), "\(path())/\(RecordFile.name)", "\(path())/\(NodeFiles.ruleMarker)"]
        let isHung = disk.stalled.values.contains { paths.contains($0.path) }
        return isHung && !path().isEmpty ? "\(path()) does not respond; check its disk or mount" : nil
    }

    /// Updates `space` soon.
    package func measureSpace() {
        let folder = path()
        guard !folder.isEmpty else { return space = nil }
        guard measurements.isIdle else { return }
        measurements.run(at: folder) {
            Result { () throws(SystemError) in try FolderSpace(of: folder) }
        } then: { [self] in
            space = $0
        }
    }

    /// For work that uses `FileAccess.asOwner`. That changes the user of all threads, so the loop has to wait where it takes effect.
    package func runAsOwner<Value: Sendable>(
        on queue: DiskQueue, at path: String, _ work: @escaping @Sendable () -> Value, then done: @escaping (Value) -> Void
    ) {
        guard belongsToOtherUser else { return queue.run(at: path, work, then: done) }
        queue.finishAll()
        done(work())
    }

    private static func survey(_ folder: String, names: [String]) -> Survey {
        var survey = Survey(losses: lossFiles(in: folder))
        for name in names { survey.stamps[name] = FileStamp(of: "\(folder)/\(name)") }
        survey.belongsToOtherUser = isRoot && FileAccess.owner(of: folder) ?? 0 != 0
        return survey
    }

    /// `knownLosses`: those from before the survey. It may have missed later ones.
    private func follow(_ survey: Survey, knownLosses: Set<String>) {
        belongsToOtherUser = survey.belongsToOtherUser
        let deadline = SystemClock.now + Self.refreshTimeMax
        for file in files.shuffled() where SystemClock.now < deadline {
            if file.needsRefresh(at: survey.stamps[file.format.name]) { file.refresh() }
        }
        guard let present = survey.losses?.prefix(Self.lossesListedMax) else { return }
        for file in knownLosses.subtracting(present) { losses[file] = nil }
        for file in present where losses[file] == nil {
            losses[file] = Self.now
            log.error(.server, "stored state was lost") { $0.field("err", Self.advice(file)) }
        }
    }

    /// Brings the files up to date, one after another, so that the loop goes on between them.
    package func saveAll(from index: Int = 0, then done: @escaping () -> Void) {
        guard index < files.count else { return done() }
        files[index].save { [self] _ in saveAll(from: index + 1, then: done) }
    }

    /// Waits until the disk has everything.
    package func stop() {
        isStopped = true
        for file in files { file.flush() }
    }

    // MARK: Losses

    package var problems: [Problem] {
        losses.sorted { $0.key < $1.key }.map { Problem(.stateLost, .warning, since: $0.value, Self.advice($0.key)) }
    }

    /// Whether the folder keeps a copy of that file. It calls the disk.
    package static func hasCopy(of name: String, in folder: String) -> Bool {
        lossFiles(in: folder)?.contains { $0.hasPrefix("\(folder)/\(name)\(lossMark)") } ?? true
    }

    /// Nil if the folder can't be listed.
    private static func lossFiles(in folder: String) -> [String]? {
        do throws(SystemError) {
            return try FileContents.names(in: folder).filter { $0.contains(lossMark) && !$0.hasSuffix(".new") }.map { "\(folder)/\($0)" }
        } catch {
            return error.isMissingFile ? [] : nil
        }
    }

    /// Keeps a copy of a file that is about to be replaced, and logs `message`. `done` gets the reason why it can't, or nil.
    package func setAside(
        _ bytes: [UInt8], of name: String, _ message: StaticString, on queue: DiskQueue, then done: @escaping (String?) -> Void
    ) {
        let folder = path()
        let file = "\(folder)/\(name)"
        let copy = file + Self.lossMark + String(FNV.hash64(bytes), radix: 36)
        queue.run(at: copy) { () -> String? in
            let others = (Self.lossFiles(in: folder) ?? []).filter { $0.hasPrefix(file + Self.lossMark) && $0 != copy }
            guard others.count < Self.copiesMax else {
                return "\(file) keeps changing; give each node its own server.state_dir, and remove \(file)\(Self.lossMark)*"
            }
            return SystemError.catching { () throws(SystemError) in try FileContents.replace(copy, with: bytes) }?.description
        } then: { [self] obstacle in
            if let obstacle { return done(obstacle) }
            losses[copy] = Self.now
            log.error(.server, message) {
                $0.field("file", file)
                $0.field("kept_as", copy)
            }
            done(nil)
        }
    }

    /// The same, but the loop waits.
    package func setAside(_ bytes: [UInt8], of name: String, _ message: StaticString) -> String? {
        var obstacle: String?
        disk.waiting { setAside(bytes, of: name, message, on: DiskQueue(disk)) { obstacle = $0 } }
        return obstacle
    }

    private static func advice(_ file: String) -> String {
        let name = String((file.split(separator: "/").last ?? "").pieces(between: lossMark).first ?? "")
        let what =
            switch name {
            case "agents.key", "clients.key":
                "was missing and has been created anew, so earlier invites no longer work here (all nodes need the same file)"
            case "revoked.yaml": "was missing and has been created empty, so revoked tokens may work again"
            case RecordFile.name: "was damaged, so users, rules, revocations and certificates may be missing unless another node has them"
            case StoredSettings.sharedName: "was replaced after records were lost, so applied settings may be missing"
            case StateFormat.leases.name: "was damaged, so other endpoints may claim the hosts and ports that it held"
            case StateFormat.usage.name: "was damaged or came from another run, so its totals are not counted"
            case StateFormat.tenantNames.name: "was damaged or came from another run, so a domain may have changed its tenant"
            default: "was damaged, so some of its entries may be missing"
            }
        let cure = name == StoredSettings.sharedName ? "run piko server apply on the copy, in its folder," : "restore it from a backup"
        return VisibleText.escaping("\(name) \(what); \(cure) or accept the loss, then remove \(file)")
    }
}

extension ServerConfig {
    /// Where the state is kept that survives a restart; empty: nowhere.
    package var stateFolder: String { server.stateFolder(environment: Self.environment) }
    private static let environment = ProgramEnvironment.variables

    /// Nil if there is no place for automatic certificates.
    package var certificateFolder: String? { !acme.storage.isEmpty ? acme.storage : stateFolder.isEmpty ? nil : "\(stateFolder)/acme" }
}
