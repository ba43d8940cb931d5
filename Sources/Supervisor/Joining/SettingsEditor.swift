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

    private static let pause = Duration.milliseconds(50)
    private static let pausesMax = 200

    init(_ parts: NodeParts, lifecycle: Lifecycle, reloader: @escaping () -> Reloader) {
        self.parts = parts
        self.lifecycle = lifecycle
        self.reloader = reloader
    }

    /// Whether the caller may change something now. It must then call `end`.
    func begin() -> Bool {
        guard !isBusy, lifecycle.change.isNone, lifecycle.machine.mayReload, !lifecycle.isFrozen else { return false }
        isBusy = true
        return true
    }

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
                    call.refuse(Refusal(.tryAgain, "the node is busy with another change, or is shutting down; try again"))
                }
            }
            timer?.schedule(after: .zero)
        }
    }

    func read() throws(ConfigError) -> StoredSettings {
        let stored = try StoredSettings(parts.invocation.strictly, environment: ProgramEnvironment.variables)
        guard !stored.folder.isEmpty, ProgramEnvironment.realPath(parts.state.path()) == stored.folder else {
            throw ConfigError("server.state_dir: is not set, or has changed; set it and reload the server")
        }
        return stored
    }

    func isInForce(_ shared: SettingsBundle) -> Bool {
        let path = "\(parts.state.path())/\(StoredSettings.sharedName)"
        return (try? FileContents.readFile(path, bytesMax: ConfigFile.bytesMax)) == shared.values.yaml
    }

    /// Throws what a reload with these shared settings would find, apart from ports that are taken.
    @discardableResult
    func check(_ shared: SettingsBundle) throws(ConfigError) -> GenerationSetup {
        var stored = try read()
        stored.shared = shared.values
        let copies = try FolderChange(writing: shared.files, in: stored.folder)
        defer { copies.undo() }
        let setup = try GenerationSetup(reading: try stored.load(read: FileContents.read))
        if let problem = setup.tokenKeys.problem { throw ConfigError(problem) }
        return setup
    }

    /// `done` gets the reason if the reload failed. `movesGossip`: the caller moves the gossip port afterwards.
    func reload(with files: [String: [UInt8]], movesGossip: Bool = false, _ done: @escaping (String?) -> Void) throws(ConfigError) {
        let change = try FolderChange(writing: files, in: parts.state.path())
        reloader().reload(movesGossip: movesGossip, followsCluster: true) { outcome in
            if outcome.failure != nil { change.undo() }
            done(outcome.failure)
        }
    }
}
