// The users, fleets and revocations in a node's records. It depends only on the records, so nodes with equal records agree. Pure.

public import PikoAuthentication
import PikoBase
import PikoDocuments
import PikoJSON
public import PikoRecords
public import PikoServerSettings
import PikoText

/// Follows the records change by change.
public struct UserIndex {
    /// What a batch of records has touched.
    public struct Changes {
        public var users: Set<UInt64> = []
        public var fleets: Set<String> = []
        public var revocations: Set<Revocation> = []
        public var endedSessions: [EndedSessions] = []
    }

    /// The sessions of an email address that began until that second.
    public struct EndedSessions: Equatable {
        public let email: String
        public let until: UInt64
    }

    public struct Tombstone: Equatable {
        public let user: UInt64
        /// In milliseconds since 1970, by the clock of the node that ended the user.
        public let time: UInt64
    }

    public private(set) var users: [UInt64: User] = [:]
    public private(set) var held = OwnerIndex()
    /// The first words of devices' names.
    public private(set) var fleets: Set<String> = []
    /// The last tombstone of each name.
    public private(set) var tombstones: [String: Tombstone] = [:]
    public private(set) var ended: Set<UInt64> = []
    /// What stays revoked for ever, including the invites of ended users.
    public private(set) var revoked: Set<Revocation> = []
    /// The lines of nodes' files, each with the IDs of the files that still list it.
    private(set) var listed: [Revocation: Set<UInt64>] = [:]
    /// The user of each `jti`, ended or not.
    private(set) var invites: [String: UInt64] = [:]
    private(set) var usersWithReach: Set<UInt64> = []
    private var facts: [UInt64: [UserFact: [UInt8]]] = [:]
    /// The oldest user comes first, and has the name.
    private var byName: [String: [UInt64]] = [:]
    /// For each user, the records that give others reach to it.
    private var reachGrants: [UInt64: Set<RecordKey>] = [:]
    /// The users that were blocked after the last batch. Others' reach to them is withheld.
    private var wereBlocked: Set<UInt64> = []
    /// Both sides of a partition may have given out one address.
    private var byEmail: [String: Set<UInt64>] = [:]
    public private(set) var endedSessions: [RecordKey: EndedSessions] = [:]
    /// For each user, the records of its reach to tenants that have ended.
    private var lapsedGrants: [UInt64: [RecordKey]] = [:]
    /// For each fleet, its enrolment tokens.
    private var enrolments: [String: Set<String>] = [:]

    public init(_ map: RecordMap) { _ = follow(OwnerRecords.kinds.flatMap { map.records(of: $0).map(\.key) }, in: map) }

    // MARK: Questions

    public func users(named name: String) -> [User] { (byName[name] ?? []).compactMap { users[$0] } }

    public func userName(ofEndpoint endpoint: String) -> String? {
        OwnerName.firstWord(of: endpoint).flatMap { byName[$0] == nil ? nil : $0 }
    }

    /// The address may be in any case.
    public func users(withEmail address: String) -> [User] {
        (byEmail[String(decoding: ASCII.lowercased(address.utf8), as: UTF8.self)] ?? []).sorted().compactMap { users[$0] }
    }

    /// Another user who has the address.
    public func holder(ofEmail address: String, besides user: User) -> User? {
        byEmail[address]?.filter { $0 != user.id }.min().flatMap { users[$0] }
    }

    /// Whether `leftovers` may find something.
    public func mayHaveLeftovers(_ id: UInt64) -> Bool { ended.contains(id) || lapsedGrants[id] != nil }

    func hasHadFleet(_ word: String) -> Bool { enrolments[word]?.isEmpty == false }

    /// Whether a fleet of this name exists, or would return if a line left a list of revoked tokens.
    public func mayHaveFleet(_ word: String) -> Bool { enrolments[word]?.contains { !revoked.contains(Revocation(.id, $0)) } == true }

