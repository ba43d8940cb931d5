// Writes the log lines of a turn in as few system calls as they fit into.

internal import PikoMemory
public import PikoReactor
public import PikoTelemetry

/// Lines to stderr, which is never waited for. A write is never longer than what a pipe takes whole, so that lines of other processes do
/// not get in between.
public final class TurnSink: LogSink {
    private let loop: Loop
    private let batch = Batch()
    /// Told of lines that had to be dropped.
    public var dropped: (UInt64) -> Void {
        get { batch.dropped }
        set { batch.dropped = newValue }
    }

    public init(_ loop: Loop) { self.loop = loop }

    public override func write(_ line: Span<UInt8>) -> Bool {
        if batch.bytes.count + line.count > LogLimits.lineBytesMax { flush() }
        batch.bytes.append(line)
        batch.lines += 1
        loop.afterTurn(batch)
        return true
    }

    /// Writes what waits.
    public func flush() { batch.run() }

    private final class Batch: AfterTurn {
        var bytes = ByteBuffer()
        var lines: UInt64 = 0
        var dropped: (UInt64) -> Void = { _ in }

        override func run() {
            guard lines > 0 else { return }
            if !InheritedOutput.writeReady(descriptor: 2, bytes: bytes.span) { dropped(lines) }
            bytes.removeAll()
            lines = 0
        }
    }
}
