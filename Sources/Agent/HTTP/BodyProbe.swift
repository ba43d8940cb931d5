// Runs a `ProbeMachine` on a connection to the service.
//
// The probe borrows the connection of a visitor's request, which goes on when that connection has ended. A connection of its own could
// take the last socket of a small service, which would then turn a visitor away.

internal import PikoBase
internal import PikoReactor
internal import PikoTransport

/// Finds out whether a service skips the bodies that its application leaves unread. The channel keeps it alive.
final class BodyProbe: ChannelDelegate {
    private static let timeout = Duration.seconds(2)

    private let loop: Loop
    private let channel: Channel
    private var machine: ProbeMachine
    private var timer: CallbackTimer?
    private let completion: (_ hasPassed: Bool) -> Void

    init(_ loop: Loop, over channel: Channel, _ machine: consuming ProbeMachine, completion: @escaping (_ hasPassed: Bool) -> Void) {
        self.loop = loop
        self.channel = channel
        self.machine = machine
        self.completion = completion
    }

    func start() {
        timer = CallbackTimer(loop) { [self] in fail() }
        timer?.schedule(after: Self.timeout)
        channel.delegate = self
        send(machine.opening)
        channel.resumeReading()
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        switch machine.receive(bytes.span) {
        case .wait: break
        case .sendRest: send(machine.rest)
        case .fail: fail()
        }
    }

    override func channelEnded(_ channel: Channel) { finish(hasPassed: machine.finish()) }

    /// Many servers close without TLS's closing message. A reset means that the service has left bytes unread.
    override func channelFailed(_ channel: Channel, error: ChannelError) { finish(hasPassed: error == .truncated && machine.finish()) }

    private func send(_ request: [UInt8]) { channel.write(request.span) }

    private func finish(hasPassed: Bool) {
        guard let timer = timer.take() else { return }
        timer.cancel()
        channel.close()
        completion(hasPassed)
    }

    /// The service still has the connection, and the visitor may need that socket.
    private func fail() {
        guard let timer = timer.take() else { return }
        timer.cancel()
        CloseWait(loop, for: channel) { [completion] in completion(false) }.start()
        channel.finish()
    }
}
