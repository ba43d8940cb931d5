// A client of the proxy port that speaks HTTP/2. Each of its streams is served by a `ProxyConnection`, like an HTTP/1.1 client's.
//
// The connection never moves to another worker. Its requests are relayed, and GOAWAY sends the client to the next generation.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry
import PikoTransport
import PikoWire

/// One HTTP/2 connection of the proxy port.
final class HTTP2Client: HTTP2Connection {
    let port: ProxyPort
    let peer: PeerAddress
    let gate = StreamGate()
    /// Set while the `RequestQueue` leaves its frames in the socket.
    var isPaused = false { didSet { setReading(!isPaused) } }
    /// Shared by all streams.
    var refusals = RefusalBudget()

    init(_ port: ProxyPort, over channel: Channel, peer: PeerAddress) {
        self.port = port
        self.peer = peer
        var limits: HTTP2Limits = HTTP2Limits()
        if port.config.http2.streamsMax == 0 { limits.quietStreamsMax = 900 } else { limits.streamsMax = port.config.http2.streamsMax }
        limits.headerListBytesMax = port.config.http2.headerBytesMax
        super.init(port.context, over: channel, role: .server, limits: limits)
        // A gRPC stream may be silent for ever, so only these probes find a dead client.
        channel.setKeepAlive(idle: .seconds(60), interval: .seconds(15), count: 4, userTimeout: .zero)
        port.telemetry.count(.connections)
    }

    override func serve(_ channel: HTTP2Channel) {
        let connection: ProxyConnection = ProxyConnection(
            port, Arrival(listener: .proxy, peer: peer), channel: channel, input: ByteBuffer())
        connection.http2 = (self, channel)
        connection.isSecure = isSecure
        port.connections.track(connection)
        connection.start()
    }

    override func streamOpened() {
        port.telemetry.count(.streams)
        if port.context.endsConnections || port.config.http2.isDisabled { goAway() }
    }

    override func gainedRoom() { if gate.heldSince != nil { port.overload.streams.review(self) } }

    override func sparesWindow(of channel: HTTP2Channel) -> Bool {
        guard let client = channel.delegate as? ProxyConnection else { return false }
        return port.overload.streams.sparesUpload(of: client)
    }

    override func faulted(_ fault: HTTP2Fault) {
        port.telemetry.count(fault.limit.map { .limit($0) } ?? .protocolErrors)
        guard port.http2Warning.isDue(port.context.loop.now) else { return }
        port.telemetry.log.warn(.proxy, fault.limit == nil ? "HTTP/2 client broke the protocol" : "HTTP/2 client reached a limit") {
            if let address = peer.ip { $0.field("client_addr", address) }
            $0.field("reason", fault.reason)
        }
    }

    override func ended() { port.connections.untrack(self) }
}
