// A stream to a TCP service, until its agent says whether it reached the service (docs/dev/protocol-direct.md). Nothing of the client has
// been sent yet, so that another agent can have it.

import PikoMemory
import PikoReactor
import PikoWire

/// Waits for the agent's word.
final class StreamOpening: ChannelDelegate {
    enum Outcome: ~Copyable {
        /// The channel has no delegate any more. `early`: what the service has said already.
        case reached(early: ByteBuffer)
        case refused
        /// The stream broke.
        case lost
    }

    private let channel: Channel
    private var done: ((consuming Outcome) -> Void)?

    /// `done` runs once, later, unless it is cancelled.
    init(_ channel: Channel, done: @escaping (consuming Outcome) -> Void) {
        self.channel = channel
        self.done = done
        super.init()
        channel.delegate = self
        channel.resumeReading()
    }

    func cancel() {
        done = nil
        channel.delegate = nil
        channel.abort()
    }

    private func end(_ outcome: consuming Outcome) {
        let told = done
        done = nil
        told?(outcome)
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard done != nil, bytes.count > 0 else { return }
        channel.delegate = nil
        guard bytes[0] == DirectPreamble.reached else {
            channel.abort()
            return end(bytes[0] == DirectPreamble.unreached ? .refused : .lost)
        }
        channel.pauseReading()
        var early = ByteBuffer()
        early.append(bytes.span.extracting(1..<bytes.count))
        end(.reached(early: early))
    }

    override func channelEnded(_ channel: Channel) {
        channel.delegate = nil
        channel.abort()
        end(.lost)
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { end(.lost) }
}
