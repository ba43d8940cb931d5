// Changes the settings and keys in a running node's state folder: writes them, reloads, and takes them back if the reload fails.

import PikoConfig
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoServerSettings

/// Permits one change at a time.
final class SettingsEditor {
    /// A command's exclusive use of the editor.
    struct Turn {
        let caller: Caller
        let end: () -> Void
        let reply: (JSONValue) -> Void

        func finish(_ answer: JSONValue) {
            end()
            reply(answer)
        }

        func fail(_ reason: String) { finish(JSONValue(fields: ["error": .string(reason)])) }

        func attempt(_ body: () throws(ConfigError) -> Void) {
            do { try body() } catch { fail(error.message) }
        }
    }

    /// What came of following the cluster's settings.
    enum Following {
        case done
        case failed(String)
        /// Another change came first, and the files are as they were.
        case postponed
    }

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let reloader: () -> Reloader
    private(set) var isBusy = false
    /// Whether `shared.yaml` is known to hold nothing that incomplete records lack, or has a copy.
    private var isSharedFileSafe = false
    /// Whether a thread writes the cluster's settings, or takes them back.
    private var isWriting = false
    private lazy var queue = DiskQueue(parts.disk)
    /// The next reload must not begin inside the last step of this one.
    private lazy var opener = CallbackTimer(parts.loop) { [unowned self] in lifecycle.gate.open() }

    private static let pause = Duration.milliseconds(50)
    private static let pausesMax = 200

    init(_ parts: NodeParts, lifecycle: Lifecycle, reloader: @escaping () -> Reloader) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.reloader = reloader
    }

    /// Whether the caller may change something now. It must then call `end`.
    func begin() -> Bool {
        guard !isBusy, mayReload else { return false }
        isBusy = true
        return true
    }

    var mayReload: Bool { lifecycle.change.isNone && lifecycle.machine.mayReload && !lifecycle.isFrozen }

    /// Set while the node's settings can't be checked, because a file hangs.
    var stall: String? { queue.isStalled ? "a file of the node's settings does not respond; see piko server status problems" : nil }

    func end() { isBusy = false }

    var running: ServerConfig { lifecycle.setup.config }

    /// The row of a command that checks its request, and then waits for its turn.
    func operation<Request: Document>(_ name: String, _ run: @escaping (Request, Turn) throws(ConfigError) -> Void) -> Operation {
        Operation(command: name) { [unowned self] (call: Call<Request, JSONValue>) in
            awaitTurn(for: call, reply: { call.reply(outcome: $0) }, run)
        }
    }

    /// `reply` gets the turn's answer, which may be an error document.
    func awaitTurn<Request, Answer>(
        for call: Call<Request, Answer>, reply: @escaping (JSONValue) -> Void, _ run: @escaping (Request, Turn) throws(ConfigError) -> Void
    ) {
        var (timer, pauses): (CallbackTimer?, Int) = (nil, 0)
        timer = CallbackTimer(parts.loop) { [unowned self] in
            let (hasTurn, own) = (begin(), timer.take())
            pauses += 1
            if hasTurn {
                let turn = Turn(caller: call.caller, end: end, reply: reply)
                turn.attempt { () throws(ConfigError) in try run(call.input, turn) }
            } else if pauses < Self.pausesMax {
                timer = own
                own?.schedule(after: Self.pause)
            } else {
                call.refuse(Refusal(.tryAgain, stall ?? "the node is busy with another change, or is shutting down; try again"))
            }
        }
        timer?.schedule(after: .zero)
    }

    var files: SettingsFiles { SettingsFiles(invocation: parts.invocation, folder: parts.state.path()) }

    /// Runs `work` on a thread. Nothing else writes the settings meanwhile.
    func inspect<Value: Sendable>(_ work: @escaping @Sendable (SettingsFiles) -> Value, then done: @escaping (Value) -> Void) {
        let path = "\(parts.state.path())/\(StoredSettings.sharedName), or a file of the settings,"
        parts.state.runAsOwner(on: queue, at: path, { [files] in work(files) }, then: done)
    }

    // MARK: Following the cluster, while the loop goes on

    /// Writes the files on a thread, and reloads. Operators' reloads and upgrades wait until then.
    func follow(with files: [String: [UInt8]], then done: @escaping (Following) -> Void) {
        guard mayReload else { return done(.postponed) }
        opener.cancel()
        lifecycle.gate.close()
        let finish = { [self] (outcome: Following) in
            isWriting = false
            opener.schedule(after: .zero)
            done(outcome)
        }
        isWriting = true
        keepSharedFile(before: files) { [self] obstacle in
            if let obstacle { return finish(.failed(obstacle)) }
            inspect { own in
                Result { () throws(ConfigError) in try FolderChange(writing: files, in: own.folder) }
            } then: { [self] written in
                switch written {
                case .success(let change): reload(after: change, then: finish)
                case .failure(let error): finish(.failed(error.message))
                }
            }
        }
    }

    private func reload(after change: FolderChange, then done: @escaping (Following) -> Void) {
        let undo = { [self] (outcome: Following) in inspect({ _ in change.undo() }, then: { _ in done(outcome) }) }
        guard mayReload else { return undo(.postponed) }
        reloader().reload(followsCluster: true) { outcome in
            if let failure = outcome.failure { undo(.failed(failure)) } else { done(.done) }
        }
    }

    /// The node ends, so the loop waits for files that are being written.
    func finishWriting() {
        if isWriting { queue.finishAll() }
    }

    /// The records have the settings of `shared.yaml`.
    func recordsMatchFiles() { isSharedFileSafe = parts.records.log.wasIncomplete }

    /// After a loss of records, `shared.yaml` may be the only copy of applied settings. `done` gets the reason why it can't be kept.
    private func keepSharedFile(before files: [String: [UInt8]], then done: @escaping (String?) -> Void) {
        guard parts.records.log.wasIncomplete, !isSharedFileSafe else { return done(nil) }
        inspect {
            $0.sharedFile(replacedBy: files)
        } then: { [self] old in
            guard let old else { return done(nil) }
            guard let bytes = try? old.contents() else { return done(old.failure?.description) }
            let message: StaticString = "replacing shared settings that the records may have lost"
            parts.state.setAside(bytes, of: StoredSettings.sharedName, message, on: queue) { [self] obstacle in
                isSharedFileSafe = obstacle == nil
                done(obstacle)
            }
        }
    }

    // MARK: Steps of a reload, for which the loop waits

    func read() throws(ConfigError) -> StoredSettings { try files.read() }

    func check(_ shared: SettingsBundle) throws(ConfigError) -> GenerationSetup {
        queue.finishAll()
        return try files.check(shared)
    }

    /// `done` gets the reason if the reload failed. `movesGossip`: the caller moves the gossip port afterwards.
    func reload(with files: [String: [UInt8]], movesGossip: Bool = false, _ done: @escaping (String?) -> Void) throws(ConfigError) {
        var obstacle: String?
        keepSharedFile(before: files) { obstacle = $0 }
        queue.finishAll()
        if let obstacle { throw ConfigError(obstacle) }
        let change = try FolderChange(writing: files, in: parts.state.path())
        reloader().reload(movesGossip: movesGossip, followsCluster: true) { outcome in
            if outcome.failure != nil { change.undo() }
            done(outcome.failure)
        }
    }
}
