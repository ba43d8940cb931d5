// Holds a TLS connection to another node until its handshake is done. No request is written before that, so any request can still go
// to another node if the handshake fails.

import PikoReactor
import PikoTransport

/// Waits for one handshake. The channel keeps it alive.
final class NodeHandshake: ChannelDelegate {
    private let done: (_ failure: String?) -> Void

    /// Calls `done` once, unless the channel is aborted first.
    static func watch(_ channel: TLSChannel, done: @escaping (_ failure: String?) -> Void) {
        channel.delegate = NodeHandshake(done)
        channel.secured = { [weak channel] in (channel?.delegate as? NodeHandshake)?.done(nil) }
    }

    private init(_ done: @escaping (String?) -> Void) { self.done = done }

    override func channelFailed(_ channel: Channel, error: ChannelError) {
        let reason = (channel as? TLSChannel)?.failure ?? ""
        done(reason.isEmpty ? "the connection broke" : reason)
    }
}
