// Saves the address that a node has found at its start. If the disk is full, the node serves, and tries again.

import PikoConfig
import PikoFeatureSeam
import PikoJSON
import PikoNodeState
import PikoReactor
import PikoTelemetry

final class UnsavedAddress: NodeFeature {
    private let parts: NodeParts
    private let since = StateFolder.now
    private var failure: String?
    private lazy var queue = DiskQueue(parts.disk)
    private lazy var timer = CallbackTimer(parts.loop) { [unowned self] in save() }

    init(_ parts: NodeParts) { self.parts = parts }

    func start() { save() }
    func stop() { timer.cancel() }

    private func save() {
        guard let move = parts.unsavedMove else { return }
        parts.state.runAsOwner(on: queue, at: "\(parts.state.path())/\(StoredSettings.nodeName)") { [invocation = parts.invocation] in
            Result { () throws(ConfigError) in
                let stored = try StoredSettings(invocation, environment: ProgramEnvironment.variables)
                if move.isMissing(from: stored.node) { try OwnAddress.save(move, in: stored.folder) }
            }
        } then: { [self] result in
            failure = result.failure.map { "this node's new address is not saved: \($0.message)" }
            if failure == nil { parts.unsavedMove = nil } else { timer.schedule(after: .seconds(2)) }
        }
    }

    var problems: [Problem] { failure.map { [Problem(.stateFolder, .warning, since: since, $0)] } ?? [] }

    /// The next program would read the old address.
    func objection(toProgram report: JSONValue) -> String? { failure }
}
