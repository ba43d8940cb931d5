// Keeps the node's leases on disk and in gossip.

import PikoBase
import PikoFeatureSeam
import PikoGossip
import PikoOwners
import PikoReactor

/// The book of leases with its two copies.
final class LeaseStore {
    private let cluster: () -> Cluster?
    private(set) var book = LeaseBook()
    let file: StateFile
    /// Whether a lease was renewed or has expired since the last save.
    private var hasMinorChanges = false
    /// The names that this node has granted and the disk does not have yet.
    private var unsaved: Set<ClaimName> = []
    /// Receives every change after it is published.
    var changed: (LeaseBook.Change) -> Void = { _ in }

    init(in folder: StateFolder, cluster: @escaping () -> Cluster?) {
        self.cluster = cluster
        file = StateFile(.leases, in: folder)
        file.merge = { [unowned self] bytes in
            guard let (leases, damaged) = LeaseFile.parse(bytes) else { return .unusable("has an unknown format; restore it or remove it") }
            merge(leases)
            return damaged > 0 ? .incomplete("skipped damaged lines in the file of claims") : .merged
        }
        file.contents = { [unowned self] in LeaseFile.body(of: book.records.values) }
    }

    /// Milliseconds since 1970.
    static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000 }

    func merge(_ leases: [Lease]) { change { book, now in for lease in leases { book.merge(lease, now: now) } } }

    /// Runs `body` on the book, then publishes and saves what has changed.
    func change<Value>(_ body: (inout LeaseBook, _ now: UInt64) -> Value) -> Value {
        let value = body(&book, Self.now)
        for change in book.takeChanges() {
            if let new = change.new { cluster()?.publish(.lease(new), isPresent: true) }
            if let old = change.old { cluster()?.publish(.lease(old), isPresent: false) }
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

    /// Notes a new lease that must reach the disk before an agent hears of it.
    func promise(_ name: ClaimName) { unsaved.insert(name) }

    /// Calls `done` when the disk has these leases, or has failed.
    func whenSaved(_ leases: [Lease], _ done: @escaping (_ isSaved: Bool) -> Void) {
        guard leases.contains(where: { unsaved.contains($0.name) }) else { return done(true) }
        file.save { [unowned self] isSaved in
            if isSaved { unsaved.subtract(leases.filter { book[$0.name]?.granted == $0.granted }.map(\.name)) }
            done(isSaved)
        }
    }
}
