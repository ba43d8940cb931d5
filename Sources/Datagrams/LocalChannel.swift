// Two channels in one process, joined back to back. Through them a worker routes its own lanes like any TCP client.

import PikoMemory
package import PikoReactor

/// One of the two. A write reaches the other end's user at once, unless that has paused reading or is writing itself.
package final class LocalChannel: Channel {
    private var other: LocalChannel?
    private var inbox = ByteBuffer()
    private var isReading = false
    private var isWriting = false
    /// Whether the user waits for `channelDrained`.
    private var isBlocked = false
    private var failure: ChannelError?
    private let loop: Loop
    private lazy var later = CallbackTimer(loop) { [unowned self] in catchUp() }

    private init(_ loop: Loop) { self.loop = loop }

    package static func pair(_ loop: Loop) -> (LocalChannel, LocalChannel) {
        let (first, second) = (LocalChannel(loop), LocalChannel(loop))
        (first.other, second.other) = (second, first)
        return (first, second)
    }

    package override var isWritable: Bool {
        if other?.isReading == true { return true }
        isBlocked = true
        return false
    }

    package override func write(_ bytes: Span<UInt8>) {
        guard let other, !bytes.isEmpty else { return }
        guard other.isReading, !other.isWriting, other.inbox.isEmpty else {
            other.inbox.append(bytes)
            return other.later.schedule(after: .zero)
        }
        isWriting = true
        other.inbox.append(bytes)
        other.deliver()
        isWriting = false
    }

    private func deliver() {
        var bytes = exchange(&inbox, with: ByteBuffer())
        var span = bytes.mutableSpan
        delegate?.channel(self, received: &span)
        bytes.removeAll()
        if inbox.isEmpty { inbox = bytes }
    }

    private func catchUp() {
        if isReading, !inbox.isEmpty { deliver() }
        if let failure = failure.take() { delegate.take()?.channelFailed(self, error: failure) }
        if isReading, let other, exchange(&other.isBlocked, with: false) { other.delegate?.channelDrained(other) }
    }

    package override func pauseReading() { isReading = false }

    package override func resumeReading() {
        if !exchange(&isReading, with: true) { later.schedule(after: .zero) }
    }

    /// Lanes have no use for a half-close.
    package override func finish() {
        end(.carrierLost)
        fail(.carrierLost)
    }

    package override func close() {
        delegate = nil
        end(.carrierLost)
    }

    package override func abort() {
        delegate = nil
        end(.reset)
    }

    private func end(_ error: ChannelError) { other.take()?.fail(error) }

    private func fail(_ error: ChannelError) {
        (other, failure) = (nil, error)
        later.schedule(after: .zero)
    }
}
