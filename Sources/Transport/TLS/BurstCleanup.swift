// Returns the memory of a burst of handshakes to the system. Their freed buffers lie between the sessions that stay, so the allocator
// would keep them for ever.

internal import PikoBase
internal import PikoReactor

/// Watches the handshakes of one loop.
final class BurstCleanup {
    /// Fewer handshakes at once leave too little behind.
    private static let burstMin = 8
    /// A cleanup walks the heap's free blocks, so it runs this often at most.
    private static let interval = Duration.seconds(5)

    private var inProgress = 0
    private var peak = 0
    private var timer: CallbackTimer?

    init(_ loop: Loop) { timer = CallbackTimer(loop) { [unowned self] in cleanUp() } }

    func note(inProgress: Int) {
        self.inProgress = inProgress
        peak = max(peak, inProgress)
        if peak >= Self.burstMin, let timer, !timer.isScheduled { timer.schedule(after: Self.interval) }
    }

    /// While the burst lasts, its buffers are used again. The next handshake that ends sets the timer anew.
    private func cleanUp() {
        guard inProgress <= peak / 4 else { return }
        peak = inProgress
        Heap.returnFreePages()
    }
}