    public var sortedUsers: [User] { byName.keys.sorted().flatMap(users(named:)) }

    public var revocations: Set<Revocation> { revoked.union(listed.lazy.filter { !$0.value.isEmpty }.map(\.key)) }

    public func isRevoked(_ entry: Revocation) -> Bool { revoked.contains(entry) || listed[entry]?.isEmpty == false }

    /// Why none of the user's invites work, or nil. A stored user may share a fleet's name, and then goes on.
    public func blocker(of user: User) -> String? {
        if byName[user.name]?.first != user.id { return "another node invited \(user.name) first; revoke the name, and invite again" }
        guard fleets.contains(user.name), !user.hasOldInvites else { return nil }
        return "a fleet has devices named \(user.name)-*; revoke the user, and invite another name"
    }

    /// Why the user, or one of its names, does not work. `names` must have this index's `held`.
    public func conflict(of user: User, _ names: OwnerMap, _ named: OperatorEndpoints) -> String? {
        if let blocker = blocker(of: user) { return blocker }
        if let service = named.authServices[user.name]?.first {
            return "\(user.name) may not serve \"\(service)\", which the server uses for forward_auth; rename the service"
        }
        if fleets.contains(user.name) { return "\(user.name) can serve the names of a fleet's devices; revoke the user" }
        for name in Owner.exactNames(in: user.scope) {
            guard let competitor = names.competitor(of: user.name, for: name) else { continue }
            // A grant does not take a claim away, so either user may have the visitors.
            let isGrantedTwice = names.grantee(of: name)?.user.map { $0 != user.name } ?? false
            return "\(name.phrase) \(isGrantedTwice ? "is also granted to" : "belongs to") \(competitor); take it from one of them"
        }
        if let other = holder(ofEmail: user.email, besides: user) {
            return "\(other.name) also has the address \(user.email), so its login counts for neither; take it from one of them"
        }
        return misdirectedReach(of: user).first.map { "its reach to \"\($0)\" was meant for a blocked user; remove it" }
    }

    /// The items that were meant for a user who has lost the name to another owner.
    private func misdirectedReach(of user: User) -> [String] {
        user.reachFacts.filter { Self.target(of: facts[user.id]?[$0.fact]).flatMap { users[$0] }.flatMap(blocker) != nil }.map(\.item)
    }

    /// The active users who may reach a tenant's endpoints at that second, by name. `id` is empty for a tenant from a file.
    public func reach(intoTenant id: String, at now: UInt64) -> [(user: String, item: String, end: UInt64?)] {
        usersWithReach.compactMap { users[$0] }.sorted { $0.name < $1.name }.flatMap { user in
            let items = user.reach(at: now).filter { $0.item.hasPrefix("*/") || user.tenantIDs[$0.item] == id }
            let isActive = !items.isEmpty && access(of: user, at: now).accountState == .active
            return isActive ? items.map { (user: user.name, item: $0.item, end: $0.end) } : []
        }
    }

    /// `now`: in seconds since 1970.
    public func access(of user: User, at now: UInt64) -> UserAccess {
        var access = user.access(at: now)
        access.created = user.created
        access.reach.removeAll(where: misdirectedReach(of: user).contains)
        // A node that had not heard of this user may have suspended its own user of that name.
        if users(named: user.name).contains(where: \.isSuspended) { access.accountState = .suspended }
        if blocker(of: user) != nil { access.accountState = .blocked }
        access.hasFleet = fleets.contains(user.name)
        return access
    }

    /// Ends every user of the name. Others lose their reach to it, which would otherwise cover a later user's endpoints.
    public func tombstone(_ name: String, at time: UInt64) -> [RecordChange] {
        var changes = users(named: name).map { OwnerRecords.end($0, at: max(time, (tombstones[name]?.time ?? 0) + 1)) }
        changes += users(named: name).flatMap { remains(of: $0.id) + endingSessions(of: $0, at: time) }
        if changes.isEmpty || fleets.contains(name) { return changes }
        for user in usersWithReach.compactMap({ users[$0] }) {
            let lost = user.reachFacts.filter { Self.word(ofReach: $0.item) == name && !coversOthers($0.item) }
            changes += lost.map { .restrict($0.fact.key(of: user.id), nil) }
        }
        return changes
    }

