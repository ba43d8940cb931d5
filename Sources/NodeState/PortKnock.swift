// Before a machine joins, it and the inviting node each send a random mark to the ports that the other must keep open.

package import PikoReactor

/// One attempt to reach a TCP port. Its owner closes it.
package final class PortKnock: ChannelDelegate {
    /// The requests that come before the one that spends a join token.
    package enum Step: String {
        /// Asks for the inviting node's addresses and the mark.
        case plan
        /// Asks it to knock, and whether it has received the mark by UDP.
        case knock
    }

    package private(set) var isConnected = false
    private let stream: Stream?

    package init(_ address: SocketAddress, sending mark: [UInt8], _ loop: Loop) {
        stream = try? Stream(loop, connectTo: address)
        super.init()
        stream?.delegate = self
        if !mark.isEmpty { stream?.write(mark.span) }
    }

    package func close() { stream?.closeNow() }

    package override func streamConnected(_ stream: Stream) { isConnected = true }
    package override func channelFailed(_ channel: Channel, error: ChannelError) {}

    /// Uses a new port. From the gossip port, it would open a stateful firewall for the other side's datagram, and so hide a fault.
    package static func sendDatagram(_ mark: [UInt8], from own: SocketAddress, to address: SocketAddress, _ loop: Loop) {
        var source = own
        source.port = 0
        guard let socket = try? DatagramSocket(loop, adopting: try DatagramSocket.bind(source), bytesMax: 64) else { return }
        _ = socket.send(mark.span, to: address)
        socket.close()
    }
}
