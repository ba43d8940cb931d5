// Lets a service close its end of a connection before we do.

internal import PikoBase
package import PikoReactor

/// Closes a channel after its peer, or when the time is over. Drops whatever still arrives.
package final class CloseWait: ChannelDelegate {
    /// How many announced closes of one service are awaited at once.
    package static let countMax = 256

    private let loop: Loop
    private let channel: Channel
    private var completions: [() -> Void]
    private var timer: CallbackTimer?
    private var isHalfClosed = false

    package init(_ loop: Loop, for channel: Channel, completion: @escaping () -> Void) {
        self.loop = loop
        self.channel = channel
        completions = [completion]
    }

    package var isOver: Bool { completions.isEmpty }

    package func start(timeout: Duration = .seconds(1)) {
        timer = CallbackTimer(loop) { [self] in finish() }
        timer?.schedule(after: timeout)
        channel.delegate = self
        channel.resumeReading()
    }

    /// Tells the peer that nothing more comes, and waits that long from now on. `completion` runs after the first one.
    package func halfClose(timeout: Duration, completion: @escaping () -> Void = {}) {
        guard let timer else { return completion() }
        completions.append(completion)
        timer.schedule(after: timeout)
        if !exchange(&isHalfClosed, with: true) { channel.finish() }
    }

    package override func channelEnded(_ channel: Channel) { finish() }

    package override func channelFailed(_ channel: Channel, error: ChannelError) { finish() }

    private func finish() {
        guard let timer = timer.take() else { return }
        timer.cancel()
        channel.close()
        for completion in exchange(&completions, with: []) { completion() }
    }
}
