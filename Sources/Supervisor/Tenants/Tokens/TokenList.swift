// The list of tenants' tokens as a feature of the node: it writes their records, and tells their states.

import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry
import PikoText

/// The list decides nothing about access, so a token without a record works like any other.
final class TokenList: NodeFeature, OperationSource {
    /// The tokens that share a bound.
    private struct Share: Hashable {
        let owner: TokenOwner
        let isShortLived: Bool
    }

    /// Removes the tokens that already cause a warning at their agents' endpoints.
    var withoutConnected: ([ListedToken]) -> [ListedToken] = { $0 }
    private let records: RecordStore
    private let lifecycle: Lifecycle
    private let tenants: TenantStore
    private let table: OwnerTable
    private var index = TokenIndex()
    /// Spares a program that makes many tokens the search for room, until any record changes.
    private var fullShares: Set<Share> = []
    private var unlistedCount: UInt64 = 0
    /// Judging thousands of tokens takes too long to do it for each report.
    private var lastReview: (problems: [Problem], time: UnixTime)?

    private static let problemsMax = 100
    private static let problemsPerTenantMax = 10

    init(records: RecordStore, lifecycle: Lifecycle, tenants: TenantStore, table: OwnerTable) {
        self.records = records
        self.lifecycle = lifecycle
        self.tenants = tenants
        self.table = table
    }

    func start() { recordsChanged(records.records(of: .tenantToken).map(\.key)) }

    func recordsChanged(_ keys: [RecordKey]) {
        index.follow(keys, in: records.map)
        fullShares = []
    }

    func render(into metrics: inout MetricsWriter) {
        metrics.gauge("piko_token_records", "Records in the list of tenants' tokens.", UInt64(index.count))
        metrics.counter("piko_tokens_unlisted_total", "Tenants' tokens that this node made while their list was full.", unlistedCount)
    }

    // MARK: Tenants

    /// A file hides a stored tenant of the same name.
    private func tenant(named name: String) -> TenantConfig? {
        let files = lifecycle.setup.config.upstream.tenants.prefix { $0.source == .file }
        return files.first { $0.id == name } ?? tenants.stored.config(named: name)
    }

    private func owner(_ tenant: TenantConfig) -> TokenOwner { TokenOwner(name: tenant.id, id: records.map.id(of: tenant)) }

    private func isGone(_ former: TokenOwner) -> Bool {
        tenants.stored[former.id] == nil && tenant(named: former.name).map(owner) != former
    }

    /// The first one signs.
    private func secrets(for role: TokenRequest.Role, of tenant: TenantConfig) -> [String] {
        switch role {
        case .agent: tenant.auth.secrets
        case .client where tenant.isPublic: tenants.stored[tenant.ownerID]?.dormantSecrets ?? []
        case .client: tenant.proxyAuth.secrets
        case .enrolment: lifecycle.setup.config.fleet.keys
        }
    }

    /// Returns a function that tells the state of a record of this tenant. An expired token has none.
    private func judge(for tenant: TenantConfig, at now: UnixTime) -> (TokenRecord) -> ListedToken.State? {
        var digests: [TokenRequest.Role: [String]] = [:]
        for role in TokenRequest.Role.allCases { digests[role] = secrets(for: role, of: tenant).map(TokenRecord.digest) }
        return { [table] record in
            let token = record.token
            if token.hasExpired(at: now) { return nil }
            if token.revocations.contains(where: table.index.isRevoked) { return .revoked }
            guard digests[token.role, default: []].contains(record.keyDigest) else { return .keyReplaced }
            return token.isExpiring(at: now) ? .expiring : .valid
        }
    }

    // MARK: Writing

    /// Never fails, and waits for no disk or node. Returns whether the token got a record.
    func add(_ token: ListedToken) -> Bool {
        guard let tenant = tenant(named: token.tenant), let secret = secrets(for: token.role, of: tenant).first else { return false }
        let record = TokenRecord(token: token, tenantID: owner(tenant).id, keyDigest: TokenRecord.digest(ofSecret: secret))
        guard let key = place(for: record, of: tenant) else {
            unlistedCount += 1
            return false
        }
        let expiry = token.expires.map { UInt64($0.time.seconds) }
        records.write([.set(key, record.json.documentBytes, expires: expiry)], isBestEffort: true)
        return true
    }

