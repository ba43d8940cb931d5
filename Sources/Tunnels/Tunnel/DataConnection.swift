// One data connection of the direct transport: waits for the preamble of a stream, and then is that stream.
//
//     waiting ──preamble──► serving ⇄ between exchanges (HTTP) ──► over
//        └── end, failure, retirement ──► over

internal import PikoBase
internal import PikoMemory
internal import PikoReactor
internal import PikoTransport
internal import PikoWire

/// A data connection after its upgrade. Keeps itself alive through its stream or through what serves it.
final class DataConnection: ChannelDelegate, StreamOwner {
    private enum State {
        case waiting
        /// What serves the stream; nil: a TCP stream, which can't be asked to end.
        case serving((any DrainableConnection)?)
        case over
    }

    let peerHost: String
    let visitorKey: [UInt8]?
    private let pool: DataPool
    private var channel: Channel
    private let mayLeaveTLS: Bool
    private let server: ServerConnector
    private var outlastsAbsence = false
    private var input = ByteBuffer()
    private var state = State.waiting
    /// Whether the pool counts it as waiting.
    private var countsAsIdle = true
    /// The server's numbers for the connection's session and for the node that it leads to.
    let session: UInt64?
    let node: UInt64?
    let way: NetworkWay?
    /// What it was opened for.
    var level = DataDemand.Level.heavy
    private var seemedStranded = false
    private var isProbed = false

    init(_ channel: Channel, leftover: [UInt8], _ connection: ServerConnection, session: UInt64?, pool: DataPool) {
        self.session = session
        node = connection.upgraded.nodeMark
        way = NetworkWay(local: connection.local, peer: connection.peer)
        self.channel = channel
        server = connection.server
        mayLeaveTLS = pool.service.isZeroCopy && connection.upgraded.permitsZeroCopy && channel is TLSChannel
        peerHost = connection.peer?.host ?? ""
        visitorKey = connection.upgraded.visitorKey
        self.pool = pool
        channel.timeoutCause = .tunnelLost
        input.append(leftover.span)
        super.init()
    }

    /// As those of `Channel`.
    var awaitsPeer: Bool { channel.awaitsPeer }
    var acknowledgedMark: UInt64? { channel.acknowledgedMark }
    var activity: TCPActivity? { channel.activity }

    /// Whether it carries a stream, or still delivers the end of a response.
    var isBusy: Bool { !countsAsIdle || awaitsPeer }

    var hasLostAddress: Bool { server.machine.isGone(way) }

    /// Makes the kernel probe a quiet connection at once. Each call does, because an earlier probe may still have got its answer.
    func probe() {
        guard outlastsAbsence else { return }
        isProbed = true
        channel.outlastAbsence(probingAfter: .seconds(1))
    }

    func endProbing() {
        if exchange(&isProbed, with: false), outlastsAbsence { channel.outlastAbsence(probingAfter: server.keepAlive) }
    }

    /// Whether its address is gone, and two checks in a row found no answer.
    func checkStranded() -> Bool {
        let isUnanswered = activity?.unansweredTime ?? .zero > .zero
        let seemsStranded = isUnanswered && hasLostAddress
        return exchange(&seemedStranded, with: seemsStranded) && seemsStranded
    }

    /// Its node may be gone. A dead connection must not hold a place in the pool for long.
    func doubtIfIdle() {
        if countsAsIdle, exchange(&outlastsAbsence, with: false) { server.probeBriefly(channel) }
    }

    /// Starts to wait.
    func start() {
        channel.delegate = self
        channel.resumeReading()
        look()
    }

    /// Go-away was said over the session, and this is another connection: until the server must have heard of it, it may use
    /// this one again.
    var isRetired: Bool { pool.hasSettled }

    /// Takes no new stream or exchange, and ends when what runs is done.
    func finishSoon() {
        switch state {
        case .waiting:
            over()
            channel.close()
        case .serving(let connection): connection?.finishSoon()
        case .over: break
        }
    }

    /// Ends at once.
    func abort(for cause: FailureCause) {
        guard case .over = state else {
            // Tell the stream's user, as a session does. Otherwise its connection to the service would stay open.
            let user: ChannelDelegate? = channel.delegate
            channel.cutCause = cause
            channel.abort()
            user?.channelFailed(channel, error: .reset)
            over()
            return
        }
    }

    private func over() {
        if case .over = state { return }
        state = .over
        pool.ended(self, wasIdle: countsAsIdle)
    }

    // MARK: The preamble

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        input.append(bytes.span)
        look()
    }

    private func look() {
        guard case .waiting = state, input.count >= DirectPreamble.byteCount else { return }
        let preamble = input.withSpan(0..<DirectPreamble.byteCount) { bytes in
            DirectPreamble.clientRange(bytes, mayLeaveTLS: mayLeaveTLS).map { SocketAddress(encoded: bytes.extracting($0)) }
        }
        guard let client = preamble else {
            pool.preambleRefused()
            over()
            channel.abort()
            return
        }
        let asks = input.withSpan(0..<DirectPreamble.byteCount) { DirectPreamble.asks($0) }
        let leavesTLS = input.withSpan(0..<DirectPreamble.byteCount) { DirectPreamble.leavesTLS($0) }
        var early = ByteBuffer()
        swap(&early, &input)
        early.consume(DirectPreamble.byteCount)
        state = .serving(nil)
        channel.delegate = nil
        pool.firstUsed(self)
        beUsed()
        var stream = IncomingStream(channel, owner: self, client: client?.isUnspecified ?? true ? nil : client, asks: asks, early: early)
        stream.leavesTLS = leavesTLS
        pool.service.serve(stream)
    }

    override func channelEnded(_ channel: Channel) {
        over()
        channel.close()
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { over() }

    // MARK: From what serves the stream

    func add(_ connection: any DrainableConnection) { state = .serving(connection) }

    func remove(_ connection: any DrainableConnection) { over() }

    func exchangeBegan() {
        beUsed()
        if pool.level < level || !pool.isHealthy { closeAfterExchange() }
    }

    /// Traffic would keep the connection open for ever. The response announces the close, so that no request can cross it.
    private func closeAfterExchange() {
        guard case .serving(let connection as HTTPConnection) = state, !connection.head.upgradePresent, connection.dedicated == nil,
            !connection.withHeadBytes({ ConnectionLogin.isAttempted(connection.head, $0) })
        else { return }
        connection.finishSoon()
    }

    func carried(bodyBytes: UInt64) { pool.carried(bodyBytes: bodyBytes) }

    func measured(_ stream: StreamExtent) { pool.measured(stream) }

    private func beUsed() {
        guard countsAsIdle else { return }
        countsAsIdle = false
        if !exchange(&outlastsAbsence, with: true) { channel.outlastAbsence(probingAfter: server.keepAlive) }
        pool.taken(self)
    }

    func becameRaw() { pool.consumed() }

    func leftTLS(for socket: Stream) {
        socket.timeoutCause = channel.timeoutCause
        channel = socket
    }

    func exchangeEnded() {
        guard !countsAsIdle, case .serving = state else { return }
        countsAsIdle = true
        pool.released()
    }
}
