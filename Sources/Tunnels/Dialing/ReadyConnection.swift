// A connection to the server that waits for its first request: whoever comes next saves the round trips of connecting, and of the TLS handshake. The server
// hears of nobody until then, so no service sees a client that isn't there.

internal import PikoBase
internal import PikoReactor

/// Keeps one connection ready.
final class ReadyConnection: ChannelDelegate {
    private let loop: Loop
    private let dial: (@escaping (Result<Channel, DialError>) -> Void) -> ChannelDial?
    private var attempt: ChannelDial?
    private var channel: Channel?
    /// When the last one was made, and when one was last taken.
    private var madeAt: Instant
    private var usedAt: Instant
    private var isClosed = false
    private var retry: CallbackTimer?

    /// Without a client for so long, none is kept.
    private static let useTime = Duration.seconds(600)
    /// Servers end a connection without a request after ten seconds, and then there is another one at once. After a failure, or an end much sooner than that,
    /// there is one after `retryAfter`.
    private static let shortestLife = Duration.seconds(3)
    private static let retryAfter = Duration.seconds(10)

    /// `dial` begins to connect; nil when that can't be done now.
    init(_ loop: Loop, dial: @escaping (@escaping (Result<Channel, DialError>) -> Void) -> ChannelDial?) {
        self.loop = loop
        self.dial = dial
        madeAt = loop.now
        usedAt = loop.now
        super.init()
        retry = CallbackTimer(loop) { [unowned self] in if attempt == nil, channel == nil { make() } }
        make()
    }

    /// How long the connection has waited.
    var age: Duration { loop.now - madeAt }

    /// The connection, if there is one. Another takes its place.
    func take() -> Channel? {
        usedAt = loop.now
        let taken = channel
        channel = nil
        taken?.pauseReading()
        taken?.delegate = nil
        if !isClosed, attempt == nil { make() }
        return taken
    }

    func close() {
        isClosed = true
        retry = nil
        attempt?.cancel()
        attempt = nil
        channel?.close()
        channel = nil
    }

    private func make() {
        attempt = dial { [unowned self] result in
            let early = attempt?.early ?? []
            attempt = nil
            // A client that comes now tries by itself, and says what is wrong.
            guard case .success(let made) = result else { return makeLater() }
            guard early.isEmpty else { return made.abort() }
            madeAt = loop.now
            channel = made
            made.delegate = self
            made.resumeReading()
        }
    }

    private func lost() {
        channel = nil
        if loop.now - madeAt < Self.shortestLife { makeLater() } else if isInUse { make() }
    }

    private var isInUse: Bool { !isClosed && loop.now - usedAt < Self.useTime }

    private func makeLater() { if isInUse { retry?.schedule(after: Self.retryAfter) } }

    // A server that speaks now, says why it ends the connection.
    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {
        guard channel === self.channel else { return }
        channel.delegate = nil
        channel.abort()
        lost()
    }

    override func channelEnded(_ channel: Channel) {
        guard channel === self.channel else { return }
        channel.close()
        lost()
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        if channel === self.channel { lost() }
    }
}
