// Connects and sends one HTTP request, for commands and helpers that do nothing else meanwhile.

package import PikoBase
package import PikoConfig
package import PikoCrypto
package import PikoReactor
package import PikoTransport
package import PikoWire

/// Why a request got no response.
package enum RequestFailure: Error, CustomStringConvertible {
    /// A setting or this machine is at fault.
    case local(String)
    case dial(DialError)
    case response(HTTPClient.Failure)

    package var description: String {
        switch self {
        case .local(let reason): reason
        case .dial(let error): error.description
        case .response(.broken(.system(let code))): SystemError(code: code, call: "read").description
        case .response(.endedEarly): "the answer is cut short"
        case .response(let failure): failure.description
        }
    }

    /// Whether the same request may work a moment later.
    package var isTransient: Bool {
        switch self {
        case .local, .response(.tooLarge): false
        case .dial, .response: true
        }
    }
}

/// Runs a loop of its own. Each request has a new connection, and all share one deadline.
package struct BlockingClient {
    package let loop: Loop
    package let deadline: Instant
    /// See `Dialer.isPublicOnly`. It does not apply to a proxy.
    package var isPublicOnly = false
    private let bytesMax: Int

    /// `bytesMax` limits each response's body.
    package init(within time: Duration, bytesMax: Int) throws(RequestFailure) {
        do throws(SystemError) {
            // One connection needs no ring, and epoll is always available.
            loop = try Loop(backend: .epoll)
        } catch {
            throw .local(error.description)
        }
        deadline = SystemClock.now + time
        self.bytesMax = bytesMax
    }

    package func send(_ request: ClientRequest, to server: ServerURL, tls: TLSContext?, through proxy: NamedProxy? = nil)
        throws(RequestFailure) -> ClientResponse
    {
        try send(request, over: try connect(to: server, tls: tls, through: proxy))
    }

    /// Closes the channel afterwards.
    package func send(_ request: ClientRequest, over channel: Channel) throws(RequestFailure) -> ClientResponse {
        defer { if let stream = channel as? Stream { stream.closeNow() } else { channel.close() } }
        do throws(HTTPClient.Failure) {
            return try HTTPClient(loop, deadline: deadline, bytesMax: bytesMax).wait(for: request, over: channel)
        } catch {
            // In TLS 1.3, a server refuses a client's certificate after the handshake.
            if case .broken = error, let alert = (channel as? TLSChannel)?.failure, !alert.isEmpty { throw .dial(.insecure(alert)) }
            throw .response(error)
        }
    }

    /// Without `time`, it may take until the deadline.
    package func connect(to server: ServerURL, tls: TLSContext?, through proxy: NamedProxy? = nil, within time: Duration? = nil)
        throws(RequestFailure) -> Channel
    {
        let resolver = Resolver(loop)
        let direct = Dialer(loop: loop, resolver: resolver, host: server.host, port: server.port)
        direct.isPublicOnly = isPublicOnly
        let dialer = proxy.map { Dialer(loop: loop, resolver: resolver, host: $0.proxy.host, port: $0.proxy.port) } ?? direct
        let tunnel = proxy.map { ProxyTunnel(proxy: $0, to: server) }
        let target = tls.map { TLSTarget(engine: TLSEngine(loop), context: $0, name: $0.serverName(for: server.host)) }
        let end = time.map { SystemClock.now + $0 } ?? deadline
        var tried: [SocketAddress] = []
        var firstError: DialError?
        while true {
            let (outcome, peer) = dial(dialer, to: tried.isEmpty ? .any : .nearest(), tunnel: tunnel, tls: target, until: end)
            switch outcome {
            case .success(let channel): return channel
            case .failure(let error):
                let cause = firstError ?? error
                firstError = cause
                // A hung node accepts TCP. The name may have other nodes.
                guard let peer, !tried.contains(peer) else { throw .dial(cause) }
                tried.append(peer)
                direct.sessions.demote(peer, for: .failed, now: loop.now)
                guard direct.hasAddress(besides: tried), SystemClock.now < end else { throw .dial(cause) }
            }
        }
    }

    /// Also returns the address that accepted TCP.
    private func dial(_ dialer: Dialer, to choice: AddressChoice, tunnel: ProxyTunnel?, tls: TLSTarget?, until end: Instant)
        -> (Result<Channel, DialError>, SocketAddress?)
    {
        var outcome: Result<Channel, DialError>?
        let timeout = max(end - SystemClock.now, .milliseconds(1))
        let dial = ChannelDial(
            dialer, to: choice, tunnel: tunnel, tls: tls, timeout: timeout, prepare: { _ in }, completion: { outcome = $0 })
        while true {
            if let outcome { return (outcome, dial.peer) }
            loop.runTurn(until: SystemClock.now + .seconds(1))
        }
    }
}
