// Gives a backup's claims their time again, unless a peer answers. A living cluster knows better who holds each name.

import PikoFeatureSeam
import PikoGossip
import PikoNodeState
import PikoOwners
import PikoReactor
import PikoServerSettings

/// Reads the file that `piko server restore` has left, and removes it once the node has decided.
final class RestoredClaims {
    private let parts: NodeParts
    private let store: ClaimStore
    private let queue: DiskQueue
    private var claims: [Claim]?

    /// The peers of a restored pod are new too, and start without claims.
    private static let isInNewCluster = ProgramEnvironment.variables[NodeFiles.restoreVariable] != nil

    init(_ parts: NodeParts, store: ClaimStore) {
        self.parts = parts
        self.store = store
        queue = DiskQueue(parts.disk)
    }

    /// Meanwhile, a new claim could take one of the names.
    var isUndecided: Bool { claims != nil }

    func start(_ config: ServerConfig) {
        claims = StateFile.peek(StateFormat(name: ClaimFile.restoredName), config).flatMap(ClaimFile.parse)?.claims
        decide()
    }

    /// Does nothing while the node still looks for its peers.
    func decide() {
        guard Self.isInNewCluster || parts.records.progress != .catchingUp, let restored = claims.take() else { return }
        if Self.isInNewCluster || parts.records.roster.live.isEmpty { store.change { index, now in index.restore(restored, now: now) } }
        let path = "\(parts.state.path())/\(ClaimFile.restoredName)"
        store.file.save { [queue] isSaved in
            if isSaved { queue.run(at: path, { FileContents.remove(path) }, then: { _ in }) }
        }
        if parts.disk.mayWait { store.file.flush() }
    }
}
