// Invites, changes and ends users, and revokes tokens.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoGossip
import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// A user, and what this node sees of it.
struct UserStatus {
    let user: User
    /// Why the user, or one of its names, does not work.
    let blocked: String?
    /// Its endpoints with an agent at any node.
    let online: [String]
    let lastSeen: UInt64?
    var isVisiting = false
}

/// A token that is shown once.
struct NewInvite {
    let id: String
    let token: String
    /// The user's `piko login` command.
    let line: String
    let expiry: UInt64?
    var environmentLine: String?
    var warning: String?
    /// Where agents connect, and where visitors reach the user's first endpoint.
    var agentURL = ""
    var publicURL = ""
}

/// Checks each change against the table of owners, and writes its records.
final class OwnerService: UserStore, RevocationStore {
    typealias Done = (WriteOutcome) -> Void

    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let registry: Registry
    private let table: OwnerTable
    private let keys: InviteKeys
    private let presence: UserPresence
    private let claimKeeper: ClaimKeeper
    private let ledger: ReferenceLedger

    /// How long the endpoints of an ended user may still be in the routing table, in milliseconds.
    private static let lingering: UInt64 = 30_000
    private static let reachListedMax = 1_000

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, registry: Registry, table: OwnerTable, keys: InviteKeys, presence: UserPresence,
        claimKeeper: ClaimKeeper, ledger: ReferenceLedger
    ) {
        self.registry = registry
        self.ledger = ledger
        (self.parts, self.lifecycle, self.table, self.keys, self.presence, self.claimKeeper) = (
            parts, lifecycle, table, keys, presence, claimKeeper
        )
    }

    private var config: ServerConfig { lifecycle.setup.config }
    private var now: UInt64 { SystemClock.unixNanoseconds / 1_000_000 }

    // MARK: Questions

    var users: SortedList<User> { table.userList }

    func user(named name: String) -> User? { table.index.users(named: name).first }

    func hasRevokedUser(named name: String) -> Bool { table.index.tombstones[name] != nil }

    func rules(admitting user: User) -> [String] {
        guard let domain = EmailList.domain(of: user.email) else { return [] }
        func patterns(_ rules: [EndpointRule]) -> [String] {
            rules.filter { $0.login.people.admits(email: user.email, domain: domain) && !$0.acceptsUsers }.map(\.match)
        }
        let added = parts.records.records(of: .rule).flatMap { GuardTable.rules(in: $0) }.map(\.rule)
        let ofTenants = config.upstream.tenants.flatMap { tenant in patterns(tenant.endpoints).map { "\(tenant.id)/\($0)" } }
        return Set(patterns(added + config.rules.endpoints) + ofTenants).sorted()
    }

    private func tenant(named name: String) -> TenantConfig? { config.upstream.tenants.first { $0.id == name } }

    /// `config`: the settings with which the patterns will apply.
    func patternCheck(_ config: ServerConfig) -> PatternCheck {
        PatternCheck(
            config: config,
            names: { [table, claimKeeper] in table.names.adding(claimKeeper.permitted) },
            aliases: parts.aliases,
            claimant: { [claimKeeper] host in claimKeeper.permitted.first { $0.name == .host(host) }?.endpoint.text },
            isConnected: { [registry] pattern in
                registry.routes.localCounts.contains { $0.count > 0 && pattern.matches($0.endpoint) }
                    || registry.routes.remote.endpoints.contains { pattern.matches($0) }
            })
    }

    func status(of user: User) -> UserStatus {
        let online = table.index.blocker(of: user) == nil ? presence.endpoints(startingWith: user.name) : []
        return UserStatus(
            user: user, blocked: table.conflict(of: user), online: online, lastSeen: online.isEmpty ? presence.seen[user.id] : now / 1_000,
            isVisiting: presence.isVisiting(user.id))
    }

    /// `id` is empty for a tenant from a file.
    func reach(intoTenant id: String) -> [ReachDocument] {
        table.index.reach(intoTenant: id, at: now / 1_000).prefix(Self.reachListedMax).map { user, item, end in
            var document = ReachDocument()
            document.user = user
            document.reach = item
            document.expires = end.map(DateTime.init(unixSeconds:))
            return document
        }
    }

    var revocations: SortedList<Revocation> { table.revocationList }

    func hasFleet(named name: String) -> Bool { table.index.mayHaveFleet(name) }

    func isFinal(_ entry: Revocation) -> Bool { table.index.revoked.contains(entry) }

    func isRevoked(subject: String, ofTenant tenant: String) -> Bool {
        [tenant, ""].contains { table.index.isRevoked(Revocation(.subject, subject, tenant: $0)) }
    }

    /// Throws if the tenant would take a host or a port from another owner. `configured` has the other tenants.
    func check(_ tenant: TenantConfig, replacing old: TenantConfig?, among configured: OwnerMap) throws(Refusal) {
        let wanted = Owner(tenant)
        let before = old.map(Owner.init)
        guard wanted != before else { return }
        let names = configured.with(table.index.held)
        for map in [names.adding(claimKeeper.permitted), names.with(tenants: table.absent())] {
            if let other = map.tenant(withPortOf: wanted, replacing: before) {
                throw Refusal(.conflict, field: "claims.ports", "\(other.phrase) has some of them; give each tenant its own range")
            }
            if let overlap = map.overlap(of: wanted, replacing: before) { throw Refusal(.conflict, field: overlap.key, overlap.reason) }
        }
        let scope = tenant.claims.scope
        for claim in claimKeeper.permitted where claim.name.isPort && claim.tenant != tenant.id && scope.permits(claim.name) {
            if old?.claims.scope.permits(claim.name) == true { continue }
            let other = names.owner(ofEndpoint: claim.endpoint.text)
            throw Refusal(.conflict, field: "claims.ports", "\(other.phrase) has claimed \(claim.name.phrase); choose other ports")
        }
    }

    private var absentNames: OwnerMap { table.names.with(tenants: table.absent()) }

    // MARK: Changes

    /// Creates the user if necessary. Earlier invites stay valid.
    func invite(_ order: InviteOrder, _ change: UserChange, _ done: @escaping (NewInvite, WriteOutcome) -> Void) throws(Refusal) {
        try invite(order, change, endsOthers: false, done)
    }

    /// Ends all of a user's invites, and makes a new one in the same write.
    func reset(_ order: InviteOrder, _ done: @escaping (NewInvite, WriteOutcome) -> Void) throws(Refusal) {
        _ = try existing(order.name)
        try invite(order, UserChange(), endsOthers: true, done)
    }

    func add(_ name: String, _ change: UserChange, _ done: @escaping Done) throws(Refusal) {
        try write(try admit(name, change).changes, done)
    }

    func check(_ name: String, _ change: UserChange) throws(Refusal) {
        if let user = user(named: name) { try checkGrants(change, of: user) } else { _ = try admit(name, change) }
    }

    /// The records that create the user if necessary, and make the change. `kept`: a setting that a new user gets.
    private func admit(_ name: String, _ change: UserChange) throws(Refusal) -> (user: User, changes: [RecordChange], kept: String?) {
        let isNew = self.user(named: name) == nil
        if let problem = User.problem(ofName: name, isNew: isNew) { throw Refusal(field: "name", problem) }
        guard !config.server.domain.isEmpty else { throw Refusal(.conflict, "users need server.domain; use piko token create instead") }
        // An invite works only with its record.
        if let reason = parts.records.whyWritesWouldNotLast { throw Refusal(.conflict, RecordRefusal.wouldNotLast(reason).description) }
        try prepare()
        let known = user(named: name)
        let user = known ?? User(id: max(Random.number(), 1), name: name, created: now / 1_000)
        var changes = try change.records(for: user)
        if let reason = obstacle(toInviting: user, isNew: known == nil) { throw Refusal(.conflict, field: "name", reason) }
        let kept = known == nil ? use(of: user.name) : nil
        if kept != nil { changes += ledger.changes(reassigningTo: user) }
        try checkGrants(change, of: user)
        if known == nil { changes.append(OwnerRecords.create(user)) }
        return (user, changes, kept)
    }

    private func invite(_ order: InviteOrder, _ change: UserChange, endsOthers: Bool, _ done: @escaping (NewInvite, WriteOutcome) -> Void)
        throws(Refusal)
    {
        let (user, admission, kept) = try admit(order.name, change)
        var changes = admission
        if endsOthers { changes += user.invites.map { OwnerRecords.revoke(Revocation(.id, $0.id)) } }
        if endsOthers { changes += table.index.endingSessions(of: user, at: now) }
        let expired = user.invites.filter { !$0.isOldKind && (endsOthers || $0.expiry ?? .max < now / 1_000) }
        guard user.invites.count - expired.count < User.Invite.countMax else {
            throw Refusal(.conflict, field: "name", "\(user.name) has \(User.Invite.countMax) invites; revoke them first")
        }
        if endsOthers || user.invites.count >= User.Invite.countMax { changes += expired.map { OwnerRecords.forget($0, of: user.id) } }
        let terms = keys.terms
        let token = try order.signed(terms, read: keys.files.read)
        changes.append(OwnerRecords.add(User.Invite(id: order.id, expiry: order.expiry, isOldKind: false), to: user.id))
        var invite = NewInvite(id: order.id, token: token.text, line: terms.login(token), expiry: order.expiry)
        invite.environmentLine = terms.environmentLine(token) { try? keys.files.read($0, bytesMax: 65_536) }
        invite.warning = kept.map { "\(user.name) gets the routes and rules that the server has kept for this name (\($0))" }
        invite.agentURL = terms.url
        invite.publicURL = terms.publicURL.split(separator: "*").joined(separator: user.name)
        try write(changes) { [invite] in done(invite, $0) }
    }

    func change(_ name: String, _ change: UserChange, _ done: @escaping Done) throws(Refusal) {
        let user = try existing(name)
        var changes = try change.records(for: user)
        try checkGrants(change, of: user)
        // The suspension of any user of this name suspends the name.
        var resumption = UserChange()
        resumption.isSuspended = false
        for competitor in table.index.users(named: name).dropFirst() where change.isSuspended == false {
            changes += try resumption.records(for: competitor)
        }
        // A full disk must not refuse a suspension.
        let isUrgent = change.isSuspended == true && parts.records.refusal == nil
        // A command that is repeated after a failure must wait for the other nodes too.
        try write(changes.isEmpty ? [OwnerRecords.create(user)] : changes, isBestEffort: isUrgent, done)
    }

    func end(_ name: String, _ done: @escaping Done) throws(Refusal) {
        _ = try existing(name)
        try write(table.index.tombstone(name, at: now), done)
    }

    func revoke(_ entry: Revocation, _ done: @escaping Done) throws(Refusal) {
        guard entry.fitsRecord else {
            throw Refusal(field: entry.field, "must be one line of 1 to \(Revocation.valueBytesMax) bytes")
        }
        try prepare()
        try write([OwnerRecords.revoke(entry)], done)
    }

    func releaseClaims(ofTenant tenant: String) { claimKeeper.release { $0.tenant == tenant } }

    // MARK: Steps

    func prepare() throws(Refusal) {
        guard !lifecycle.isFrozen else { throw Refusal(.conflict, "the node is being upgraded; try again") }
    }

    private func existing(_ name: String) throws(Refusal) -> User {
        try prepare()
        if let user = user(named: name) { return user }
        throw Refusal(.unknown, "\(VisibleText.escaping(String(name.prefix(64)))) has no invite; list the users with piko users list")
    }

    private func obstacle(toInviting user: User, isNew: Bool) -> String? {
        let name = user.name
        if table.index.isRevoked(Revocation(.subject, name)) { return "every token with the sub \(name) is revoked; choose another name" }
        guard isNew else { return table.index.blocker(of: user) }
        let owned = table.names.use(ofName: name) ?? absentNames.use(ofName: name)
        let used = mayBeLostUser(name) ? nil : use(of: name)
        return (owned ?? used).map { "\(name) is in use: \($0); choose another name" }
    }

    /// After a loss of records, the settings and claims that name a user have outlasted that user.
    private func mayBeLostUser(_ name: String) -> Bool {
        parts.records.log.areRulesLost && table.named.authServices[name] == nil && !table.index.mayHaveFleet(name)
    }

    /// The endpoints that the settings name, and the exceptions of `piko rules`.
    var named: OperatorEndpoints {
        let added = parts.records.records(of: .rule).flatMap { GuardTable.rules(in: $0) }.map(\.rule).filter { !$0.except.isEmpty }
        return added.isEmpty ? table.named : OperatorEndpoints(config, added: added)
    }

    /// A setting, tunnel or claim that a new user of this name would get.
    private func use(of name: String) -> String? {
        // A guard may be that of the operator's own endpoint. If the name was a user's, it stays for the next one.
        let named = self.named
        let guarded = table.index.tombstones[name] == nil ? named.guards[name] : nil
        return named.references[.user(name)] ?? guarded ?? Inheritance(table.index, named).ofUser(name) ?? currentUse(of: name)
    }

    /// The operator's own agents need no setting, so only their tunnels and claims show their names.
    private func currentUse(of name: String) -> String? {
        // They may also be those of a user who has just been revoked.
        guard table.index.tombstones[name]?.time ?? 0 < now - min(now, Self.lingering) else { return nil }
        if let endpoint = presence.endpoints(startingWith: name).first { return "an agent serves \"\(VisibleText.escaping(endpoint))\"" }
        return claimKeeper.permitted.first { OwnerName.firstWord(of: $0.endpoint.text) == name }.map {
            "\"\(VisibleText.escaping($0.endpoint.text))\" has claimed \($0.name.phrase), which piko server release frees"
        }
    }

    private func checkGrants(_ change: UserChange, of user: User) throws(Refusal) {
        let newReach = Set(change.reach ?? []).subtracting(user.reach).sorted()
        try checkTenants(in: newReach)
        for item in newReach {
            if let mistake = patternCheck(config).mistake(in: item) { throw Refusal(field: "reach", mistake) }
        }
        if let address = change.newEmail(for: user), let other = table.index.holder(ofEmail: address, besides: user) {
            throw Refusal(.conflict, field: "email", "\(other.name) has the address \(address); take it from that user first")
        }
        let wanted = Owner.exactNames(in: ClaimScope(hosts: change.hosts ?? [], ports: change.ports ?? []))
        for name in Set(wanted).subtracting(Owner.exactNames(in: user.scope)).sorted() {
            let claims = [name, name.number.map(ClaimName.udpPort) ?? name].compactMap { claimKeeper.store.index[$0]?.endpoint.text }
            let claimant = claims.first { OwnerName.firstWord(of: $0) != user.name }
            let isKept = table.names.isKept(name, for: table.absent(), against: user.name)
            let competitor = (isKept ? absentNames : table.names).competitor(of: user.name, for: name)
            guard let owner = competitor ?? claimant.map({ "the endpoint \(VisibleText.escaping($0))" }) else { continue }
            let advice = (isKept ? absentNames : table.names).advice(to: user.name, refused: name)
            throw Refusal(.conflict, field: name.isPort ? "ports" : "hosts", "\(name.phrase) belongs to \(owner); \(advice)")
        }
    }

    private func checkTenants(in reach: [String]) throws(Refusal) {
        for item in reach {
            guard let name = TenantGrant.tenant(of: item) else { continue }
            guard let tenant = tenant(named: name) else {
                throw Refusal(field: "reach", "\"\(item)\": no tenant called \(name) is in effect; see piko tenants list")
            }
            guard tenant.source == .record else {
                let advice = "run piko tenants import first"
                throw Refusal(field: "reach", "\"\(item)\": the tenant \(name) comes from a file; \(advice)")
            }
        }
    }

    /// The store answers a refusal before it returns.
    private func write(_ changes: [RecordChange], isBestEffort: Bool = false, _ done: @escaping Done) throws(Refusal) {
        var (refusal, hasReturned) = (RecordRefusal?.none, false)
        let bound = table.index.binding(changes) { tenant(named: $0)?.ownerID }
        parts.records.write(bound, isBestEffort: isBestEffort) { outcome in
            if outcome.refusal != nil, !hasReturned { return refusal = outcome.refusal }
            done(outcome)
        }
        hasReturned = true
        if let refusal { throw Refusal(.conflict, refusal.description) }
    }
}
