// The socket and the deadline of one call between supervisors.

import PikoReactor
import PikoRecords

/// Carries either side of a call.
final class CallConnection: ChannelDelegate {
    let wire: CallWire
    /// Gets the peer's message, at most once.
    var received: (([UInt8]) -> Void)?
    /// Runs once, when the connection closes.
    var closed: ((CallFailure?) -> Void)?
    private let stream: Stream
    private lazy var deadline = CallbackTimer(stream.loop) { [weak self] in self?.close(.failed("it did not answer in time")) }

    init(_ stream: Stream, _ wire: CallWire, timeout: Duration) {
        self.stream = stream
        self.wire = wire
        super.init()
        setTimeout(timeout)
        stream.delegate = self
        stream.setNoDelay()
        stream.resumeReading()
        flush()
    }

    func setTimeout(_ timeout: Duration) { deadline.schedule(after: timeout) }

    func receive(_ bytes: Span<UInt8>) {
        do throws(CallFailure) {
            guard received != nil else { throw .failed("it sent more than one message") }
            let message = try wire.receive(bytes)
            flush()
            if let message, let deliver = received.take() { deliver(message) }
        } catch {
            flush()
            close(error)
        }
    }

    /// The caller closes the connection once it has the answer. Until then, the connection counts towards the limits.
    func answer(_ message: [UInt8]) {
        guard closed != nil else { return }
        do throws(CallFailure) {
            try wire.send(message)
            flush()
        } catch {
            close(error)
        }
    }

    func close(_ failure: CallFailure? = nil) {
        guard let report = closed.take() else { return }
        received = nil
        deadline.cancel()
        // A peer with other keys should get the alert that says so.
        if failure == .otherKeys { stream.close() } else { stream.closeNow() }
        report(failure)
    }

    private func flush() {
        let bytes = wire.takeOutput()
        if !bytes.isEmpty { stream.write(bytes.span) }
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { receive(bytes.span) }
    override func channelEnded(_ channel: Channel) { close(.failed("it closed the connection")) }
    override func channelFailed(_ channel: Channel, error: ChannelError) { close(.failed("the TCP connection to its gossip port failed")) }
}
