// The address of a local service.

/// Where ``PikoClient/forward(_:to:offer:)`` sends connections.
public enum PikoAddress: Sendable, Hashable, CustomStringConvertible {
    /// A host name or IP address, and a TCP port.
    case tcp(host: String, port: Int)
    /// The absolute path of a Unix socket.
    case unixSocket(String)

    /// For example `localhost:3000` or `unix:/run/app.sock`.
    public var description: String {
        switch self {
        case .tcp(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unixSocket(let path): "unix:\(path)"
        }
    }
}
