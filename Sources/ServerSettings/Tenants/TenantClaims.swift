// The hosts and ports that a tenant may claim.

public import PikoBase
import PikoConfig

/// The operator's cap on a tenant's claims. Tenants may sign their own tokens, so a token alone permits nothing here.
public struct TenantClaims: Equatable, Sendable {
    public var hosts: [String] = []
    public var ports: [String] = []
    public var countMax = 100

    public init() {}

    public var scope: ClaimScope { ClaimScope(hosts: hosts, ports: ports) }

    static let settings: [Setting<TenantClaims>] = [
        Setting(
            "hosts", list: \.hosts, placeholder: "HOST", check: ClaimRule.hostPattern,
            "Custom domains that its agents may claim. *.example.com permits every host below example.com. None by default."),
        Setting(
            "ports", list: \.ports, placeholder: "PORTS", check: ClaimRule.tenantPorts,
            "The ports that the tenant's agents may claim, such as 20000-20009. Two tenants can't share a port. None by default."),
        Setting("max", \.countMax, check: Rule.within(0...16_384), "How many hosts and ports the tenant may hold in the whole cluster."),
    ]

    /// The same ports in ascending ranges that don't overlap, so that no list costs more than all ports do.
    public static func merged(_ ranges: [ClosedRange<UInt16>]) -> [ClosedRange<UInt16>] {
        var merged: [ClosedRange<UInt16>] = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = merged.last, last.overlaps(range) {
                merged[merged.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                merged.append(range)
            }
        }
        return merged
    }

    /// Throws if the ports of two tenants overlap.
    static func validate(_ tenants: [TenantConfig], _ path: String) throws(ConfigError) {
        let ranges: [(index: Int, ports: ClosedRange<UInt16>)] = tenants.indices.flatMap { index in
            tenants[index].isFromFile ? [] : tenants[index].claims.scope.ports.map { (index, $0) }
        }
        var furthest: (index: Int, ports: ClosedRange<UInt16>)?
        for range in ranges.sorted(by: { $0.ports.lowerBound < $1.ports.lowerBound }) {
            if let furthest, furthest.index != range.index, furthest.ports.overlaps(range.ports) {
                throw ConfigError(
                    """
                    \(path).\(range.index).claims.ports: tenant "\(tenants[furthest.index].id)" also has port \(range.ports.lowerBound); \
                    give each tenant its own range
                    """)
            }
            if range.ports.upperBound > furthest?.ports.upperBound ?? 0 { furthest = range }
        }
    }
}
