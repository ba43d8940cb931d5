// The library's errors, and how the agent's failures become them.

internal import PikoBase
internal import PikoConfig
internal import PikoReactor
internal import PikoText
internal import PikoTunnels

/// Why a call failed. The ``description`` says what happened and what to do.
public enum PikoError: Error, Hashable, CustomStringConvertible {
    /// A setting, an endpoint's name or an address is wrong, or a file can't be read.
    case invalidConfiguration(reason: String)
    /// No server answered: the name lookup, the TCP connection, the HTTP proxy or the TLS handshake failed.
    case unreachable(reason: String)
    /// The server answered with an HTTP error, such as 401 for a bad token or 502 for an endpoint without a listener.
    case refused(status: Int, reason: String)
    /// The token is valid, but not for this endpoint.
    case notPermitted(endpoint: String)
    /// The connection broke or was reset. Bytes may be missing.
    case connectionLost(reason: String)
    /// The application has already finished, closed or detached the connection.
    case closed
    /// The task was cancelled.
    case cancelled
    /// The operating system refused a resource, such as a descriptor or a thread.
    case system(reason: String)

    /// A message for people.
    public var description: String {
        switch self {
        case .invalidConfiguration(let reason): "invalid Piko configuration: \(reason)"
        case .unreachable(let reason): "cannot reach the Piko server: \(reason)"
        case .refused(_, let reason): "the Piko server refused the connection: \(reason)"
        case .notPermitted(let endpoint): "the token does not permit the endpoint \(endpoint); add it to the claim piko.endpoints"
        case .connectionLost(let reason): "the connection was lost (\(reason)); open a new one"
        case .closed: "the connection is already finished, closed or detached; open a new one"
        case .cancelled: "the task was cancelled"
        case .system(let reason): "\(reason); check the limits of this process (ulimit -a)"
        }
    }
}

extension PikoError {
    init(_ error: SystemError) { self = .system(reason: error.description) }

    init(_ error: ConfigError) { self = .invalidConfiguration(reason: AgentSettings.renamed(error.message)) }

    init(_ error: ConnectError, server: String, port: UpgradeHints.Port, endpoint: String) {
        if error.status == 401, error.description.contains("endpoint not permitted") {
            self = .notPermitted(endpoint: endpoint)
            return
        }
        if let status = error.status, error.description.contains(ClaimRefusal.prefix) {
            self = .refused(status: status, reason: "\(server): \(error)")
            return
        }
        let hint: String? = UpgradeHints.hint(port, status: error.status, message: error.description)
        let reason: String = "\(server): " + AgentSettings.renamed("\(error); \(hint ?? "check the URL and the server's log")")
        self = error.status.map { .refused(status: $0, reason: reason) } ?? .unreachable(reason: reason)
    }
}
