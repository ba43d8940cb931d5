// Keeps each worker's `AdminKeyFilter` up to date.

import PikoControl
import PikoFeatureSeam
import PikoHelperJobs
import PikoReactor
import PikoRecords

/// Sends the filter whenever a key is made or revoked, and soon after one expires.
final class AdminKeyFeed: NodeFeature {
    private let parts: NodeParts
    private let processes: ProcessTable
    /// Nil until this node has the cluster's records.
    private var filter: AdminKeyFilter?
    private lazy var timer: CallbackTimer = CallbackTimer(parts.loop) { [unowned self] in update() }

    /// An expired key passes the filter for at most this long.
    private static let reviewTime = Duration.seconds(60)

    init(_ parts: NodeParts, processes: ProcessTable) {
        self.parts = parts
        self.processes = processes
    }

    func start() { update() }
    func stop() { timer.cancel() }
    func recordsStateChanged() { if filter == nil { update() } }
    func recordsChanged(_ keys: [RecordKey]) { if keys.contains(where: { $0.kind == .adminKey }) { update() } }
    func workerJoined(_ process: WorkerProcess) { send(to: [process]) }

    private func update() {
        if filter == nil, parts.records.progress == .catchingUp { return }
        if parts.records.map.count(of: .adminKey) > 0 { timer.schedule(after: Self.reviewTime) }
        let current = AdminKeys(store: parts.records, addAddress: { _ in }).filter(at: .now)
        if exchange(&filter, with: current) != current { send(to: processes.workers) }
    }

    private func send(to workers: [WorkerProcess]) {
        if let filter { FeatureUpdate.adminKeys(filter).send(to: workers.map(\.link)) }
    }
}
