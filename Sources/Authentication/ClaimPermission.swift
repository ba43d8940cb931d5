// Which hosts and ports a token lets its agent claim: `piko.hosts`, `piko.ports` and `piko.max_claims`.
//
// A member of the wrong type permits nothing.

public import PikoBase
import PikoJSON

/// A token's permission to claim hosts and ports. The default permits none.
public struct ClaimPermission: Equatable, Sendable {
    public internal(set) var scope = ClaimScope()
    /// How many hosts and ports the token's subject may hold in the whole cluster.
    public internal(set) var countMax = 32
    /// The user's ID, or else a digest of `sub`, or of the token if it has none.
    public internal(set) var holder: UInt64 = 0

    public init() {}

    /// Reads the value of the claim `piko`.
    init(claim: JSONValue?) {
        func texts(_ name: String) -> [String] { (claim?[name]?.array ?? []).compactMap { $0.string ?? $0.integer.map { "\($0)" } } }
        scope = ClaimScope(hosts: texts("hosts"), ports: texts("ports"))
        if let limit = claim?["max_claims"] { countMax = Int(clamping: max(0, limit.integer ?? 0)) }
    }

    /// The request for the supervisor. Throws if the token does not permit one of the offer's claims.
    public func request(_ offer: EndpointOffer) throws(ClaimRefusal) -> TunnelOffer {
        if let name = offer.names.first(where: { !scope.permits($0) }) { throw ClaimRefusal(.token, name) }
        if offer.port == .any, scope.ports.isEmpty { throw ClaimRefusal(.token) }
        return TunnelOffer(offer, holder: holder, countMax: countMax, ports: offer.port == .any ? scope.ports : [])
    }
}
