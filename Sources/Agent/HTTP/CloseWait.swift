// Lets a service close its end of a connection before the agent does.

internal import PikoBase
internal import PikoReactor

/// Closes a channel after its peer, or after a second. Drops whatever still arrives.
final class CloseWait: ChannelDelegate {
    private static let timeout = Duration.seconds(1)

    private let loop: Loop
    private let channel: Channel
    private let completion: () -> Void
    private var timer: CallbackTimer?

    init(_ loop: Loop, for channel: Channel, completion: @escaping () -> Void) {
        self.loop = loop
        self.channel = channel
        self.completion = completion
    }

    func start() {
        timer = CallbackTimer(loop) { [self] in finish() }
        timer?.schedule(after: Self.timeout)
        channel.delegate = self
        channel.resumeReading()
    }

    override func channelEnded(_ channel: Channel) { finish() }

    override func channelFailed(_ channel: Channel, error: ChannelError) { finish() }

    private func finish() {
        guard let timer = timer.take() else { return }
        timer.cancel()
        channel.close()
        completion()
    }
}
