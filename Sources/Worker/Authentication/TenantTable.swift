// The tenants of the configuration as a worker serves them: whose request it is, and whose keys count. The endpoints of a tenant
// are called "TENANT/ENDPOINT" from the ports on, everywhere: in routes, gossip, status, logs and metrics. A name that an agent
// or a client says has no slash in it, so nobody says another tenant's.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoServerSettings
import PikoText
import PikoWire

/// One tenant.
final class Tenant {
    let id: String
    let source: TenantConfig.Source
    let ownerID: String
    /// A hash of its agents' keys.
    private let keyMark: Int
    let fleetScope: String
    let mark: OwnerTag
    /// What stands before the names of its endpoints: its name and a slash.
    let prefix: [UInt8]
    /// The tokens of its agents.
    let upstream: PortAuthentication
    /// The tokens of its clients; nil: those of the port count.
    let proxy: PortAuthentication?
    /// What its sessions draw from; empty or one.
    let tunnelQuotas: [Quota]
    let visitorQuotas: OwnerQuotas
    /// The addresses that its agents and its clients may have.
    let access: AddressAccess
    let proxyAccess: AddressAccess
    /// Whether `proxyAccess` keeps strangers out.
    let hasAllowList: Bool
    let visitorAccess: TenantAccess
    /// Whether agents and clients are refused.
    let isSuspended: Bool
    /// Where clients reach its endpoints; "*" stands for the endpoint. Empty: unknown.
    let publicURL: String
    /// In small letters.
    let domains: [[UInt8]]
    let owner: Owner
    let rules: [PreparedRule]

    init(_ config: TenantConfig, subjectKey: [UInt8], hasDomain: Bool) {
        (id, ownerID, fleetScope) = (config.id, config.ownerID, config.fleetScope)
        source = config.source
        mark = OwnerTag(tenantScope: config.fleetScope)
        keyMark = config.auth.mainKeys.hashValue
        prefix = Array(config.id.utf8) + [UInt8(ascii: "/")]
        upstream = PortAuthentication(.upstream, tenant: config.id, config.auth, subjectKey: subjectKey, hasDomain: hasDomain)
        let subjects = TokenSubject(key: subjectKey)
        let limits = config.limits
        let ofAgents = QuotaLimits(tunnels: limits.tunnelsMax.value, endpoints: limits.endpointsMax.value)
        tunnelQuotas = ofAgents.isNone ? [] : [Quota(subject: subjects.tenant(Array(config.id.utf8)), limits: ofAgents)]
        let ofVisitors = [VisitorLimit.streams: limits.streamsMax, .requestRate: limits.requestRateMax, .byteRate: limits.byteRateMax]
        visitorQuotas = OwnerQuotas(account: config.id, ofVisitors.compactMapValues(\.value), subjects)
        // For a public tenant this accepts every request.
        proxy = config.proxyAuth.isEnabled || config.isPublic
            ? PortAuthentication(.proxy, tenant: config.id, config.proxyAuth, subjectKey: subjectKey, hasDomain: hasDomain) : nil
        rules = config.endpoints.map { PreparedRule($0, isOperators: false) }
        isSuspended = config.isSuspended
        publicURL = config.publicURL
        owner = Owner(config)
        access = AddressAccess(config.access)
        proxyAccess = AddressAccess(config.proxyAccess)
        hasAllowList = proxyAccess.allow.isRestrictive
        visitorAccess = TenantAccess(config)
        domains = config.domains.map { Array($0.lowercased().utf8) }
    }

    /// Whether both are the same customer. An adopted tenant goes on from its file.
    func continues(_ former: Tenant) -> Bool {
        ownerID == former.ownerID || fleetScope == former.fleetScope && keyMark == former.keyMark
    }
}

/// All of them.
final class TenantTable {
    private(set) var byID: [[UInt8]: Tenant] = [:]
    private let places: HostPlaces
    private var fileTenants = 0

    init(_ places: HostPlaces) { self.places = places }

