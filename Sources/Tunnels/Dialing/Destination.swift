// One address to connect to: of the network, or a Unix socket.

package import PikoConfig
internal import Glibc
package import PikoReactor

/// Where one attempt to connect goes.
package enum Destination: Equatable, CustomStringConvertible {
    case network(SocketAddress)
    case unix(UnixSocketPath)

    /// Starts to connect.
    package func open(_ loop: Loop, segmentBytesMax: UInt32? = nil, unreadBytesMax: UInt32? = nil) throws(SystemError) -> Stream {
        switch self {
        case .network(let address): try Stream(loop, connectTo: address, segmentBytesMax: segmentBytesMax, unreadBytesMax: unreadBytesMax)
        case .unix(let socket): try Stream(loop, connectToUnix: socket.path)
        }
    }

    /// Whether the failure only says that the service has not accepted the connections before this one. A TCP service's kernel lets
    /// clients wait then, a Unix socket's turns them away.
    func isFull(_ error: SystemError) -> Bool {
        if case .unix = self { error.code == EAGAIN } else { false }
    }

    /// What to do when nobody could be reached; nil: the message says enough, or the table for all messages does (`Hints`).
    package func hint(for error: DialError) -> String? {
        guard case .unix = self else { return ContainerAdvice.hint(for: description) }
        guard case .failed(let error) = error else { return nil }
        return switch error.code {
        case ENOENT: "check the path and that the service is running; systemd's PrivateTmp= hides a socket in /tmp"
        case EACCES: "the agent's user needs write permission on the socket and access to its folder: add it to the service's group"
        case ECONNREFUSED: "the socket file exists, but nothing listens on it: start the service"
        default: nil
        }
    }

    /// "127.0.0.1:3000" or "unix:/run/app.sock".
    package var description: String {
        switch self {
        case .network(let address): address.description
        case .unix(let socket): socket.description
        }
    }
}
