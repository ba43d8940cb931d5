// Decides when UDP sockets are read. Waking up for each datagram costs more than carrying it. So while datagrams come fast, they gather in
// the kernel for a moment, as they do at a network card that moderates its interrupts. Slower traffic never waits.

import PikoBase
import PikoReactor

/// Watches a socket, or a group of them, until `close`.
final class BatchReader: Timer {
    private let pause: UInt64
    private var source: ReadinessSource?
    private var read: (() -> Int)?
    private var lastRead: UInt64 = 0

    /// 8,000 datagrams a second.
    private static let busyInterval = millisecond / 8
    static let portPause = millisecond
    /// Longer than the port's, so that the port's next batch usually ends it.
    static let servicePause = portPause * 5 / 4

    /// `read` takes one batch, and returns how many datagrams it had.
    init(_ loop: Loop, watching descriptor: Int32, pause: UInt64, read: @escaping () -> Int) throws(SystemError) {
        (self.pause, self.read) = (pause, read)
        super.init(loop)
        source = try ReadinessSource(loop, readable: descriptor) { [self] in fired() }
    }

    override func fired() {
        let (count, now) = (read?() ?? 0, loop.now.nanoseconds)
        let isBusy = now - exchange(&lastRead, with: now) < UInt64(count) * Self.busyInterval
        // A large batch has paid for its wake-up, and more may be waiting.
        let pauses = isBusy && count < DatagramBatch.countMax / 2
        source?.isPaused = pauses
        if pauses { schedule(at: Instant(nanoseconds: now + pause)) }
    }

    /// Ends a pause that is nearly over. A process that is awake anyway calls this, and saves a wake-up.
    func readEarly() {
        if isScheduled, loop.now.nanoseconds - lastRead >= pause * 3 / 5 { schedule(at: loop.now) }
    }

    func close() {
        source.take()?.close()
        read = nil
        cancel()
    }
}
