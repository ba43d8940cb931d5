// The HTTP server for small local APIs. A connection serves one request within a deadline, and can collect the request's body. It stays
// open until the client has taken the response, so a connection limit also bounds the memory that stalled clients hold.

internal import PikoMemory
internal import PikoReactor
internal import PikoWire

/// A connection that answers one request. Subclasses override `requestArrived`.
open class SingleRequestConnection: HTTPConnection {
    private var deadline: CallbackTimer?
    private var ended: (() -> Void)?
    private var bodyArrived: (([UInt8]) -> Void)?
    private var openDirections = 2

    /// Starts to serve, and calls `ended` once when the connection is gone.
    public final func start(within time: Duration, ended: @escaping () -> Void) {
        self.ended = ended
        keepsAlive = false
        deadline = CallbackTimer(context.loop) { [unowned self] in abort() }
        deadline?.schedule(after: time)
        channel.delegate = Events(self)
        start()
    }

    /// Waits for the body. First reject a body that is chunked or larger than `HTTPSettings.pipelineBytesMax`.
    public final func readBody(_ done: @escaping ([UInt8]) -> Void) {
        bodyArrived = done
        deliverBody()
    }

    private func deliverBody() {
        guard bodyArrived != nil, input.count - head.length >= head.contentLength ?? 0 else { return }
        let body = input.withSpan(head.length..<head.length + Int(head.contentLength ?? 0)) { [UInt8](copying: $0) }
        bodyArrived.take()?(body)
    }

    public override final func exchangeFinished() {
        die()
        resumeClient()
        channel.finish()
    }

    public override final func connectionClosed() {
        deadline = nil
        bodyArrived = nil
        ended.take()?()
    }

    private func abort() {
        die()
        channel.abort()
        connectionClosed()
    }

    private func directionEnded() {
        guard state != .readingHead, bodyArrived == nil else { return abort() }
        openDirections -= 1
        guard openDirections == 0 else { return }
        channel.close()
        connectionClosed()
    }

    /// Receives the channel's events, including those that follow the response.
    private final class Events: ChannelDelegate {
        private let connection: SingleRequestConnection

        init(_ connection: SingleRequestConnection) { self.connection = connection }

        override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
            connection.channel(channel, received: &bytes)
            connection.deliverBody()
        }

        override func channelEnded(_ channel: Channel) { connection.directionEnded() }
        override func channelFinished(_ channel: Channel) { connection.directionEnded() }
        override func channelFailed(_ channel: Channel, error: ChannelError) { connection.abort() }
    }
}
