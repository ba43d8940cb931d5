// The node's `server.state_dir`: looks after its files, and reports the state that was lost.
//
// Each loss leaves a file NAME.lost-ID. So it stays a problem over restarts and upgrades, until the operator removes that file.

import PikoBase
import PikoReactor
import PikoRecords
import PikoTelemetry
import PikoText

/// All `StateFile`s of a node.
final class StateFolder {
    let loop: Loop
    let log: Logger
    let lock: StateLock
    /// The folder of the configuration in effect; empty: none.
    var path: () -> String = { "" }
    /// The node ends or another program takes over, so no write may run in the background.
    private(set) var isStopped = false
    private var files: [StateFile] = []
    /// The path of each loss's file, and when this run first saw it, in seconds since 1970.
    private var losses: [String: UInt64] = [:]

    static let lossMark = ".lost-"
    /// Of each file. Beyond that, the file stays as it is and nothing is saved in its place.
    private static let copiesMax = 8
    private static let lossesListedMax = 32
    private static let refreshTimeMax = Duration.milliseconds(20)

    /// In seconds since 1970.
    static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000_000 }

    init(_ loop: Loop, log: Logger) {
        self.loop = loop
        self.log = log
        lock = StateLock(log)
    }

    func add(_ file: StateFile) { files.append(file) }

    /// Why one of the files can't be read or saved.
    var failure: String? { files.lazy.compactMap(\.failure).first }

    func isFailing(like format: StateFormat) -> Bool {
        files.contains { $0.failure != nil && "\($0.format.failure)" == "\(format.failure)" }
    }

    /// Finds files that have changed, and repeats the writes that failed. Call it every few seconds.
    func refresh() {
        lock.follow(path())
        let deadline = SystemClock.now + Self.refreshTimeMax
        for file in files.shuffled() where SystemClock.now < deadline { file.refresh() }
        let present = lossFiles().prefix(Self.lossesListedMax)
        losses = losses.filter { present.contains($0.key) }
        for file in present where losses[file] == nil {
            losses[file] = Self.now
            log.error(.server, "stored state was lost") { $0.field("err", Self.advice(file)) }
        }
    }

    /// Brings the files up to date, one after another, so that the loop goes on between them.
    func saveAll(from index: Int = 0, then done: @escaping () -> Void) {
        guard index < files.count else { return done() }
        files[index].save { [self] _ in saveAll(from: index + 1, then: done) }
    }

    /// Waits until the disk has everything.
    func stop() {
        isStopped = true
        for file in files { file.flush() }
    }

    // MARK: Losses

    var problems: [Problem] {
        losses.sorted { $0.key < $1.key }.map { Problem(.stateLost, .warning, since: $0.value, Self.advice($0.key)) }
    }

    private func lossFiles() -> [String] {
        let folder = path()
        let names = folder.isEmpty ? [] : (try? FileContents.names(in: folder)) ?? []
        return names.filter { $0.contains(Self.lossMark) && !$0.hasSuffix(".new") }.map { "\(folder)/\($0)" }
    }

    /// Keeps a copy of a file that is about to be replaced, and logs `message`. Returns why it can't, or nil.
    func setAside(_ bytes: [UInt8], of name: String, _ message: StaticString) -> String? {
        let file = "\(path())/\(name)"
        let copy = file + Self.lossMark + String(FNV.hash64(bytes), radix: 36)
        guard lossFiles().count(where: { $0.hasPrefix(file + Self.lossMark) && $0 != copy }) < Self.copiesMax else {
            return "\(file) keeps changing; give each node its own server.state_dir, and remove \(file)\(Self.lossMark)*"
        }
        do throws(SystemError) {
            try FileContents.replace(copy, with: bytes)
        } catch {
            return error.description
        }
        losses[copy] = Self.now
        log.error(.server, message) {
            $0.field("file", file)
            $0.field("kept_as", copy)
        }
        return nil
    }

    private static func advice(_ file: String) -> String {
        let name = String((file.split(separator: "/").last ?? "").pieces(between: lossMark).first ?? "")
        let what =
            switch name {
            case "agents.key", "clients.key":
                "was missing and has been created anew, so earlier invites no longer work here (all nodes need the same file)"
            case "revoked.yaml": "was missing and has been created empty, so revoked tokens may work again"
            case RecordFile.name: "was damaged, so users, revocations and certificates may be missing unless another node has them"
            case StateFormat.leases.name: "was damaged, so other endpoints may claim the hosts and ports that it held"
            case StateFormat.usage.name: "was damaged or came from another run, so its totals are not counted"
            case StateFormat.tenantNames.name: "was damaged or came from another run, so a domain may have changed its tenant"
            default: "was damaged, so some of its entries may be missing"
            }
        return VisibleText.escaping("\(name) \(what); restore it from a backup or accept the loss, then remove \(file)")
    }
}
