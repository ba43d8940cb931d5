// Makes each proof of a device work once. A nonce names the node that gave it, and only that node's ledger can spend a proof with it.

public import PikoBase

/// Where and when a nonce was made.
public struct NonceOrigin: Equatable, Sendable {
    public var node: String
    /// By the monotonic clock of that node's machine.
    public var time: Instant

    public init(node: String, time: Instant) {
        self.node = node
        self.time = time
    }
}

/// What a ledger needs to know of a proof.
public struct ProofSummary: Equatable, Sendable {
    public var digest: UInt64
    /// The time of the nonce's origin.
    public var time: Instant

    public init(digest: UInt64, time: Instant) {
        self.digest = digest
        self.time = time
    }

    /// The mark at the end of a path.
    public init?(path: String, after prefix: String) {
        guard path.hasPrefix(prefix) else { return nil }
        let parts = path.dropFirst(prefix.count).split(separator: "/")
        guard parts.count == 2, let digest = UInt64(parts[0]), let time = UInt64(parts[1]) else { return nil }
        self.init(digest: digest, time: Instant(nanoseconds: time))
    }

    public func path(after prefix: String) -> String { "\(prefix)\(digest)/\(time.nanoseconds)" }
}

/// The proofs that were spent lately. It refuses every nonce that is older than its memory, so neither a restart nor a flood of other
/// proofs lets one pass twice. The device then asks for another nonce.
public struct ProofLedger: Sendable {
    /// The proofs in each of the two generations.
    static let proofsMax = 16_384

    private var new: (proofs: Set<UInt64>, since: Instant)
    private var old: (proofs: Set<UInt64>, since: Instant)

    public init(now: Instant) { (new, old) = (([], now), ([], now)) }

    /// Returns true only the first time.
    public mutating func spend(_ summary: ProofSummary, now: Instant) -> Bool {
        if new.proofs.count >= Self.proofsMax { (new, old) = (([], now), new) }
        // A time in the future is from before the machine's last boot.
        guard summary.time > old.since, summary.time <= now, !old.proofs.contains(summary.digest) else { return false }
        return new.proofs.insert(summary.digest).inserted
    }
}
