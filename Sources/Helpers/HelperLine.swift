// Lines of JSON between a long-running helper and the supervisor.

internal import Glibc
internal import PikoBase
internal import PikoConfig
internal import PikoHelperJobs
internal import PikoJSON
internal import PikoReactor
internal import PikoTelemetry

/// A helper's conversation with the supervisor. The helper exits when the supervisor hangs up.
final class HelperLine {
    let loop: Loop
    private let lines: LineStream
    private var waiting: [JSONValue] = []

    init() throws(SystemError) {
        loop = try Loop(backend: .epoll)
        lines = try LineStream(loop, adopting: OwnedDescriptor(3), bytesMax: ACMEHelper.lineBytesMax)
        lines.received = { [unowned self] line in
            guard let line else { _exit(0) }
            waiting.append((try? JSONValue.parse(line.span, bytesMax: ACMEHelper.lineBytesMax)) ?? .null)
        }
    }

    /// Runs the loop until the supervisor sends a line.
    func next() -> JSONValue? {
        while waiting.isEmpty { loop.runTurn(until: .never) }
        let message = waiting.removeFirst()
        return message == .null ? nil : message
    }

    func send(_ message: JSONValue) { lines.send(message.documentBytes) }

    /// Sends a line, and waits until the supervisor has acted on it.
    func tell(_ message: JSONValue) {
        send(message)
        _ = next()
    }

    func pause(_ time: Duration) {
        let end = SystemClock.now + time
        while SystemClock.now < end { loop.runTurn(until: end) }
    }
}
