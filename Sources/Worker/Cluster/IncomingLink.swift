// The end of a link at which another node's requests arrive. Each channel is served like a connection from that node, so each request
// still brings its own proof of the rules that it has passed.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTransport

/// It counts as one connection of the proxy port.
final class IncomingLink: NodeLink {
    private let port: ProxyPort
    private let arrival: Arrival

    /// Makes a link of a connection whose handshake has asked for one.
    static func takeOver(_ carrier: TLSChannel, from connection: ProxyConnection) {
        let port = connection.port
        var nothing = ByteBuffer()
        _ = connection.takeOver(leftover: &nothing)
        let link = IncomingLink(carrier, from: connection.request.origin.peer, port)
        port.connections.relayOpened()
        port.connections.untrack(connection, isOpen: true)
        if port.admission.isDraining || port.connections.isRetiring { link.leave() }
    }

    private init(_ carrier: TLSChannel, from peer: PeerAddress, _ port: ProxyPort) {
        self.port = port
        arrival = Arrival(listener: .proxy, peer: peer)
        super.init(carrier, in: port.nodes.links)
    }

    /// Requests may be on their way until the other end has heard that the link is leaving. That end then closes it.
    override var closeDelay: Duration { port.admission.isDraining ? Drain.quiet : .seconds(10) }

    override func link(_ link: RelayLink, accepted channel: LinkChannel, introduction: Span<UInt8>) {
        if carrier.needsNewKeys { leave() }
        port.connections.serve(channel, arrival, input: ByteBuffer())
        (channel.delegate as? ProxyConnection)?.isSecure = true
    }

    override func link(_ link: RelayLink, reuses channel: LinkChannel, introduction: Span<UInt8>) -> Bool {
        if carrier.needsNewKeys { leave() }
        return (channel.delegate as? ProxyConnection)?.isIdle ?? false
    }

    override func linkEnded(_ link: RelayLink, isMalformed: Bool) {
        super.linkEnded(link, isMalformed: isMalformed)
        port.telemetry.connectionClosed(.proxy)
        port.connections.relayClosed()
    }
}
