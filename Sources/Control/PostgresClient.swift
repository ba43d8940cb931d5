// The question "to which endpoints does this address have PostgreSQL connections on this port?". A worker asks its supervisor, which
// asks all workers and nodes in the same words.

public import PikoBase

/// The sender of a cancel request.
public struct PostgresClient: Hashable, Sendable {
    public let address: IPAddress
    public let port: UInt16

    /// The most endpoints in an answer. With more, the answer is an error, because a part of them could hide an owner.
    public static let endpointsMax = 64

    public init(address: IPAddress, port: UInt16) {
        self.address = address
        self.port = port
    }

    public init?(question: String) {
        let parts = question.split(separator: "/")
        guard StatusRoute(path: question) == .postgresClients, parts.count == 3 else { return nil }
        guard let port = UInt16(parts[1]), let address = IPAddress(text: String(parts[2])) else { return nil }
        self.init(address: address, port: port)
    }

    public var question: String { "\(StatusRoute.postgresClients.rawValue)\(port)/\(address.description)" }
}