    /// Ends the sessions of the user's email address. `time`: in milliseconds since 1970.
    /// Also drops the records of earlier tombstones, once no session can be that old.
    public func endingSessions(of user: User, at time: UInt64) -> [RecordChange] {
        if user.email.isEmpty { return [] }
        let key = UserFact.sessionsEnded(user.email).key(of: user.id)
        let second = max(time / 1_000, endedSessions[key]?.until ?? 0)
        let lifetime = UInt64(RulesConfig.sessionLifetimeMax.components.seconds)
        let outdated = endedSessions.filter { $0.key != key && $0.value.until < second - min(second, lifetime) }.keys.prefix(16)
        return [.set(key, Array("\(second)".utf8))] + outdated.map(RecordChange.delete)
    }

    /// Whether a reach such as "al*" also covers alice.
    private func coversOthers(_ item: String) -> Bool {
        guard let prefix = OwnerName.openPrefix(of: item) else { return false }
        func isLonger(_ name: String) -> Bool { name.hasPrefix(prefix) && name != prefix }
        return byName.keys.contains(where: isLonger) || fleets.contains(where: isLonger)
    }

    static func word(ofReach item: String) -> String? { OwnerName.firstWord(of: Wildcard.prefix(of: item) ?? item) }

    /// Drops the records under a user's ID. Its invites become revocations, which count towards no limit on records. Those of the old
    /// kind stay, or nodes would import them again.
    private func remains(of id: UInt64) -> [RecordChange] {
        (facts[id] ?? [:]).flatMap { fact, value -> [RecordChange] in
            if case .sessionsEnded = fact { return [] }
            guard case .invite(let invite) = fact else { return [.delete(fact.key(of: id))] }
            if JSONValue(document: value)?["old"] != nil { return [] }
            return [OwnerRecords.revoke(Revocation(.id, invite)), .delete(fact.key(of: id))]
        }
    }

    /// What is left of an ended user, because the node that ended it had not seen all its records.
    /// For any other user, the reach to tenants that have ended.
    public func leftovers(of id: UInt64) -> [RecordChange] {
        guard ended.contains(id) else { return (lapsedGrants[id] ?? []).map(RecordChange.delete) }
        return remains(of: id) + (reachGrants[id] ?? []).map { .restrict($0, nil) }
    }

    /// Deletes the user's timed reach that has ended by that second.
    public func endedReach(of id: UInt64, at now: UInt64) -> [RecordChange] {
        (users[id]?.timedReach ?? []).filter { $0.end <= now }.map { .delete($0.fact.key(of: id)) }
    }

    /// Ties each new reach to the user or tenant whose endpoints it names, so that it ends with that owner.
    public func binding(_ changes: [RecordChange], tenantID: (_ name: String) -> String? = { _ in nil }) -> [RecordChange] {
        changes.map { change in
            guard case .set(let key, _, _) = change, key.kind == .userFact else { return change }
            let words = key.name.parts(between: " ")
            guard words.count == 3, let item = UserFact(words[1], words[2])?.reachItem else { return change }
            if let id = TenantGrant.tenant(of: item).flatMap(tenantID) { return .set(key, TenantGrant.value(tenantID: id)) }
            guard let word = Self.word(ofReach: item), !fleets.contains(word), let target = users(named: word).first else { return change }
            return coversOthers(item) ? change : .set(key, Array(target.idText.utf8))
        }
    }

    // MARK: Following the records

