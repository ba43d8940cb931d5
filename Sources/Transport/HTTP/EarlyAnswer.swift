// A 2xx response to a request whose body is still coming, such as an immediate 202.
//
// The end of a response ends the exchange at every hop, and with it the upload. So the hop beside the service holds back the response's
// last byte, until the service has the whole body. `Connection: close` makes no difference, because Go says that and reads on.
// A service that really closes ends the wait. Redirects don't wait: clients such as curl stop sending when they see one.

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoWire

/// Collects what one read of the response brings for the client.
final class EarlyAnswer: Channel {
    /// The response ends when the body has stood still for this long.
    private static let stallTime = Duration.seconds(5)
    /// A body without a length may be a stream that only the response's end will stop.
    private static let chunkedTimeMax = Duration.seconds(30)
    private static let checkInterval = Duration.milliseconds(500)

    private unowned let connection: HTTPConnection
    private var collected = ByteBuffer()
    private var timer: CallbackTimer?
    private var deadline = Instant.never
    private var lastProgress: (mark: UInt64, time: Instant)?

    /// Nil unless the response may end before a body that the service still wants.
    init?(_ connection: HTTPConnection, from upstream: HTTPUpstream) {
        guard upstream.leadsToService, upstream.head.status < 300 else { return nil }
        guard !connection.head.isGRPC, !connection.exchange.holdsBody else { return nil }
        let isBodyComing = connection.exchange.bodyWasSent || connection.exchange.serviceSaidContinue
        guard isBodyComing || !connection.head.expectContinue else { return nil }
        self.connection = connection
    }

    override func write(_ bytes: Span<UInt8>) { collected.append(bytes) }

    /// Gives the client what was collected, but for the last `keptCount` bytes.
    func deliver(keeping keptCount: Int = 0) {
        let count = collected.count - keptCount
        guard count > 0 else { return }
        connection.channel.write(collected.span.extracting(0..<count))
        collected.consume(count)
        if !connection.channel.isWritable { connection.upstream?.channel.pauseReading() }
    }

    /// Call it after each read of either body. It delivers, holds back, or ends the exchange.
    func advance() {
        guard connection.state == .exchanging, let upstream = connection.upstream else { return }
        guard connection.exchange.stage == .complete else {
            deliver()
            if connection.exchange.request.isDone { connection.exchange.early = nil }
            return
        }
        // Bytes behind the response mean that the service has taken the body for a request.
        guard !connection.exchange.request.isDone, upstream.input.isEmpty else { return connection.finishResponse() }
        if timer == nil { beginWait() }
    }

    private func beginWait() {
        deliver(keeping: 1)
        if connection.head.isChunked { deadline = connection.context.loop.now + Self.chunkedTimeMax }
        timer = CallbackTimer(connection.context.loop) { [unowned self] in checkProgress() }
        checkProgress()
    }

    private func checkProgress() {
        guard connection.state == .exchanging, let upstream = connection.upstream else { return }
        let now = connection.context.loop.now
        let mark = connection.carriedBytes.received &+ (upstream.channel.acknowledgedMark ?? 0)
        if lastProgress?.mark != mark { lastProgress = (mark, now) }
        let hasStalled = now - (lastProgress?.time ?? now) >= Self.stallTime
        if hasStalled || now >= deadline { return connection.finishResponse() }
        timer?.schedule(after: Self.checkInterval)
    }
}
