// The record of one claimed host or port. Nodes exchange these records and merge them in any order, so all nodes reach the same owner.
// docs/dev/gossip.md explains the rules.

public import PikoBase

/// Who has a host or port, and since when.
public struct Claim: Equatable, Sendable {
    public var name: ClaimName
    /// The owner's whole name: `ENDPOINT` or `TENANT/ENDPOINT`.
    public var endpoint: ExactName
    /// The token subject whose limit the claim counts against. In a tenant's claim, the upper half is the `tenantTag`.
    public var holder: UInt64
    /// Grows when a released name is granted again.
    public var round: UInt32
    /// The time of the first grant, in milliseconds since 1970.
    public var granted: UInt64
    /// When all nodes forget the record, in seconds since 1970.
    public var heldUntil: UInt64
    public var isReleased = false

    /// How long a name stays with its endpoint after the last agent has left, in seconds.
    public static let holdSeconds: UInt64 = 7 * 86_400
    /// A renewal adds this much, so a claim in use changes about once an hour, and nothing has to be written when its agent leaves.
    static let renewalSeconds: UInt64 = 3_600
    /// The most bytes of a name and its endpoint together. A record must fit into one gossip entry.
    public static let namesBytesMax = 192

    public init(name: ClaimName, endpoint: String, holder: UInt64, round: UInt32, granted: UInt64, heldUntil: UInt64) {
        self.name = name
        self.endpoint = ExactName(endpoint)
        self.holder = holder
        self.round = round
        self.granted = granted
        self.heldUntil = heldUntil
    }

    /// The owner's tenant; empty: none.
    public var tenant: String { Self.tenant(of: endpoint.text) }

    public static func tenant(of endpoint: String) -> String {
        let parts = endpoint.parts(between: "/")
        return parts.count > 1 ? parts[0] : ""
    }

    /// Tells apart the tenants that have had one name. In some stored claims it is random.
    public var tenantTag: UInt32 {
        get { UInt32(holder >> 32) }
        set { holder = UInt64(newValue) << 32 | holder & Self.subjectMask }
    }

    /// The part of a holder that stands for the token's subject.
    public static func subject(of holder: UInt64, tenant: String) -> UInt64 { tenant.isEmpty ? holder : holder & subjectMask }

    /// The later round wins, then the older grant, then the endpoint that sorts first. Copies of the same grant are combined.
    public func merged(with other: Claim) -> Claim {
        if round != other.round { return round > other.round ? self : other }
        if granted != other.granted { return granted < other.granted ? self : other }
        if endpoint != other.endpoint { return endpoint.text.utf8.lexicographicallyPrecedes(other.endpoint.text.utf8) ? self : other }
        var both = self
        both.holder = min(holder, other.holder)
        both.heldUntil = max(heldUntil, other.heldUntil)
        both.isReleased = isReleased || other.isReleased
        return both
    }

    /// The record in gossip and on disk: name, endpoint, holder (base 36), round, grant, end of the hold, and `h` or `r`.
    public var text: String {
        "\(name.text) \(endpoint.text) \(String(holder, radix: 36)) \(round) \(granted) \(heldUntil) \(isReleased ? "r" : "h")"
    }

    public init?(text: String) {
        let words = text.parts(between: " ")
        guard words.count == 7, text.utf8.allSatisfy({ $0 >= 0x20 }), let name = ClaimName(words[0]),
            words[0].utf8.count + words[1].utf8.count <= Self.namesBytesMax, let holder = UInt64(words[2], radix: 36),
            let round = UInt32(words[3]), let granted = UInt64(words[4]), let heldUntil = UInt64(words[5]),
            max(granted / 1_000, heldUntil) < Self.secondsMax, ["h", "r"].contains(words[6])
        else { return nil }
        self.init(name: name, endpoint: words[1], holder: holder, round: round, granted: granted, heldUntil: heldUntil)
        isReleased = words[6] == "r"
    }

    private static let subjectMask = UInt64(UInt32.max)
    private static let secondsMax: UInt64 = 10_000_000_000
}
