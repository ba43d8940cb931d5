// Delivers the plain-text CancelRequest of a Postgres client that came to a port with TLS.
//
// The two connections are never joined, because that would let a client use plain text on such a port.

import PikoBase
import PikoReactor
import PikoTransport

/// Sends one packet to the service, and waits until the service closes. That is the only answer in Postgres' protocol.
final class PostgresCancel: ChannelDelegate {
    /// A service that is no Postgres may keep the connection open.
    static let timeMax = Duration.seconds(10)

    private let service: Channel
    private var done: (() -> Void)?

    /// `done` runs at most once.
    init(_ packet: [UInt8], to service: Channel, done: @escaping () -> Void) {
        self.service = service
        self.done = done
        super.init()
        service.delegate = self
        service.write(packet.span)
        service.resumeReading()
    }

    func giveUp() {
        done = nil
        service.abort()
    }

    override func channel(_ channel: Channel, received bytes: inout MutableSpan<UInt8>) {}

    override func channelEnded(_ channel: Channel) {
        service.close()
        done.take()?()
    }

    override func channelFailed(_ channel: Channel, error: ChannelError) { done.take()?() }
}
