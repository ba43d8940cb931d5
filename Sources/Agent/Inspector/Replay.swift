// A replay poses as a stream of the tunnel. It takes the same path to the service as any request, and is captured like one.

internal import PikoMemory
internal import PikoReactor
internal import PikoTunnels

/// A channel that delivers one request and discards the response.
final class Replay: Channel, StreamOwner {
    /// Ends the replay of an endless response.
    private static let timeMax: Duration = .seconds(60)

    let peerHost: String
    let visitorKey: [UInt8]?
    let isRetired: Bool = false
    private let finished: () -> Void
    private var timer: CallbackTimer?

    init(of original: Capture, finished: @escaping () -> Void) {
        peerHost = String(decoding: original.server, as: UTF8.self)
        visitorKey = original.visitorKey
        self.finished = finished
    }

    /// The request has been captured when this returns.
    func send(_ request: [UInt8], to service: TunnelService, loop: Loop) {
        timer = CallbackTimer(loop) { [self] in
            delegate.take()?.channelFailed(self, error: .reset)
            timer = nil
            finished()
        }
        timer?.schedule(after: Self.timeMax)
        var early: ByteBuffer = ByteBuffer()
        early.append(request.span)
        service.serve(IncomingStream(self, owner: self, client: nil, asks: false, early: early))
    }

    override var isWritable: Bool { true }

    func exchangeEnded() { timer?.schedule(after: .zero) }
    func remove(_ connection: any DrainableConnection) { exchangeEnded() }
    func add(_ connection: any DrainableConnection) {}
    func exchangeBegan() {}
    func becameRaw() {}
}