    /// Replaces tenants by name; nil removes one.
    func change(_ changes: [String: Tenant?]) {
        // A domain may move from one tenant to another, so remove all old ones first.
        for id in changes.keys {
            guard let old = byID.removeValue(forKey: Array(id.utf8)) else { continue }
            if old.source == .file { fileTenants -= 1 }
            places.map.configured.remove(old.owner.name)
        }
        for case (let id, let tenant?) in changes {
            byID[Array(id.utf8)] = tenant
            if tenant.source == .file { fileTenants += 1 }
            places.map.configured.insert(tenant.owner)
        }
    }

    /// Whether tenants come from a folder. Then there are tenants even if no file is valid at the moment.
    var hasFolder = false
    /// `proxy.public_url`, for endpoints without a tenant.
    var publicURL = ""

    /// Whether the server has no tenants, so that everything belongs to nobody in particular.
    var isEmpty: Bool { byID.isEmpty && !hasFolder }

    /// Whether the server has a domain, and so invited users.
    var hasUsers = false
    /// Tenants from files shut out the plain tokens of `upstream.auth`. Tenants from records shut out nobody.
    var hasFileTenants: Bool { hasFolder || fileTenants > 0 }

    /// The tenant of that name.
    func named(_ id: String) -> Tenant? { byID[Array(id.utf8)] }

    /// Whether agents of that tenant may be here; the empty name: agents of none.
    func admits(_ id: String) -> Bool { id.isEmpty ? hasUsers || !hasFileTenants : named(id)?.isSuspended == false }

    /// The value of the request's `x-piko-tenant-id`; empty when there is none. Two are refused.
    static func claim(_ head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) -> [UInt8] {
        guard let place = head.firstValue(of: .xPikoTenant) else { return [] }
        guard head.count(of: .xPikoTenant) == 1 else { throw HTTPError(status: 400, reason: "more than one x-piko-tenant-id field") }
        return [UInt8](copying: bytes.extracting(place))
    }

    /// The tenant that an agent says it is of; nil: the port has none. One that there is not is told nothing else.
    func ofAgent(_ head: borrowing Head, _ bytes: Span<UInt8>, portHasKeys: Bool) throws(HTTPError) -> Tenant? {
        let claim = try Self.claim(head, bytes)
        if let tenant = byID[claim] { return tenant }
        if claim.isEmpty, !hasFileTenants || hasUsers && portHasKeys { return nil }
        // Without tenants and keys the name means nothing, as at the original.
        guard isEmpty, !portHasKeys else { throw refusal(of: claim, head) }
        return nil
    }

    /// The answer to an unknown tenant. It equals that of an existing tenant, so that strangers can't find out which tenants exist.
    private func refusal(of claim: [UInt8], _ head: borrowing Head) -> HTTPError {
        if claim.isEmpty || isEmpty { return Self.unknown }
        let hasToken = head.firstValue(of: .authorization) != nil || head.firstValue(of: .xPikoAuthorization) != nil
        return HTTPError(status: 401, reason: (hasToken ? AuthenticationError.invalid(.noKey) : .missingAuthorization).text, cause: .unknownTenant)
    }

    /// The tenant that a client's request is for: that of the field, or else that of the host's domain; nil: none.
    func ofClient(_ head: borrowing Head, _ bytes: Span<UInt8>) throws(HTTPError) -> Tenant? {
        guard !isEmpty else { return nil }
        let claim = try Self.claim(head, bytes)
        guard claim.isEmpty else {
            guard let tenant = byID[claim] else { throw refusal(of: claim, head) }
            return tenant
        }
        return places.place(of: head, bytes).tenant.flatMap(named)
    }

    static let unknown = HTTPError(status: 401, reason: "unknown tenant", cause: .unknownTenant)
    static let notAllowed = HTTPError(status: 403, reason: "address not allowed", cause: .addressDenied)

    /// Agents retry after a 503, so they return when the tenant is resumed.
    static func suspended(status: Int) -> HTTPError { HTTPError(status: status, reason: "tenant suspended", cause: .tenantSuspended) }
}

extension AddressAccess {
    fileprivate init(_ lists: TenantConfig.AccessLists) {
        self.init(allow: AddressBlocks(checked: lists.allow), deny: AddressBlocks(checked: lists.deny))
    }
}
