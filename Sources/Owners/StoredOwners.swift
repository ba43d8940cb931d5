// The owners and claims in a state folder. A start reads tenants before it has a node, and `check` has none. Both get the running
// server's answer, because nobody hears of a claim or a grant before the disk has it. Pure.

import PikoAuthentication
import PikoBase
import PikoConfig
public import PikoGossip
import PikoJSON
public import PikoRecords
public import PikoServerSettings

/// The stored state at one moment.
public struct StoredOwners {
    public static let tenantKind = RecordKind("tenant")
    /// The previous release writes outlines of its tenants' files. This one only deletes them.
    package static let filesKind = RecordKind("node-tenants")
    static let kinds = OwnerRecords.kinds.union([tenantKind])

    public let index: UserIndex
    /// The tenants that are records, the oldest first.
    package let tenants: [TenantConfig]
    private let claims: [Claim]

    /// `now` is in seconds since 1970.
    package init(_ map: RecordMap, claims all: [Claim], now: UInt64) {
        self.init(map, claims: all.filter { !$0.isReleased && $0.heldUntil > now })
    }

    init(_ map: RecordMap, claims: [Claim]) {
        (index, self.claims) = (UserIndex(map), claims)
        let found = map.records(of: Self.tenantKind).compactMap { record -> (created: Int64, config: TenantConfig)? in
            guard let json = record.value.flatMap(JSONValue.init(document:)), let settings = json["settings"]?.documentBytes,
                let root = try? YAML.read(settings.span),
                var tenant = try? TenantFile.decode(root, tenant: json.text("name"), fileName: "", home: HomeFolder())
            else { return nil }
            tenant.ownerID = record.key.name
            tenant.created = Int(json.number("created"))
            return (json.number("created"), tenant)
        }
        tenants = found.sorted { ($0.created, $0.config.ownerID) < ($1.created, $1.config.ownerID) }.map(\.config)
    }

    /// What a tenant's file must not take. `valid`: the tenants of files. One whose file is broken keeps its claims.
    package func heldNames(tenants valid: [TenantConfig], recorded: TenantFileLedger, _ config: ServerConfig) -> OwnerMap {
        let scopes = Dictionary((tenants + valid).map { ($0.id, $0.claims.scope) }) { _, last in last }
        var names = OwnerMap(server: config).with(index.held)
        names.configured.insert(Owner(operatorWith: config.proxy.routes, publicURL: ""))
        return names.adding(
            claims.filter { claim in
                let isKept = recorded.file(ofTenant: claim.tenant) != nil || index.userName(ofEndpoint: claim.endpoint.text) != nil
                return scopes[claim.tenant]?.permits(claim.name) ?? isKept
            })
    }

    /// What a server with this configuration would show as blocked.
    public func conflicts(with config: ServerConfig) -> [String] {
        var whole = TenantSet(config)
        var found = tenants.compactMap { tenant in whole.add(tenant, "the stored tenant \(tenant.id) is blocked")?.message }
        let names = whole.owners.with(index.held)
        let named = OperatorEndpoints(config)
        found += names.contestedHosts
        found += index.sortedUsers.compactMap { user in index.conflict(of: user, names, named).map { "user \(user.name): \($0)" } }
        let policy = ClaimPolicy(whole.config).with(index.held)
        for claim in claims {
            guard let reason = policy.objection(to: claim.name, of: claim.endpoint.text, isNew: false) else { continue }
            let refusal = ClaimRefusal(reason, claim.name).message
            found.append("the claim of \(claim.name.phrase) is blocked: \(claim.endpoint.text) \(refusal)")
        }
        return found
    }
}

extension OwnerMap {
    /// The same names, and the hosts of these claims.
    public func adding(_ claims: some Sequence<Claim>) -> OwnerMap {
        var held = self
        for claim in claims where !claim.isReleased {
            if case .host(let host) = claim.name { held.claimed.setClaim(of: host, to: claim.endpoint.text) }
        }
        return held
    }
}
