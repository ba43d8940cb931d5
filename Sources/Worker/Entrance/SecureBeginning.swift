// Puts TLS on a connection whose first bytes were read: its socket leaves the loop as a stream and comes back as a TLS
// channel, which begins with those bytes. The channel bounds its handshake by itself.

import PikoCrypto
import PikoMemory
import PikoReactor
import PikoTransport

/// One connection on its way from the header to the handshake.
final class SecureBeginning: ChannelDelegate {
    private let engine: TLSEngine
    private let stream: Stream
    private let context: TLSContext
    private let timeLimit: Duration
    private var early: ByteBuffer
    /// The connection's place in its port's limits. The stream drops it when it leaves the loop.
    private let attachment: AnyObject?
    private var done: ((SecureBeginning, TLSChannel?) -> Void)?

    /// `done` runs once: with the channel, or nil when the connection is gone.
    init(
        _ engine: TLSEngine, _ stream: Stream, _ context: TLSContext, within timeLimit: Duration, early: consuming ByteBuffer,
        _ done: @escaping (SecureBeginning, TLSChannel?) -> Void
    ) {
        self.engine = engine
        self.stream = stream
        self.context = context
        self.timeLimit = timeLimit
        self.early = early
        attachment = stream.attachment
        self.done = done
        super.init()
    }

    func start() {
        stream.delegate = self
        stream.detach()
    }

    /// Closes the connection.
    func giveUp() {
        stream.closeNow()
        end(nil)
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { early.append(bytes.span) }

    override func channelFailed(_ channel: Channel, error: ChannelError) { end(nil) }

    override func streamDetached(_ stream: Stream, descriptor: consuming OwnedDescriptor, unsent: Span<UInt8>) {
        end(try? TLSChannel(engine, adopting: descriptor, context: context, early: early.span, handshakeLimit: timeLimit))
    }

    private func end(_ channel: TLSChannel?) {
        channel?.attachment = attachment
        let told = done
        done = nil
        told?(self, channel)
    }
}
