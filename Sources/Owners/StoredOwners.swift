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
    package static let filesKind = RecordKind("node-tenants")
    static let kinds = OwnerRecords.kinds.union([tenantKind, filesKind])

    public let book: OwnerBook
    /// The tenants that are records, the oldest first.
    package let tenants: [TenantConfig]
    private let leases: [Lease]
    /// The tenants that have a file at any node of a cluster.
    private let inFiles: Set<String>

    /// `now` is in seconds since 1970.
    package init(_ map: RecordMap, leases all: [Lease], now: UInt64) {
        self.init(map, leases: all.filter { !$0.isReleased && $0.heldUntil > now })
    }

    init(_ map: RecordMap, leases: [Lease]) {
        (book, self.leases) = (OwnerBook(map), leases)
        let pages = leases.isEmpty ? [] : Set(map.records(of: Self.filesKind).compactMap(\.value))
        inFiles = Set(pages.flatMap { JSONValue(document: $0)?.allMembers ?? [] }.map(\.name))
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
        var names = OwnerMap(server: config).with(book.held)
        names.configured.insert(Owner(operatorWith: config.proxy.routes, publicURL: ""))
        return names.adding(
            leases.filter { lease in
                let isKept = recorded.file(ofTenant: lease.tenant) != nil || book.userName(ofEndpoint: lease.endpoint.text) != nil
                return scopes[lease.tenant]?.permits(lease.name) ?? (isKept || inFiles.contains(lease.tenant))
            })
    }

    /// Whether a new user of this name would get the traffic of someone else's claim. A user with a self-contained invite holds claims by its `sub`.
    public func hasClaim(against name: String) -> Bool {
        let own = TokenDigest.subject(Array(name.utf8))
        return leases.contains { OwnerName.firstWord(of: $0.endpoint.text) == name && $0.holder != own && !book.ended.contains($0.holder) }
    }

    /// What a server with this configuration would show as blocked.
    public func conflicts(with config: ServerConfig) -> [String] {
        var whole = TenantSet(config)
        var found = tenants.compactMap { tenant in whole.add(tenant, "the stored tenant \(tenant.id) is blocked")?.message }
        let names = whole.owners.with(book.held)
        let named = OperatorEndpoints(config)
        found += names.contestedHosts
        found += book.sortedUsers.compactMap { user in book.conflict(of: user, names, named).map { "user \(user.name): \($0)" } }
        let policy = ClaimPolicy(whole.config).with(book.held)
        for lease in leases {
            guard let reason = policy.objection(to: lease.name, of: lease.endpoint.text, isNew: false) else { continue }
            let refusal = ClaimRefusal(reason, lease.name).message
            found.append("the claim of \(lease.name.phrase) is blocked: \(lease.endpoint.text) \(refusal)")
        }
        return found
    }
}

extension OwnerMap {
    /// The same names, and the hosts of these leases.
    public func adding(_ leases: some Sequence<Lease>) -> OwnerMap {
        var held = self
        for lease in leases where !lease.isReleased {
            if case .host(let host) = lease.name { held.claimed.setClaim(of: host, to: lease.endpoint.text) }
        }
        return held
    }
}
