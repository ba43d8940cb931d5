// Where the log goes: the inherited stderr, without ever waiting for whoever reads it.

internal import PikoReactor
internal import PikoTelemetry
internal import PikoTransport

/// Lines to stderr; those that it does not take at once are dropped.
final class StandardErrorSink: LogSink {
    /// Collects the lines of each turn while the loop runs.
    var collector: TurnSink? {
        didSet { oldValue?.flush() }
    }

    override func write(_ line: Span<UInt8>) -> Bool { collector?.write(line) ?? InheritedOutput.writeReady(descriptor: 2, bytes: line) }
}
