// Changes the settings and keys in a running node's state folder: writes them, reloads, and takes them back if the reload fails.

import PikoConfig
import PikoDocuments
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoServerSettings

/// Permits one change at a time.
final class SettingsEditor {
    /// A command's exclusive use of the editor.
    struct Turn {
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

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let reloader: () -> Reloader
    private(set) var isBusy = false
    private lazy var queue = DiskQueue(parts.disk)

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
            var (timer, pauses): (CallbackTimer?, Int) = (nil, 0)
            timer = CallbackTimer(parts.loop) { [unowned self] in
                let (hasTurn, own) = (begin(), timer.take())
                pauses += 1
                if hasTurn {
                    let turn = Turn(end: end) { call.reply(outcome: $0) }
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
    }

    var files: SettingsFiles { SettingsFiles(invocation: parts.invocation, folder: parts.state.path()) }

    /// Runs `work` on a thread. Nothing else writes the settings meanwhile.
    func inspect<Value: Sendable>(_ work: @escaping @Sendable (SettingsFiles) -> Value, then done: @escaping (Value) -> Void) {
        let path = "\(parts.state.path())/\(StoredSettings.sharedName), or a file of the settings,"
        parts.state.runAsOwner(on: queue, at: path, { [files] in work(files) }, then: done)
    }

    // MARK: Steps of a reload, for which the loop waits

    func read() throws(ConfigError) -> StoredSettings { try files.read() }

    func check(_ shared: SettingsBundle) throws(ConfigError) -> GenerationSetup {
        queue.finishAll()
        return try files.check(shared)
    }

    /// `done` gets the reason if the reload failed. `movesGossip`: the caller moves the gossip port afterwards.
    func reload(with files: [String: [UInt8]], movesGossip: Bool = false, _ done: @escaping (String?) -> Void) throws(ConfigError) {
        queue.finishAll()
        let change = try FolderChange(writing: files, in: parts.state.path())
        reloader().reload(movesGossip: movesGossip, followsCluster: true) { outcome in
            if outcome.failure != nil { change.undo() }
            done(outcome.failure)
        }
    }
}
