// The list of revoked tokens, as a worker looks tokens up in it.

public import PikoBase

/// Tokens that are not accepted any more.
public struct RevokedTokens: Sendable {
    /// The tenants for which a `sub` or `jti` is revoked; an empty name stands for all.
    private var tenants: [UInt64: [[UInt8]]] = [:]

    public init(_ entries: some Sequence<RevokedToken> = []) {
        for entry in entries { insert(entry) }
    }

    public mutating func insert(_ entry: RevokedToken) { tenants[entry.mark, default: []].append(Array(entry.tenant.utf8)) }

    public var isEmpty: Bool { tenants.isEmpty }

    /// Whether the token is in the list. `tenant`: whose it is; empty: nobody's.
    public func contains(_ digests: TokenDigests, tenant: [UInt8]) -> Bool {
        !isEmpty && (isRevoked(digests.id, tenant) || isRevoked(digests.subject, tenant))
    }

    private func isRevoked(_ mark: UInt64, _ tenant: [UInt8]) -> Bool {
        mark != 0 && tenants[mark]?.contains { $0.isEmpty || $0 == tenant } ?? false
    }
}
