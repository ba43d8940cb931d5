// Decides when UDP sockets are read. Waking up for each datagram costs more than carrying it. So while datagrams come fast, they gather in
// the kernel for a moment, as they do at a network card that moderates its interrupts. Slower traffic never waits.

import PikoBase
import PikoReactor

/// Watches a socket, or a group of them, until `close`.
final class BatchReader: Timer {
    private var source: ReadinessSource?
    private var read: (() -> Int)?
    private var lastRead: UInt64 = 0

    /// 8,000 datagrams a second.
    private static let busyInterval = millisecond / 8
    private static let pause = millisecond / 2

    /// `read` takes one batch, and returns how many datagrams it had.
    init(_ loop: Loop, watching descriptor: Int32, read: @escaping () -> Int) throws(SystemError) {
        self.read = read
        super.init(loop)
        source = try ReadinessSource(loop, readable: descriptor) { [self] in fired() }
    }

    override func fired() {
        let (count, now) = (read?() ?? 0, loop.now.nanoseconds)
        let isBusy = now - exchange(&lastRead, with: now) < UInt64(count) * Self.busyInterval
        // A large batch has paid for its wake-up, and more may be waiting.
        let pauses = isBusy && count < DatagramBatch.countMax / 2
        source?.isPaused = pauses
        if pauses { schedule(at: Instant(nanoseconds: now + Self.pause)) }
    }

    func close() {
        source.take()?.close()
        read = nil
        cancel()
    }
}
