// Passes changes in key files and fetched key sets on to the workers.

import PikoControl
import PikoTelemetry

/// Keeps the workers' token keys up to date.
final class TokenKeyWatcher {
    private let log: Logger
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let keySets: KeySets
    var keysChanged: () -> Void = {}

    init(log: Logger, lifecycle: Lifecycle, processes: ProcessTable, keySets: KeySets) {
        self.log = log
        self.lifecycle = lifecycle
        self.processes = processes
        self.keySets = keySets
    }

    /// A worker saw a token with an unknown key. Fetches the port's key set early.
    func keyIsMissing(at port: TokenPort) {
        if !lifecycle.isFrozen, let url = lifecycle.setup.tokenKeys.fetchedURL(port) { keySets.keyIsMissing(url) }
    }

    /// Whether the worker has the current configuration.
    private func hears(_ process: WorkerProcess) -> Bool {
        let current = lifecycle.machine.currentGeneration
        return process.generation == current || process.generation < current && process.takesSettings
    }

    /// Reads the key files again and sends changed keys to the workers.
    func refresh() {
        keySets.tick()
        let changes = lifecycle.setup.tokenKeys.refresh(log, keySets)
        for process in processes.workers where process.isLinked && hears(process) {
            for message in changes { process.link.send(message) }
        }
        if !changes.isEmpty { keysChanged() }
    }
}
