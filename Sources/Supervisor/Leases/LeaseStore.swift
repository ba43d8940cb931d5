// Keeps the node's leases on disk and in gossip.

import PikoBase
import PikoGossip
import PikoReactor
import PikoTelemetry

/// The book of leases with its two copies.
final class LeaseStore {
    private let loop: Loop
    private let log: Logger
    private let cluster: () -> Cluster?
    private(set) var book = LeaseBook()
    private(set) var file = LeaseFile()
    private var isUnsaved = false
    private var nextSave = Instant(nanoseconds: 0)
    private lazy var saver = CallbackTimer(loop) { [unowned self] in save() }
    /// Receives every change after it is published.
    var changed: (LeaseBook.Change) -> Void = { _ in }

    init(_ loop: Loop, log: Logger, cluster: @escaping () -> Cluster?) {
        self.loop = loop
        self.log = log
        self.cluster = cluster
    }

    /// Milliseconds since 1970.
    static var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000 }

    /// Reads the folder's file, unless that is done already.
    func open(_ folder: String) {
        guard let stored = file.open(folder, log: log) else { return }
        if !book.records.isEmpty { saveSoon() }
        merge(stored)
    }

    func merge(_ leases: [Lease]) { change { book, now in for lease in leases { book.merge(lease, now: now) } } }

    /// Runs `body` on the book, then publishes and saves what has changed.
    func change<Value>(_ body: (inout LeaseBook, _ now: UInt64) -> Value) -> Value {
        let value = body(&book, Self.now)
        for change in book.takeChanges() {
            if let new = change.new { cluster()?.publish(.lease(new), isPresent: true) }
            if let old = change.old { cluster()?.publish(.lease(old), isPresent: false) }
            isUnsaved = true
            // A mere renewal waits for the next regular save.
            if change.old?.granted != change.new?.granted || change.isLoss { saveSoon() }
            changed(change)
        }
        return value
    }

    private func saveSoon() {
        isUnsaved = true
        if !saver.isScheduled { saver.schedule(at: max(nextSave, loop.now)) }
    }

    /// Writes what is unsaved. Writing blocks the supervisor, so saves in a burst of claims take at most a tenth of its time.
    func save() {
        saver.cancel()
        guard isUnsaved else { return }
        let start = SystemClock.now
        isUnsaved = !file.save(book.records.values, log: log)
        nextSave = start + (SystemClock.now - start) * 10
    }
}
