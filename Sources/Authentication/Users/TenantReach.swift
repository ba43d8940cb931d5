// The part of a user's reach that names tenants' endpoints: TENANT/NAME, or */NAME for every tenant.

/// Which endpoints of which tenants a user may visit.
public struct TenantReach: Equatable, Sendable {
    /// One item of the user's list.
    public struct Grant: Equatable, Sendable {
        public static let everyTenant = "*"

        /// As the operator wrote it.
        public let pattern: String
        /// A later tenant of the same name has another ID. Nil for every tenant.
        public let tenantID: String?
        fileprivate let endpoints: EndpointPermission

        /// Nil if the pattern has no tenant, or names one whose ID is unknown.
        public init?(_ pattern: String, tenantID: String?) {
            guard let (tenant, name) = Self.parts(of: pattern), let endpoints = EndpointPermission(names: [Array(name.utf8)]) else {
                return nil
            }
            guard tenant == Self.everyTenant || tenantID?.isEmpty == false else { return nil }
            self.pattern = pattern
            self.tenantID = tenant == Self.everyTenant ? nil : tenantID
            self.endpoints = endpoints
        }

        /// The texts before and after the first slash. Nil without one.
        public static func parts(of pattern: String) -> (tenant: String, name: String)? {
            guard let slash = pattern.firstIndex(of: "/") else { return nil }
            return (String(pattern[..<slash]), String(pattern[slash...].dropFirst()))
        }

        fileprivate func covers(tenant id: String) -> Bool { tenantID == nil || tenantID == id }
    }

    public let grants: [Grant]

    public init(_ grants: [Grant] = []) { self.grants = grants }

    /// `name`: without the tenant's. Nil asks for any endpoint of that tenant.
    public func permits(_ name: [UInt8]?, ofTenant id: String) -> Bool {
        grants.contains { $0.covers(tenant: id) && name.map($0.endpoints.permits) != false }
    }
}
