// Passes changes in key files and fetched key sets on to the workers.

import PikoControl
import PikoFeatureSeam
import PikoTelemetry

/// Keeps the workers' token keys up to date.
final class TokenKeyWatcher {
    private let log: Logger
    private let lifecycle: Lifecycle
    private let processes: ProcessTable
    private let keySets: KeySets
    /// A tenant's hung file must not hold up the server's own keys.
    private let queues: (ports: DiskQueue, tenants: DiskQueue)

    init(_ disk: Disk, log: Logger, lifecycle: Lifecycle, processes: ProcessTable, keySets: KeySets) {
        queues = (DiskQueue(disk), DiskQueue(disk))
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
    private func hears(_ process: WorkerProcess) -> Bool { process.generation <= lifecycle.machine.currentGeneration }

    /// Reads the key files again and sends changed keys to the workers.
    func refresh() {
        keySets.tick()
        send(lifecycle.setup.tokenKeys.fetchedChanges(keySets))
        readFiles(ofTenants: false)
        readFiles(ofTenants: true)
    }

    private func readFiles(ofTenants: Bool) {
        let queue = ofTenants ? queues.tenants : queues.ports
        queue.abandonRead(unlessAt: lifecycle.setup.tokenKeys.files(ofTenants: ofTenants).flatMap(\.paths))
        queue.finishIfPermitted()
        let keyring = lifecycle.setup.tokenKeys
        let files = keyring.files(ofTenants: ofTenants)
        guard queue.isIdle, let first = files.first?.paths.first else { return }
        queue.read(from: first) { progress in
            files.compactMap { $0.reread(progress) }
        } then: { [unowned self] changed in
            guard !changed.isEmpty, !lifecycle.isFrozen else { return }
            guard keyring === lifecycle.setup.tokenKeys else { return readFiles(ofTenants: ofTenants) }
            send(keyring.take(changed, log, keySets))
        }
    }

    private func send(_ changes: [ControlMessage]) {
        for process in processes.workers where process.isLinked && hears(process) {
            for message in changes { process.link.send(message) }
        }
    }
}
