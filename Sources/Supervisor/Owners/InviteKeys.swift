// What a server with a domain needs to sign an invite: its terms, its keys and its own certificate. It also saves the terms.

import PikoBase
import PikoConfig
import PikoFeatureSeam
import PikoReactor
import PikoServerSettings

/// Reads the keys again before each invite, so that a rotated key needs no reload.
final class InviteKeys: NodeFeature {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let termsFile: StateFile
    private(set) var files = FileSnapshot()
    private lazy var queue = DiskQueue(parts.disk)
    /// Who waits for the running read, and who for the next one. The API limits their number.
    private var served: [() -> Void] = []
    private var waiting: [() -> Void] = []
    private var isReading = false
    private lazy var waitTimer = CallbackTimer(parts.loop) { [unowned self] in stopWaiting() }

    /// After this time, an invite uses the keys of the last read.
    private static let waitMax = Duration.seconds(3)

    init(_ parts: NodeParts, lifecycle: Lifecycle) {
        self.parts = parts
        self.lifecycle = lifecycle
        termsFile = StateFile(StateFormat(name: DomainFiles.termsName), in: parts.state)
    }

    private var config: ServerConfig { lifecycle.setup.config }
    private var workingFolder: String { ProgramEnvironment.workingDirectory ?? "." }

    var terms: InviteTerms { InviteTerms(config, folder: workingFolder) }

    private var paths: [String] {
        guard !config.server.domain.isEmpty else { return [] }
        let terms = terms
        return [terms.agents.keyFile, terms.clients.keyFile, terms.certificateFile]
    }

    func start() { configurationChanged() }
    func stop() { stopWaiting() }

    func configurationChanged() {
        guard !config.server.domain.isEmpty else { return }
        if parts.disk.mayWait { files = FileSnapshot(reading: paths, bytesMax: SecretFile.bytesMax) }
        // A reload that follows another node's `apply` must not wait for a sync.
        termsFile.keep(Array(terms.text.utf8), waits: lifecycle.gate.isOpen)
    }

    /// Calls `done` once the files have been read, or have taken too long. Callers keep their order.
    func refresh(then done: @escaping () -> Void) {
        guard !queue.isStalled || waitTimer.isScheduled else { return done() }
        waiting.append(done)
        if !waitTimer.isScheduled { waitTimer.schedule(after: Self.waitMax) }
        read()
    }

    private func read() {
        guard !isReading, !waiting.isEmpty else { return }
        isReading = true
        served = exchange(&waiting, with: [])
        let asked = paths
        queue.read(from: config.stateFolder) { progress in
            FileSnapshot(reading: asked, bytesMax: SecretFile.bytesMax, progress)
        } then: { [self] found in
            isReading = false
            if asked == paths { files = found }
            if waiting.isEmpty { waitTimer.cancel() }
            for done in exchange(&served, with: []) { done() }
            read()
        }
    }

    private func stopWaiting() {
        waitTimer.cancel()
        for done in exchange(&served, with: []) + exchange(&waiting, with: []) { done() }
    }
}
