// What this worker tells its supervisor, and the numbers of what it has registered there.

import PikoControl
import PikoMemory
import PikoReactor

/// The way to the supervisor.
final class SupervisorLink {
    private let output: MessageBacklog
    private let failed: (String) -> Void
    private var nextNumber: UInt64 = 1
    /// The tagged fields that the supervisor understands. An upgrade changes them. A worker starts under its own build.
    var features = ControlFeatures.own { didSet { for observer in observers { observer() } } }
    /// Each gets the pages of all reports that the admin port did not ask for.
    var reportReaders: [(_ request: UInt64, _ page: [UInt8], _ isLast: Bool) -> Void] = []
    private var observers: [() -> Void] = []

    /// `failed` is told why the supervisor can't be told anything any more.
    init(_ output: MessageBacklog, failed: @escaping (String) -> Void) {
        self.output = output
        self.failed = failed
    }

    /// Calls `observer` after each greeting. A program that has taken over knows nothing of what the worker asked before.
    func whenGreeted(_ observer: @escaping () -> Void) { observers.append(observer) }

    func otherReportPage(_ request: UInt64, _ page: [UInt8], _ isLast: Bool) {
        for reader in reportReaders { reader(request, page, isLast) }
    }

    /// While the supervisor is busy, the message waits: this worker has connections to carry.
    func send(_ message: ControlMessage, fields: ControlFields = ControlFields()) {
        var bytes = ByteBuffer()
        message.encode(into: &bytes, fields: fields.limited(to: features))
        do {
            try output.send(bytes.span)
        } catch {
            // One that is gone is noticed when the socket ends.
            if !error.isPeerGone { failed("cannot tell the supervisor: \(error)") }
        }
    }

    /// Whether so many messages wait that those which can be put off should be.
    var isBehind: Bool { output.waitingCount > 64 }

    /// Sends a feature's request, if the supervisor understands it.
    func send(_ request: FeatureRequest) {
        for packet in request.packets where packet.isUnderstood(by: features) { send(packet.message, fields: packet.fields) }
    }

    /// Asks the supervisor to send the part again.
    func report(missed part: MissedPart) { send(part.packet.message, fields: part.packet.fields) }

    /// The number of a tunnel, or of an endpoint's pool of data connections: they share one series.
    func newNumber() -> UInt64 {
        defer { nextNumber += 1 }
        return nextNumber
    }
}