    private func place(for record: TokenRecord, of tenant: TenantConfig) -> RecordKey? {
        let share = Share(owner: record.owner, isShortLived: record.token.isShortLived)
        if isStoreCrowded || fullShares.contains(share) { return nil }
        let state = judge(for: tenant, at: record.token.created.time)
        switch index.room(for: record, isDead: { state($0)?.isUsable != true }, isGone: isGone) {
        case .free: return RecordKey(.tenantToken, Hex.encode(Random.bytes(8)))
        case .inPlaceOf(let key): return key
        case .full:
            fullShares.insert(share)
            return nil
        }
    }

    /// The last quarter of the store is for records that matter more.
    private var isStoreCrowded: Bool {
        let map = records.map
        return map.count > map.limits.recordsMax / 4 * 3 || map.bytes > map.limits.bytesMax / 4 * 3
    }

    // MARK: Reading

    private func tokens(of name: String, where isWanted: (ListedToken) -> Bool = { _ in true }) -> [RecordKey: ListedToken] {
        guard let tenant = tenant(named: name), let found = index.byOwner[owner(tenant)] else { return [:] }
        let state = judge(for: tenant, at: .now)
        return found.compactMapValues { record in
            guard isWanted(record.token), let state = state(record) else { return nil }
            var token = record.token
            token.state = state
            return token
        }
    }

    private func tenantNames(withToken isWanted: (ListedToken) -> Bool) -> [String] {
        let owners = index.byOwner.filter { _, records in records.values.contains { isWanted($0.token) } }
        return Set(owners.keys.map(\.name)).sorted()
    }

    /// Includes those that have ended already.
    func tokens(matching entry: Revocation) -> [ListedToken] {
        func matches(_ token: ListedToken) -> Bool { token.revocations.contains(entry) }
        let names = entry.tenant.isEmpty ? tenantNames(withToken: matches) : [entry.tenant]
        return names.flatMap { tokens(of: $0, where: matches).values.sorted { $0.id < $1.id } }
    }

    /// The command that replaces a token, if it is listed.
    func renewal(ofToken id: String, tenant: String) -> String? {
        tokens(of: tenant) { $0.id == id }.values.first.map(TokenReminder.renewal)
    }

    /// For the end of a user's access. A tenant's holder of the same name may be another person, so these tokens stay.
    func warnings(aboutHolder name: String) -> [String]? {
        let usable = tokens(matching: Revocation(.subject, name)).filter { $0.state?.isUsable == true }
        if usable.isEmpty { return nil }
        var lines = usable.prefix(Self.problemsMax).map {
            "\($0.tenant)'s \($0.phrase) stays valid; to revoke it, run piko tenants revoke \($0.tenant) --jti \($0.id)"
        }
        if usable.count > lines.count { lines.append("\(usable.count - lines.count) more tokens of tenants have the holder \(name)") }
        return lines
    }

    var operations: [Operation] {
        [
            Operation(
                "listTokens", .get("tenants/{name}/tokens"), parameters: ListQuery.parameters(ListedToken.State.self),
                "List a tenant's tokens. Only those that a node has recorded are listed, so self-signed ones are missing.",
                run: list)
        ]
    }

    private func list(_ call: Call<NoInput, Page<ListedToken>>) throws {
        let query = try ListQuery(call.query, states: ListedToken.State.words)
        guard tenant(named: call.name) != nil else { throw Refusal(.unknown, "no tenant is called \(call.name)") }
        let found = tokens(of: call.name).filter { _, token in
            query.matches([token.id, token.holder ?? ""] + (token.endpoints ?? []), state: token.state?.rawValue ?? "")
        }
        call.reply(query.page(Array(found), key: { "\($0.value.created.time.seconds)-\($0.key.name)" }, document: { $0.value }))
    }

    // MARK: Problems

    /// All nodes have the same list, so only one of them warns.
    var problems: [Problem] {
        if !records.roster.isFirst(records.nodeID) { return [] }
        let now = UnixTime.now
        if let lastReview, (Duration.zero ..< .seconds(60)).contains(now - lastReview.time) { return lastReview.problems }
        let due = tenantNames { $0.isExpiring(at: now) }.flatMap { TokenReminder.due(among: Array(tokens(of: $0).values)) }
        let byTenant = Dictionary(grouping: withoutConnected(due), by: \.tenant)
        let chosen = byTenant.values.flatMap { $0.prefix(Self.problemsPerTenantMax) }.sorted(by: TokenReminder.endsEarlier)
        let problems = chosen.prefix(Self.problemsMax).map(TokenReminder.problem)
        lastReview = index.count > 1_000 ? (problems, now) : nil
        return problems
    }
}
