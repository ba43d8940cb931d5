// Keeps the node's claims on disk and in gossip.

import PikoBase
import PikoFeatureSeam
import PikoGossip
import PikoOwners
import PikoReactor

/// The index of claims with its two copies.
final class ClaimStore {
    private let cluster: () -> Cluster?
    private(set) var index = ClaimIndex()
    let file: StateFile
    /// Whether a claim was renewed or has expired since the last save.
    private var hasMinorChanges = false
    /// The names that this node has granted and the disk does not have yet.
    private var unsaved: Set<ClaimName> = []
    /// Receives every change after it is published.
    var changed: (ClaimIndex.Change) -> Void = { _ in }

    init(in folder: StateFolder, cluster: @escaping () -> Cluster?) {
        self.cluster = cluster
        file = StateFile(.leases, in: folder)
        file.merge = { [unowned self] bytes in
            guard let (claims, damaged) = ClaimFile.parse(bytes) else { return .unusable("has an unknown format; restore it or remove it") }
            merge(claims)
            return damaged > 0 ? .incomplete("skipped damaged lines in the file of claims") : .merged
        }
        file.contents = { [unowned self] in ClaimFile.body(of: index.records.values) }
    }

    /// Milliseconds since 1970.
    static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000 }

    func merge(_ claims: [Claim]) { change { index, now in for claim in claims { index.merge(claim, now: now) } } }

    /// Runs `body` on the index, then publishes and saves what has changed.
    func change<Value>(_ body: (inout ClaimIndex, _ now: UInt64) -> Value) -> Value {
        let value = body(&index, Self.now)
        for change in index.takeChanges() {
            if let new = change.new { cluster()?.publish(.claim(new), isPresent: true) }
            if let old = change.old { cluster()?.publish(.claim(old), isPresent: false) }
            // A mere renewal waits for the next regular save.
            if change.old?.granted != change.new?.granted || change.isLoss { file.save() } else { hasMinorChanges = true }
            if change.owner == nil { unsaved.remove(change.name) }
            changed(change)
        }
        return value
    }

    func saveRenewals() {
        if hasMinorChanges { file.save() }
        hasMinorChanges = false
    }

    /// Notes a new claim that must reach the disk before an agent hears of it.
    func promise(_ name: ClaimName) { unsaved.insert(name) }

    /// Calls `done` when the disk has these claims, or has failed.
    func whenSaved(_ claims: [Claim], _ done: @escaping (_ isSaved: Bool) -> Void) {
        guard claims.contains(where: { unsaved.contains($0.name) }) else { return done(true) }
        file.save { [unowned self] isSaved in
            if isSaved { unsaved.subtract(claims.filter { index[$0.name]?.granted == $0.granted }.map(\.name)) }
            done(isSaved)
        }
    }
}
