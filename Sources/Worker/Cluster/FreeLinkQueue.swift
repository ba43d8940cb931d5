// The requests that could use a busy link to a node, but wait for a new one. A handshake is quicker than the queue behind a transfer.

import PikoBase
import PikoReactor

/// The waiting requests for one node. If the new link is late, they take a busy one after all.
final class FreeLinkQueue {
    /// TCP and TLS need two round trips.
    private static let waitTimeout = Duration.seconds(1)
    /// How long nobody waits after a wait in vain.
    private static let pauseTime = Duration.seconds(30)

    private let loop: Loop
    private var waiting: [(request: Router, retry: () -> Void)] = []
    private var pausedUntil = Instant(nanoseconds: 0)
    private lazy var timer = CallbackTimer(loop) { [unowned self] in giveUp() }

    init(_ loop: Loop) { self.loop = loop }

    var isOpen: Bool { loop.now >= pausedUntil }

    /// `retry` chooses a link again. It runs once, later, unless the request is removed.
    func add(_ request: Router, retry: @escaping () -> Void) {
        if waiting.isEmpty { timer.schedule(after: Self.waitTimeout) }
        waiting.append((request, retry))
    }

    func remove(_ request: Router) { waiting.removeAll { $0.request === request } }

    func linkArrived() {
        pausedUntil = loop.now
        retryAll()
    }

    /// No new link is coming soon.
    func giveUp() {
        guard !waiting.isEmpty else { return }
        pausedUntil = loop.now + Self.pauseTime
        retryAll()
    }

    private func retryAll() {
        timer.cancel()
        for entry in exchange(&waiting, with: []) { entry.retry() }
    }
}
