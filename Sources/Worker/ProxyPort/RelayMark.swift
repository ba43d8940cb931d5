// How a client's connection moves between the workers of a node: the number that goes along with it says how often it has moved, or that
// it is no client's but a relay of another worker. docs/dev/protocol-control.md has the numbers.

/// What `moves` of a connection says.
enum RelayMark {
    /// Moves after which a connection stays.
    static let movesMax: UInt8 = 2
    /// A sibling relays requests over the connection.
    private static let relay: UInt8 = 255
    /// The requests came over so many relays that they are not relayed again.
    private static let last: UInt8 = 253
    /// What is less in both for a client that came over TLS.
    private static let secure: UInt8 = 3

    static func isRelayed(_ moves: UInt8) -> Bool { moves >= last - secure }

    /// Whether the client came to the sibling over TLS.
    static func isSecure(_ moves: UInt8) -> Bool { isRelayed(moves) && moves < last }

    static func relaying(_ moves: UInt8) -> RouteMachine.Relaying {
        guard isRelayed(moves) else { return .none }
        return moves == last || moves == last - secure ? .last : .once
    }

    /// The number for a relay of what came with `moves`.
    static func next(_ moves: UInt8, isSecure: Bool) -> UInt8 {
        isRelayed(moves) ? moves - 1 : isSecure ? relay - secure : relay
    }
}
