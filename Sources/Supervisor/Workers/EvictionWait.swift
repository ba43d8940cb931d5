// An original agent with running streams can't leave a node that shuts down. The other nodes must reach it meanwhile, so the proxy port
// stays open until every worker has said that its original agents have left.

import PikoControl
import PikoFeatureSeam

/// The workers that still have such agents.
final class EvictionWait {
    private let lifecycle: Lifecycle
    private var workers: Set<UInt32> = []

    init(_ lifecycle: Lifecycle) { self.lifecycle = lifecycle }

    func begin(_ processes: [WorkerProcess]) {
        for process in processes where process.isLinked {
            workers.insert(process.worker)
            process.link.send(.admitTunnels(false), fields: .shuttingDown)
        }
        if workers.isEmpty { lifecycle.handle(.agentsLeft) }
    }

    /// The worker has answered or ended.
    func settled(_ worker: UInt32) {
        if workers.remove(worker) != nil, workers.isEmpty { lifecycle.handle(.agentsLeft) }
    }
}
