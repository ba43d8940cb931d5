// Clients that leave before their response is whole: the service's connection ends soon afterwards, so that an event stream does not go
// on for nobody.
//
// A reset, or a TLS connection that was cut, ends the exchange where it is reported (`channelFailed`). This is about clients that have
// ended their side in good order. `HalfClose` decides whether they are still there. An upgraded connection and a TCP endpoint are
// no exchange any more, and keep their half-close.

internal import PikoBase
internal import PikoReactor

extension HTTPConnection {
    /// The client's side of the connection has ended, read or not.
    final func clientEndedSide() {
        guard state == .exchanging || state == .routing else { return }
        // Our own processes and nodes never end their side of an exchange, unless they have given it up.
        if comesFromOurs { return clientLeft() }
        guard !context.settings.allowsHalfClose, departure == nil else { return }
        departure = HalfCloseWatch(self)
    }

    /// What still moves between the client and the service.
    fileprivate final var halfCloseProgress: HalfClose.Progress {
        var body: UInt64 = 0
        if !exchange.request.isDone {
            let pumped = (channel as? Stream)?.pumpedBytes ?? 0
            body = 1 &+ summary.requestBodyBytes &+ pumped &+ (upstream?.channel.acknowledgedMark ?? 0)
        }
        return HalfClose.Progress(acknowledged: channel.acknowledgedMark ?? 0, requestBody: body, isWaitedFor: channel.awaitsPeer)
    }

    /// Ends the request and its connection: nobody waits for the response.
    fileprivate final func clientLeft() {
        if exchange.hasResponded { cut(at: .client, for: nil) } else { abandonRequest() }
    }

    /// Ends a request that has no response, and its connection.
    final func abandonRequest() {
        summary.noteCut(at: .client, for: nil)
        discardUpstream()
        exchangeFinished()
        die()
        channel.close()
        connectionClosed()
    }
}

/// Watches a client that has ended its side, while its requests are served.
final class HalfCloseWatch {
    private unowned let connection: HTTPConnection
    private var halfClose: HalfClose
    private var timer: CallbackTimer?

    fileprivate init(_ connection: HTTPConnection) {
        self.connection = connection
        halfClose = HalfClose(at: connection.context.loop.now, connection.halfCloseProgress)
        timer = CallbackTimer(connection.context.loop) { [unowned self] in self.look() }
        look()
    }

    func requestBegan() {
        halfClose.requestBegan(at: connection.context.loop.now)
        look()
    }

    private func look() {
        guard connection.state == .exchanging || connection.state == .routing else { return }
        switch halfClose.judge(at: connection.context.loop.now, connection.halfCloseProgress) {
        case .left: connection.clientLeft()
        case .stays(let end): timer?.schedule(at: end)
        }
    }
}
