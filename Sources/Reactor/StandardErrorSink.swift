// The log of every program: lines go to stderr, and into a backlog while its reader is behind. Only a process's end waits for the reader.

internal import Glibc
public import PikoBase
internal import PikoCIOCore

/// Decides when lines are written. Only the main thread may use it.
public final class StandardErrorSink: LogSink {
    /// The first use opens a file, so a process must get it before it confines itself.
    @safe nonisolated(unsafe) public static let shared = StandardErrorSink()

    /// Access lines wait until they have this size, or for this time after the last write.
    private static let batchBytes = 32_768
    private static let batchTime = Duration.milliseconds(100)
    /// After the reader has taken something, it will probably take more soon.
    private static let retryTimeMin = Duration.milliseconds(1)
    private static let retryTimeMax = Duration.milliseconds(20)

    private let output = cio_log_open(2)
    private let backlog = LogBacklog(bytesMax: 3 << 20)
    /// Nil until the process has a loop. Without one, each line is written at once.
    private var timer: CallbackTimer?
    private var bytesSinceWrite = 0
    private var nextBatch = Instant(nanoseconds: 0)
    /// Nil unless the reader is behind.
    private var retryTime: Duration?

    private override init() {
        super.init()
        atexit { StandardErrorSink.shared.finish() }
    }

    /// Lets the loop write batches and the backlog. `memoryBytes`: what the process may use, if that may be little.
    public func attach(to loop: Loop, memoryBytes: Int = .max) {
        backlog.bytesMax = min(backlog.bytesMax, memoryBytes / 128)
        timer = CallbackTimer(loop) { [unowned self] in flush() }
        flush()
    }

    public override func write(_ line: Span<UInt8>) -> Bool {
        // Lines keep their order unless the reader is behind.
        if retryTime == nil { flush() }
        report(lost: backlog.add(line, as: .event))
        flush()
        return true
    }

    public override func write(access line: Span<UInt8>, mayWait: Bool) -> Bool {
        report(lost: backlog.add(line, as: .access))
        bytesSinceWrite += line.count
        guard let timer, bytesSinceWrite < Self.batchBytes else {
            flush()
            return true
        }
        if retryTime != nil { return true }
        if !mayWait || output.is_terminal {
            timer.schedule(after: .zero)
        } else if !timer.isScheduled {
            timer.schedule(at: nextBatch)
        }
        return true
    }

    /// Writes the backlog, and drops what the reader does not take in time. `exit` does this by itself, but an exec does not.
    /// The default is well below the time that a supervisor gives a worker to end.
    public func finish(within time: Duration = .seconds(1)) {
        let deadline = SystemClock.now + time
        flush()
        while retryTime != nil, SystemClock.now < deadline {
            usleep(1_000)
            flush()
        }
        report(lost: backlog.dropAll())
    }

    private func flush() {
        if backlog.isEmpty { return }
        let before = backlog.byteCount
        var result = 0
        backlog.drain(pieceMax: output.piece_max) { piece in
            result = unsafe piece.withUnsafeBufferPointer { unsafe cio_log_write(output, $0.baseAddress, $0.count) }
            return max(result, 0)
        }
        bytesSinceWrite = 0
        if result == -Int(EAGAIN) { return retryLater(hasProgressed: backlog.byteCount < before) }
        // The disk is full, or the reader is gone.
        if result <= 0 { report(lost: backlog.dropAll()) }
        retryTime = nil
        guard let timer else { return }
        timer.cancel()
        nextBatch = timer.loop.now + Self.batchTime
    }

    private func retryLater(hasProgressed: Bool) {
        var time = Self.retryTimeMin
        if let retryTime, !hasProgressed { time = min(retryTime * 2, Self.retryTimeMax) }
        retryTime = time
        timer?.schedule(after: time)
    }

    private func report(lost lines: Int) {
        if lines > 0 { linesLost(lines) }
    }
}
