// What a stream came through, session or data connection, as the connections that serve it see it.

package import PikoReactor

/// A connection of an owner that can be asked to come to an end.
package protocol DrainableConnection: AnyObject {
    /// Ends when what runs is done; at once when nothing runs.
    func finishSoon()
}

/// The owner of streams.
package protocol StreamOwner: AnyObject {
    /// The server's address as text, for X-Forwarded-For.
    var peerHost: String { get }
    /// Marks the server's statements about visitors. Nil if it has given none.
    var visitorKey: [UInt8]? { get }
    /// Whether no new exchange should begin.
    var isRetired: Bool { get }
    /// A connection serves a stream, and is to be told when the owner retires.
    func add(_ connection: any DrainableConnection)
    /// It ended.
    func remove(_ connection: any DrainableConnection)
    /// An HTTP exchange began or ended on a stream, or a raw stream began.
    func exchangeBegan()
    func exchangeEnded()
    /// In place of `exchangeBegan`, for a request that came through another worker or node.
    func exchangeBeganAfterDetour()
    /// The stream carries bytes until its end: it is a TCP listener's, or was upgraded.
    func becameRaw()
    /// The stream has left TLS, and goes on over this socket.
    func leftTLS(for socket: Stream)
    /// The size of an HTTP exchange that is about to end.
    func carried(bodyBytes: UInt64)
    /// A TCP stream has ended, or is no longer short.
    func measured(_ stream: StreamExtent)
}

extension StreamOwner {
    package func exchangeBeganAfterDetour() { exchangeBegan() }
    package func leftTLS(for socket: Stream) {}
    package func carried(bodyBytes: UInt64) {}
    package func measured(_ stream: StreamExtent) {}
}
