// A connection as a channel: TCP, a proxy's tunnel in it where one is on the way, and TLS over it where the target wants it, within
// one limit of time.

internal import PikoBase
internal import PikoConfig
package import PikoCrypto
package import PikoReactor
package import PikoTransport

/// How TLS is put on the connections to one target.
public struct TLSTarget {
    package let engine: TLSEngine
    package let context: TLSContext
    /// Whom the server must prove to be: the host as configured.
    package let name: String
    /// Whether the handshake offers HTTP/2.
    package var offersHTTP2 = false
    var offersZeroCopy = false

    /// The same target, with HTTP/2 on offer.
    package var withHTTP2: TLSTarget { TLSTarget(engine: engine, context: context, name: name, offersHTTP2: true) }
}

/// One attempt to get a channel. Keeps itself alive until it is over.
package final class ChannelDial {
    private let loop: Loop
    private let tunnel: ProxyTunnel?
    private let dialer: Dialer
    private let choice: AddressChoice
    private let tls: TLSTarget?
    private let prepare: (Stream) -> Void
    private let timeout: Duration
    private let started: Instant
    private var completion: ((Result<Channel, DialError>) -> Void)?
    private var dial: Dial?
    private var connect: ConnectClient?
    private var start: TLSStart?
    /// Runs while another connection tries the proxy's credentials.
    private var turnTimer: CallbackTimer?
    /// The socket, while a proxy or TLS is being negotiated. A weak reference would slow its reference counts down for life.
    private var socket: Stream?
    /// The address that accepted TCP. A socket no longer knows it after a reset.
    private(set) var peer: SocketAddress?
    /// When the peer must have answered the caller's request. Only a node that was silent has such a deadline.
    private(set) var answerDeadline = Instant.never
    /// What came of the channel's bytes with the proxy's answer.
    package private(set) var early: [UInt8] = []
    /// Whether the proxy has refused in a way that another attempt would not change.
    package private(set) var isRefusedByProxy = false

    /// The longest that a handshake may take, whatever is left of the time, unless there is no time limit.
    private static let handshakeMax = Duration.seconds(10)
    /// A TCP handshake that takes longer has lost packets, and the kernel's next retry is seconds away.
    private static let stallTime = Duration.seconds(4)

    /// Starts to connect; a `timeout` of zero means no limit. `tunnel`: the dialer's target is a proxy. `prepare` sets the socket's options. `completion` runs once, later,
    /// unless the dial is cancelled; the channel it gets has no delegate yet.
    package init(
        _ dialer: Dialer, to choice: AddressChoice = .any, tunnel: ProxyTunnel? = nil, tls: TLSTarget?, timeout: Duration,
        prepare: @escaping (Stream) -> Void, completion: @escaping (Result<Channel, DialError>) -> Void
    ) {
        loop = dialer.loop
        self.dialer = dialer
        // A proxy chooses the node itself, so only its own addresses are left to choose from.
        self.choice = tunnel == nil ? choice : .lastGood
        self.tunnel = tunnel
        self.tls = tls
        self.prepare = prepare
        self.timeout = timeout
        self.completion = completion
        started = SystemClock.now
        dial = dialer.dial(timeout: timeout, to: self.choice) { [self] result in connected(result) }
    }

    /// Gives up: no completion follows.
    package func cancel() {
        completion = nil
        dial?.cancel()
        connect?.cancel()
        start?.cancel()
        dial = nil
        connect = nil
        start = nil
        if let timer = turnTimer.take() {
            timer.cancel()
            socket?.closeNow()
        }
        socket = nil
    }

    /// Whether a change of the machine's network makes it worth starting over.
    func isHindered(_ source: (SocketAddress) -> IPAddress?) -> Bool {
        guard let dial else { return NetworkWay(local: socket?.local, peer: socket?.peer)?.isOutdated(source) ?? false }
        return SystemClock.now - started >= Self.stallTime || dial.ways.contains { $0.isOutdated(source) }
    }

    /// What is left of the time, and `most` at most.
    private func timeLeft(_ most: Duration) -> Duration {
        timeout == .zero ? most : max(.zero, min(most, timeout - (SystemClock.now - started)))
    }

    private func connected(_ result: Result<Stream, DialError>) {
        peer = dial?.peer
        dial = nil
        switch result {
        case .failure(let error): finish(.failure(tunnel?.error(error) ?? error))
        case .success(let stream):
            socket = stream
            prepare(stream)
            if let limit = dialer.answerLimit(at: peer, over: stream, for: choice) { answerDeadline = loop.now + limit }
            if let tunnel { askInTurn(tunnel, over: stream) } else { secure(stream) }
        }
    }

    private func askInTurn(_ tunnel: ProxyTunnel, over stream: Stream) {
        turnTimer = nil
        let decision = tunnel.logins?.decide(tunnel.proxy.proxy, now: loop.now) ?? .send
        switch decision {
        case .send: ask(tunnel, over: stream)
        case .wait where timeLeft(Self.handshakeMax) > .zero:
            turnTimer = CallbackTimer(loop) { [self] in askInTurn(tunnel, over: stream) }
            turnTimer?.schedule(after: .milliseconds(20))
        case .wait, .withhold:
            stream.closeNow()
            finish(.failure(decision == .wait ? tunnel.error(ConnectFailure.timeout) : tunnel.withheld))
        }
    }

    private func ask(_ tunnel: ProxyTunnel, over stream: Stream) {
        let time = timeout == .zero ? Self.handshakeMax : timeLeft(timeout)
        let began = loop.now
        connect = ConnectClient(loop, over: stream, request: tunnel.request, timeout: time) { [self] result in
            connect = nil
            switch result {
            case .failure(let failure):
                tunnel.logins?.note(failure.rejectsCredentials ? .rejected : .unknown, from: tunnel.proxy.proxy, now: loop.now)
                if let peer, failure.isOutage { noteHandshake(with: peer, since: began, succeeded: false) }
                isRefusedByProxy = !failure.isOutage
                finish(.failure(tunnel.error(failure)))
            case .success(let early):
                tunnel.logins?.note(.accepted, from: tunnel.proxy.proxy, now: loop.now)
                if let peer { noteHandshake(with: peer, since: began, succeeded: true) }
                self.early = early
                secure(stream)
            }
        }
    }

    private func secure(_ stream: Stream) {
        guard let tls else { return finish(.success(stream)) }
        // In TLS the server is silent until it has heard the client.
        guard early.isEmpty else {
            stream.closeNow()
            finish(.failure(.insecure("the proxy sent data that is not TLS")))
            return
        }
        let began = loop.now
        let most = timeout == .zero ? timeout.orUnlimited : Self.handshakeMax
        let limit = min(answerDeadline, began + most) - began
        start = TLSStart(
            tls.engine, over: stream, context: tls.context.latest(), name: tls.name, limit: timeLeft(limit)
        ) { [self] channel, failure in
            start = nil
            // Certificates are a connection's first large packets.
            if channel == nil, loop.now - began >= Self.stallTime { dialer.tuning?.suspectSmallMTU() }
            // TLS says nothing about a proxy's address.
            if let peer, tunnel == nil { noteHandshake(with: peer, since: began, succeeded: channel != nil) }
            if let channel { finish(.success(channel)) } else { finish(.failure(.insecure(failure))) }
        }
        start?.offersHTTP2 = tls.offersHTTP2
        start?.offersZeroCopy = tls.offersZeroCopy
    }

    private func noteHandshake(with peer: SocketAddress, since began: Instant, succeeded: Bool) {
        guard succeeded else { return dialer.learn(for: choice) { $0.demote(peer, for: .failed, now: loop.now) } }
        // A session's address has worked only when the node has accepted the session.
        if case .lastGood = choice { dialer.learn(for: choice) { $0.worked(peer, since: began) } }
    }

    private func finish(_ result: Result<Channel, DialError>) {
        let told = completion
        completion = nil
        socket = nil
        told?(result)
    }
}