    public mutating func follow(_ keys: [RecordKey], in map: RecordMap) -> Changes {
        var changes = Changes()
        for key in keys where OwnerRecords.kinds.contains(key.kind) { read(key, map[key], &changes) }
        let endedTenants = Set(keys.filter { $0.kind == StoredOwners.tenantKind && map[$0]?.isEnded == true }.map(\.name))
        if !endedTenants.isEmpty {
            changes.users.formUnion(usersWithReach.filter { users[$0]?.tenantIDs.values.contains(where: endedTenants.contains) == true })
        }
        for id in changes.users { rebuild(id, in: map, &changes) }
        let active = Set(enrolments.filter { $0.value.contains { !isRevoked(Revocation(.id, $0)) } }.keys)
        changes.fleets = active.symmetricDifference(fleets)
        fleets = active
        for name in changes.fleets {
            changes.users.formUnion(byName[name] ?? [])
            if active.contains(name) { held.insert(Owner(fleet: name)) } else { held.remove(.fleet(name)) }
        }
        let contested = changes.users.compactMap { users[$0] }.filter { blocker(of: $0) != nil || wereBlocked.contains($0.id) }
        for user in contested {
            if blocker(of: user) == nil { wereBlocked.remove(user.id) } else { wereBlocked.insert(user.id) }
            changes.users.formUnion((reachGrants[user.id] ?? []).compactMap { UInt64($0.name.prefix { $0 != " " }, radix: 16) })
        }
        return changes
    }

    private mutating func read(_ key: RecordKey, _ record: Record?, _ changes: inout Changes) {
        if key.kind == .listedRevocation {
            let id = key.name.prefix { $0 != " " }
            guard let file = UInt64(id, radix: 16), let entry = Revocation(recordName: String(key.name.dropFirst(id.count + 1)))
            else { return }
            listed[entry, default: []].remove(file)
            if record?.value == OwnerRecords.yes { listed[entry]?.insert(file) }
            changes.revocations.insert(entry)
            return
        }
        if key.kind == .revocation {
            guard let entry = Revocation(recordName: key.name) else { return }
            if revoked.insert(entry).inserted { changes.revocations.insert(entry) }
            return
        }
        let words = key.name.parts(between: " ") + ["", "", ""]
        if key.kind == .fleet {
            if record?.value == nil { enrolments[words[0]]?.remove(words[1]) } else { enrolments[words[0], default: []].insert(words[1]) }
            return
        }
        guard let id = UInt64(words[0], radix: 16) else { return }
        changes.users.insert(id)
        guard key.kind == .userFact, let fact = UserFact(words[1], words[2]) else { return }
        var value = record?.value
        if fact.isLimit {
            value = ((record?.restrictiveValues ?? []) + [value]).compactMap(\.self).min { Self.limit($0) < Self.limit($1) }
        }
        if fact.reachItem != nil {
            if let former = Self.target(of: facts[id]?[fact]) { reachGrants[former]?.remove(key) }
            if let target = Self.target(of: value) {
                reachGrants[target, default: []].insert(key)
                changes.users.insert(target)
            }
        }
        if case .sessionsEnded(let email) = fact {
            let second = value.flatMap { UInt64(String(decoding: $0, as: UTF8.self)) }
            endedSessions[key] = second.map { EndedSessions(email: email, until: $0) }
            if let tombstone = endedSessions[key] { changes.endedSessions.append(tombstone) }
        }
        facts[id, default: [:]][fact] = value
        if case .invite(let invite) = fact { invites[invite] = value == nil ? nil : id }
    }

    private static func target(of reach: [UInt8]?) -> UInt64? { reach.flatMap { UInt64(String(decoding: $0, as: UTF8.self), radix: 16) } }

    private static func limit(_ value: [UInt8]) -> Int {
        min(max(Int(String(decoding: value, as: UTF8.self)) ?? 1, 1), Int(QuotaLimits.most))
    }

