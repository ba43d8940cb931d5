// Gives a backup's claims their time again, unless a peer answers. A living cluster knows better who holds each name.

import PikoFeatureSeam
import PikoGossip
import PikoNodeState
import PikoOwners
import PikoReactor
import PikoServerSettings

/// Reads the file that `piko server restore` has left, and removes it once the node has decided.
final class RestoredLeases {
    private let parts: NodeParts
    private let store: LeaseStore
    private let queue: DiskQueue
    private var leases: [Lease]?

    /// The peers of a restored pod are new too, and start without claims.
    private static let isInNewCluster = ProgramEnvironment.variables[NodeFiles.restoreVariable] != nil

    init(_ parts: NodeParts, store: LeaseStore) {
        self.parts = parts
        self.store = store
        queue = DiskQueue(parts.disk)
    }

    /// Meanwhile, a new claim could take one of the names.
    var isUndecided: Bool { leases != nil }

    func start(_ config: ServerConfig) {
        leases = StateFile.peek(StateFormat(name: LeaseFile.restoredName), config).flatMap(LeaseFile.parse)?.leases
        decide()
    }

    /// Does nothing while the node still looks for its peers.
    func decide() {
        guard Self.isInNewCluster || parts.records.progress != .catchingUp, let restored = leases.take() else { return }
        if Self.isInNewCluster || parts.records.roster.live.isEmpty { store.change { book, now in book.restore(restored, now: now) } }
        let path = "\(parts.state.path())/\(LeaseFile.restoredName)"
        store.file.save { [queue] isSaved in
            if isSaved { queue.run(at: path, { FileContents.remove(path) }, then: { _ in }) }
        }
        if parts.disk.mayWait { store.file.flush() }
    }
}
