// A TCP client that is joined to a stream of an agent. It has no HTTP head. It holds the client's quota until both directions have ended,
// then counts and logs the bytes.

import PikoBase
import PikoReactor
import PikoTransport
import PikoWire

/// One TCP stream.
final class StreamConnection: EndpointClient {
    /// One side of the stream.
    struct End {
        let channel: Channel
        /// Bytes that this side sent before the join.
        var early: [UInt8] = []
        var hasEnded = false
        /// False for a stream of an HTTP/2 connection.
        var hasOwnSocket = true
        /// Whether the stream reaches its agent outside TLS, from this worker or from another.
        var hasLeftTLS = false
    }

    private let port: ProxyPort
    private(set) var request: RequestPhases
    let router: Router
    let mayBeRetried = false
    let hasResponded = true
    /// The access log's line, still without its end; nil if nothing is logged.
    var log: (entry: AccessEntry, requestID: [UInt8])?
    var lastVisit = LastVisit()
    private var counted = CountedBytes()
    private(set) var relay: Relay?
    /// The visitor's socket, if the stream has left TLS.
    var zeroCopyVisitor: Channel?
    /// Whether a PostgreSQL client has opened it at a port that reads TLS.
    var isPostgres = false
    /// Whether the client's connection ends with this stream.
    private(set) var hasOwnSocket = true

    /// Takes over the request's quota and its place at the agent.
    init(_ port: ProxyPort, _ request: RequestPhases, _ router: Router) {
        self.port = port
        self.request = request
        self.router = router
        port.connections.track(self)
    }

    func join(_ client: End, _ service: End, pace: (any TransferPace)?) {
        hasOwnSocket = client.hasOwnSocket
        if let log { port.telemetry.accessLog.connectionOpened(log.entry, requestID: log.requestID) }
        if !client.early.isEmpty { service.channel.write(client.early.span) }
        client.channel.write(service.early.span)
        let relay = Relay(client.channel, service.channel, pace: pace) {
            [self, received = client.early.count, sent = service.early.count] in
            var outcome = $0
            outcome.rightBytes += UInt64(sent)
            ended(outcome, early: received)
        }
        self.relay = relay
        relay.start()
        if client.hasEnded { relay.channelEnded(client.channel) }
        if service.hasEnded { relay.channelEnded(service.channel) }
    }

    /// A stream can't return to TLS, so a new address list ends it.
    var evadesAddressList: Bool { zeroCopyVisitor.map { !ZeroCopy.isPermitted(for: $0, of: request.target.endpoint, port) } ?? false }

    /// Whether this worker has the stream's agent, and the current rules keep streams from it.
    var isAtForbiddenAgent: Bool { router.route.servedBy?.isStreamListener == false && request.needsStreamListener(port) }

    func revoke(_ error: HTTPError) -> Bool { relay?.abort(for: error.cause) != nil }

    var hasClosedStream: Bool { relay?.leftHasClosed ?? false }

    func releaseQuota() { request.giveBack(port) }

    func countProgress() {
        if let relay { port.telemetry.usage?.add(request, relay.carriedBytes, since: &counted) }
        lastVisit.keepOpen(port)
    }

    private func ended(_ outcome: RelayOutcome, early: Int) {
        if !request.origin.isRelayed {
            port.telemetry.streamEnded(
                request.countedEndpoint, received: outcome.leftBytes + UInt64(early), sent: outcome.rightBytes, counted: counted)
        }
        if var log {
            log.entry.end(outcome, early: early, duration: port.context.loop.now - log.entry.summary.started)
            port.telemetry.accessLog.connection(log.entry, requestID: log.requestID)
        }
        lastVisit.end(port)
        router.finish()
        request.giveBack(port)
        relay = nil
        port.connections.untrack(self)
    }
}