    private mutating func rebuild(_ id: UInt64, in map: RecordMap, _ changes: inout Changes) {
        let record = map[RecordKey(.user, String(id, radix: 16))]
        let json = (record?.value ?? record?.tombstone).flatMap(JSONValue.init(document:)) ?? .null
        let (name, time) = (users[id]?.name ?? json.text("name"), UInt64(clamping: json["time"]?.integer ?? 0))
        held.remove(.user(name))
        if let former = users[id]?.email { byEmail[former]?.remove(id) }
        lapsedGrants[id] = nil
        let exists = record?.value != nil && User.isValid(name: name)
        let user = exists ? withoutLapsedGrants(completed(User(id: id, name: name, created: time)), in: map) : nil
        users[id] = user
        if let email = user?.email, !email.isEmpty { byEmail[email, default: []].insert(id) }
        if users[id]?.reachFacts.isEmpty == false { usersWithReach.insert(id) } else { usersWithReach.remove(id) }
        let competitors = Set((byName[name] ?? []) + [id]).compactMap { users[$0] }.sorted { ($0.created, $0.id) < ($1.created, $1.id) }
        byName[name] = competitors.isEmpty ? nil : competitors.map(\.id)
        changes.users.formUnion(competitors.map(\.id))
        if let owner = competitors.first { held.insert(Owner(user: name, owner.scope, created: owner.created)) }
        guard record?.isEnded == true else { return }
        ended.insert(id)
        if tombstones[name].map({ ($0.time, $0.user) < (time, id) }) ?? true { tombstones[name] = Tombstone(user: id, time: time) }
        for case .invite(let invite) in (facts[id] ?? [:]).keys {
            let entry = Revocation(.id, invite)
            if revoked.insert(entry).inserted { changes.revocations.insert(entry) }
        }
    }

    /// Reach to a tenant counts only with the tenant's ID, and until that tenant ends.
    private mutating func withoutLapsedGrants(_ whole: User, in map: RecordMap) -> User {
        var user = whole
        for (item, fact) in whole.reachFacts where TenantGrant.tenant(of: item) != nil {
            let tenantID = facts[user.id]?[fact].flatMap(TenantGrant.tenantID)
            let hasEnded = tenantID.map { map[RecordKey(StoredOwners.tenantKind, $0)]?.isEnded == true } ?? false
            if hasEnded { lapsedGrants[user.id, default: []].append(fact.key(of: user.id)) }
            if let tenantID, !hasEnded {
                user.tenantIDs[item] = tenantID
            } else {
                user.grants[.reach]?.removeAll { fact == .grant(.reach, $0) }
                user.timedReach.removeAll { fact == $0.fact }
            }
        }
        return user
    }

    private func completed(_ bare: User) -> User {
        var user = bare
        for (fact, value) in facts[user.id] ?? [:] {
            switch fact {
            case .invite(let id):
                let json = JSONValue(document: value)
                let expiry = json?["expiry"]?.integer.map { UInt64(clamping: $0) }
                user.invites.append(User.Invite(id: id, expiry: expiry, isOldKind: json?["old"] != nil))
            case .grant(let grant, let item): user.grants[grant, default: []].append(item)
            case .timedReach(let item, let end): user.timedReach.append(User.TimedReach(item: item, end: end))
            case .replaced(let grant): user.replaced.insert(grant)
            case .suspended: user.isSuspended = true
            case .endpointsMax: user.chosenEndpointsMax = min(Self.limit(value), UserChange.endpointLimits.upperBound)
            case .limit(let limit): user.limits[limit] = UInt32(clamping: Self.limit(value))
            case .note: user.note = String(decoding: value, as: UTF8.self)
            case .email: user.email = String(decoding: value, as: UTF8.self)
            case .sessionsEnded: break
            }
        }
        user.invites.sort { $0.id < $1.id }
        user.timedReach.sort { ($0.item, $0.end) < ($1.item, $1.end) }
        user.grants = user.grants.mapValues { $0.sorted() }
        return user
    }
}
