// Lets a worker refuse a wrong admin key by itself, so that strangers can't fill its queue of API calls.

/// The first 64 bits of each valid key's SHA-256. It only refuses: the supervisor still checks every key that passes.
public struct AdminKeyFilter: Equatable, Sendable {
    private let prefixes: Set<String>

    private static let digits = 16
    /// That many fit into one field. It is three times the limit of keys, which each side of a partition may reach.
    private static let countMax = 3_000

    /// Takes digests in hexadecimal.
    public init(digests: [String]) {
        prefixes = Set(digests.prefix(Self.countMax).map { String($0.prefix(Self.digits)) })
    }

    public func contains(digest: String) -> Bool { prefixes.contains(String(digest.prefix(Self.digits))) }

    var packet: ControlPacket { ControlPacket(.users, ControlFields(.adminKeys, line: prefixes.sorted().joined(separator: "\n"))) }
}
