// The `match` of a rule: an endpoint's name in which "*" stands for any text, with or without a tenant (docs/rules.md).

import PikoText

/// Compares such a pattern with names and with other patterns. The case of ASCII letters is ignored.
public struct EndpointPattern: Sendable {
    /// How surely a matching pattern means the endpoint's owner.
    public enum Aim: Comparable, CaseIterable, Sendable {
        /// It names "acme", and the tenant is "Acme".
        case otherTenant
        /// It names no tenant, on a server where such names belong to users and the operator.
        case noTenant
        case owner
    }

    /// An endpoint's whole name, ready to be compared with many patterns.
    struct Name {
        let tenant: ArraySlice<UInt8>?
        let own: ArraySlice<UInt8>

        init(_ whole: String) { (tenant, own) = EndpointPattern.split(whole) }
    }

    /// Nil: the endpoints of all tenants, and those without one.
    private let tenant: Glob?
    private let name: Glob
    /// As it was written. Tenants' names may differ in case alone.
    private var exactTenant: Glob?

    private static let anyTenant = Glob("*".utf8)

    public init(_ text: String) {
        let (tenant, name) = Self.split(text)
        self.init(tenant: tenant.map(Glob.init), name: Glob(name))
        exactTenant = tenant.map { Glob(text.utf8.prefix($0.count)) }
    }

    private init(tenant: Glob?, name: Glob) {
        self.tenant = tenant
        self.name = name
    }

    /// `whole`: an endpoint's name, with its tenant if it has one.
    public func matches(_ whole: String) -> Bool { matches(Name(whole)) }

    func matches(_ whole: Name) -> Bool {
        if let tenant, whole.tenant.map(tenant.matches) != true { return false }
        return name.matches(whole.own)
    }

    /// Like `matches`, but it must be meant for the endpoint's owner. Otherwise "Acme" would get the exception of "acme".
    func excepts(_ whole: String, hasDomain: Bool) -> Bool {
        matches(whole) && aim(atTenant: OwnerName.tenantName(ofEndpoint: whole) ?? "", hasDomain: hasDomain) == .owner
    }

    public func mayOverlap(_ other: EndpointPattern) -> Bool {
        (tenant ?? Self.anyTenant).overlaps(other.tenant ?? Self.anyTenant) && name.overlaps(other.name)
    }

    public var namesTenant: Bool { tenant != nil }

    /// For an endpoint that it matches. `owner`: that endpoint's tenant, or empty.
    public func aim(atTenant owner: String, hasDomain: Bool) -> Aim {
        if owner.isEmpty { return .owner }
        guard let exactTenant else { return hasDomain ? .noTenant : .owner }
        return exactTenant.matches(ArraySlice(owner.utf8)) ? .owner : .otherTenant
    }

    /// Whether it matches every name that the other matches. A server with tenants has no endpoint without one.
    func covers(_ other: EndpointPattern) -> Bool { coversTenants(of: other) && name.covers(other.name) }

    /// The names that this pattern takes from a later one, unless it is just an exception to it. That is all of them, or the name that
    /// the later one spells out at some of its tenants: "acme/*" hides "admin", but "acme/admin" is an exception.
    public func hiddenPart(of later: EndpointPattern) -> EndpointPattern? {
        guard name.covers(later.name) else { return nil }
        if coversTenants(of: later) { return later }
        guard later.name.isExact, !name.isExact, later.coversTenants(of: self) else { return nil }
        return EndpointPattern(tenant: tenant, name: later.name)
    }

    private func coversTenants(of other: EndpointPattern) -> Bool { tenant?.covers(other.tenant ?? Self.anyTenant) ?? true }

    private static func split(_ text: String) -> (tenant: ArraySlice<UInt8>?, name: ArraySlice<UInt8>) {
        let bytes = ASCII.lowercased(text.utf8)
        guard let slash = bytes.firstIndex(of: UInt8(ascii: "/")) else { return (nil, bytes[...]) }
        return (bytes[..<slash], bytes[(slash + 1)...])
    }
}
