// Takes a new connection's socket out of the loop, with every byte that was read from it.

import PikoMemory
import PikoReactor

/// One connection on its way to another worker.
final class LeavingStream: ChannelDelegate {
    /// The descriptor is nil if the connection is gone.
    typealias Done = (LeavingStream, consuming OwnedDescriptor?, consuming ByteBuffer) -> Void

    private let stream: Stream
    private var input: ByteBuffer
    private var done: Done?

    /// `done` runs once.
    init(_ stream: Stream, input: consuming ByteBuffer, _ done: @escaping Done) {
        self.stream = stream
        self.input = input
        self.done = done
        super.init()
        stream.delegate = self
        stream.detach()
    }

    /// Closes the connection.
    func giveUp() {
        stream.closeNow()
        end(nil)
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) { input.append(bytes.span) }

    override func channelFailed(_ channel: Channel, error: ChannelError) { end(nil) }

    override func streamDetached(_ stream: Stream, descriptor: consuming OwnedDescriptor, unsent: Span<UInt8>) { end(descriptor) }

    private func end(_ descriptor: consuming OwnedDescriptor?) {
        let taken = exchange(&input, with: ByteBuffer())
        done.take()?(self, descriptor, taken)
    }
}
