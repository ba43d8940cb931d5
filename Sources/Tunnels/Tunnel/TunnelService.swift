// What is behind a listener: something that takes the streams that the server opens. HTTP and TCP listeners differ here
// and nowhere else.

package import PikoBase
package import PikoMemory
package import PikoReactor
public import PikoTelemetry
internal import PikoTransport

/// A stream that the server opened.
public struct IncomingStream: ~Copyable {
    package let channel: Channel
    package let owner: any StreamOwner
    /// The client as the server sees it; nil: not known (streams of a session).
    package let client: SocketAddress?
    /// Whether the server wants to hear first whether the service is reached.
    package let asks: Bool
    /// Whether the channel is to leave TLS before the stream's first byte.
    var leavesTLS = false
    /// What was read of it already.
    package let early: ByteBuffer

    /// A stream of which nothing was read.
    package init(_ channel: Channel, owner: any StreamOwner) {
        self.init(channel, owner: owner, client: nil, asks: false, early: ByteBuffer())
    }

    package init(_ channel: Channel, owner: any StreamOwner, client: SocketAddress?, asks: Bool, early: consuming ByteBuffer) {
        self.channel = channel
        self.owner = owner
        self.client = client
        self.asks = asks
        self.early = early
    }
}

/// Serves the streams of one listener.
open class TunnelService {
    package init() {}

    /// Whether every stream is to begin with who its client is, and whether the server asks for the service.
    open var needsClients: Bool { false }
    /// Whether it tells the server when it could not reach what is behind it.
    open var saysUnreached: Bool { false }
    /// Whether its streams may travel outside TLS.
    var isZeroCopy: Bool { false }
    /// Whether it serves HTTP exchanges instead of raw streams.
    open var isHTTP: Bool { false }
    /// Whether it speaks HTTP/2 with gRPC services.
    open var carriesGRPC: Bool { false }
    /// Whether it wants the server to state each request's visitor.
    open var namesVisitors: Bool { false }

    /// How many other tunnels served the endpoint when this service's latest tunnel connected.
    package final var otherTunnels = 0
    package final var clientsNeedToken = false

    private(set) final var state = ServiceState.reachable
    /// Whether the last connection to what is behind it could not be made.
    package final var isUnreachable: Bool { state != .reachable }
    /// Why, if that is known.
    package private(set) final var unreachableReason = ""
    /// Whether the server hears of that. A service with health checks reports those instead.
    package final var isReported = false
    /// Told when that changes.
    package final var reachabilityChanged: () -> Void = {}

    /// Takes note of how a connection to the service ended.
    package final func note(isUnreachable: Bool, reason: String = "") {
        enter(isUnreachable ? .down : .reachable, reason: reason)
    }

    /// Notes a failure of a service that nothing probes, so that only the next client can show its return.
    package final func noteFailedClient(at now: Instant, reason: String = "") {
        enter(state.afterFailedClient(at: now), reason: reason)
    }

    private func enter(_ next: ServiceState, reason: String) {
        unreachableReason = reason
        guard next != state else { return }
        let wasUnreachable = isUnreachable
        state = next
        // Only the report to the server tells suspicion from an outage.
        if isUnreachable != wasUnreachable || isReported { reachabilityChanged() }
    }

    /// Connects to the service once and hangs up, to find out whether it is there.
    open func tryService() {}

    /// The same without a warning, for a service that was unreachable.
    open func retryService() {}

    /// Serves a new stream.
    open func serve(_ stream: consuming IncomingStream) {}

    /// Requests are logged in another way from now on.
    open func change(_ accessLog: AccessLogSettings) {}

    /// What was read from the files of TLS again is for connections to come.
    open func use(_ tls: TLSTarget?) {}

    /// No more streams come: idle connections to the service are of no more use.
    open func close() {}
}
