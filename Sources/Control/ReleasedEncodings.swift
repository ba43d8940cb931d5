// Protocols 6 and 7 had no tagged fields, so they put three meanings into fields that were made for something else. Released processes
// depend on these encodings. Do not add more; use `ControlFields`.

/// A search is a `lookup` whose name starts with a space. Its `routes` answer lists endpoints in place of nodes.
extension NameSearch {
    private static let mark = UInt8(ascii: " ")

    /// The `lookup` name that finds endpoints regardless of case. Without a tenant, it also finds the endpoints of all tenants.
    public static func question(for name: String) -> String { String(decoding: [mark] + folded(name).utf8, as: UTF8.self) }

    /// The lower-case name that a `lookup` searches for, or nil for an exact lookup.
    public static func searched(_ lookup: String) -> String? {
        lookup.utf8.first == mark ? String(decoding: lookup.utf8.dropFirst(), as: UTF8.self) : nil
    }

    /// The searches whose results depend on the endpoint.
    public static func questions(about endpoint: String) -> [String] {
        let question = question(for: endpoint)
        let own = ownName(question)
        return own.utf8.count == question.utf8.count ? [question] : [question, String(decoding: [mark] + own.utf8, as: UTF8.self)]
    }
}

/// A disconnect order is the path of an `inquire`. The worker answers with the numbers of `agents` and `clients` that it closed.
extension DisconnectOrder {
    private static let questionPrefix = "disconnect "

    public var question: String { Self.questionPrefix + text }

    /// Returns nil if the path is not an order.
    public init?(question: String) {
        guard question.hasPrefix(Self.questionPrefix) else { return nil }
        self.init(question.dropFirst(Self.questionPrefix.count))
    }
}

/// A relay is a `move` with a high `moves` count. Each relay counts down: from 255 to 253, or from 252 to 250 for a TLS client.
public enum RelayMark {
    /// A client's connection stays on its worker after this many moves.
    public static let movesMax: UInt8 = 2
    private static let plain: ClosedRange<UInt8> = 253...255
    private static let secure: ClosedRange<UInt8> = 250...252

    public static func isRelayed(_ moves: UInt8) -> Bool { moves >= secure.lowerBound }

    /// Whether the client reached the first worker over TLS.
    public static func isSecure(_ moves: UInt8) -> Bool { secure.contains(moves) }

    /// Whether the requests must not be relayed again.
    public static func isLast(_ moves: UInt8) -> Bool { moves == plain.lowerBound || moves == secure.lowerBound }

    /// The count for relaying a connection that arrived with `moves`.
    public static func next(_ moves: UInt8, isSecure: Bool) -> UInt8 {
        isRelayed(moves) ? moves - 1 : (isSecure ? secure : plain).upperBound
    }
}
