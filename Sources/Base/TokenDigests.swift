// What of a token can be revoked, as digests: every process and node recognises a revoked token by them, without having the token.

/// The digests of one token; 0: it has no such part.
public struct TokenDigests: Equatable, Sendable {
    /// Of the key that it was checked with.
    public var key: UInt64
    /// Of its `sub` and its `jti`.
    public var subject: UInt64
    public var id: UInt64

    public init(key: UInt64 = 0, subject: UInt64 = 0, id: UInt64 = 0) {
        self.key = key
        self.subject = subject
        self.id = id
    }

    /// Whether there is no token, or nothing of it is known.
    public var isEmpty: Bool { key == 0 && subject == 0 && id == 0 }
}

/// An entry of the list of revoked tokens.
public struct RevokedToken: Equatable, Sendable {
    /// The digest of the `sub` or `jti`.
    public var mark: UInt64
    /// The tenant whose tokens are meant; empty: those of all.
    public var tenant: String

    public init(mark: UInt64, tenant: String) {
        self.mark = mark
        self.tenant = tenant
    }
}
