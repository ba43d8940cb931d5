// The users, fleets and revocations in a node's records. It depends only on the records, so nodes with equal records agree. Pure.

public import PikoAuthentication
import PikoBase
import PikoDocuments
import PikoJSON
public import PikoRecords
public import PikoServerSettings
import PikoText

/// Follows the records change by change.
public struct OwnerBook {
    /// What a batch of records has touched.
    public struct Changes {
        public var users: Set<UInt64> = []
        public var revocations: Set<Revocation> = []
    }

    public struct Ending: Equatable {
        public let user: UInt64
        /// In milliseconds since 1970, by the clock of the node that ended the user.
        public let time: UInt64
    }

    public private(set) var users: [UInt64: User] = [:]
    public private(set) var held = HeldNames()
    /// The last ending of each name.
    public private(set) var endings: [String: Ending] = [:]
    public private(set) var ended: Set<UInt64> = []
    /// What stays revoked for ever, including the invites of ended users.
    public private(set) var revoked: Set<Revocation> = []
    /// The lines of nodes' files, each with the IDs of the files that still list it.
    private(set) var listed: [Revocation: Set<UInt64>] = [:]
    /// The user of each `jti`, ended or not.
    private(set) var invites: [String: UInt64] = [:]
    private var facts: [UInt64: [UserFact: [UInt8]]] = [:]
    /// The oldest user comes first, and has the name.
    private var byName: [String: [UInt64]] = [:]
    /// For each fleet, its enrolment tokens.
    private var enrolments: [String: Set<String>] = [:]

    public init(_ map: RecordMap) { _ = follow(OwnerRecords.kinds.flatMap { map.records(of: $0).map(\.key) }, in: map) }

    // MARK: Questions

    public func users(named name: String) -> [User] { (byName[name] ?? []).compactMap { users[$0] } }

    public var sortedUsers: [User] { byName.keys.sorted().flatMap(users(named:)) }

    public var revocations: Set<Revocation> { revoked.union(listed.lazy.filter { !$0.value.isEmpty }.map(\.key)) }

    public func isRevoked(_ entry: Revocation) -> Bool { revoked.contains(entry) || listed[entry]?.isEmpty == false }

    /// The invites that version 0.3.0 would accept although their users are suspended.
    public var suspendedOldInvites: [String] {
        users.values.filter(\.isSuspended).flatMap(\.invites).filter(\.isOldKind).map(\.id).sorted()
    }

    /// Why none of the user's invites work, or nil. Version 0.3.0 let a user share a fleet's name, and such a user goes on.
    public func blocker(of user: User) -> String? {
        if byName[user.name]?.first != user.id { return "another node invited \(user.name) first; revoke the name, and invite again" }
        guard held.fleets.contains(user.name), !user.hasOldInvites else { return nil }
        return "a fleet has devices named \(user.name)-*; revoke the user, and invite another name"
    }

    /// Why the user, or one of its names, does not work. `names` must have this book's `held`.
    public func conflict(of user: User, _ names: HostOwners) -> String? {
        if let blocker = blocker(of: user) { return blocker }
        if let service = names.operatorEndpoints.authServices[user.name]?.first {
            return "\(user.name) may not serve \"\(service)\", which the server uses for forward_auth; rename the service"
        }
        if held.fleets.contains(user.name) { return "\(user.name) can serve the names of a fleet's devices; revoke the user" }
        for name in HeldNames.exactNames(in: user.scope) {
            if let rival = names.rival(of: user.name, for: name) { return "\(name.phrase) belongs to \(rival); take it from one of them" }
        }
        return nil
    }

    public func access(of user: User) -> UserAccess {
        var access = user.access
        if blocker(of: user) != nil { access.standing = .blocked }
        access.hasFleet = held.fleets.contains(user.name)
        return access
    }

    /// Ends every user of the name. Others lose their reach to it, which would otherwise cover a later user's endpoints.
    public func ending(_ name: String, at time: UInt64) -> [RecordChange] {
        var changes = users(named: name).map { OwnerRecords.end($0, at: max(time, (endings[name]?.time ?? 0) + 1)) }
        changes += users(named: name).filter { !$0.note.isEmpty }.map { .delete(UserFact.note.key(of: $0.id)) }
        if changes.isEmpty || held.fleets.contains(name) { return changes }
        for user in users.values {
            let lost = user.reach.filter { HeldNames.firstWord(of: $0) == name }
            changes += lost.map { .restrict(UserFact.grant(.reach, $0).key(of: user.id), nil) }
        }
        return changes
    }

    // MARK: Following the records

    public mutating func follow(_ keys: [RecordKey], in map: RecordMap) -> Changes {
        var changes = Changes()
        for key in keys where OwnerRecords.kinds.contains(key.kind) { read(key, map[key], &changes) }
        for id in changes.users { rebuild(id, map[RecordKey(.user, String(id, radix: 16))], &changes) }
        let fleets = Set(enrolments.filter { $0.value.contains { !isRevoked(Revocation(.id, $0)) } }.keys)
        for name in fleets.symmetricDifference(held.fleets) { changes.users.formUnion(byName[name] ?? []) }
        held.fleets = fleets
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
            revoked.insert(entry)
            changes.revocations.insert(entry)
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
        if fact == .endpointsMax {
            value = ((record?.restrictiveValues ?? []) + [value]).compactMap(\.self).min { Self.limit($0) < Self.limit($1) }
        }
        facts[id, default: [:]][fact] = value
        if case .invite(let invite) = fact { invites[invite] = value == nil ? nil : id }
    }

    private static func limit(_ value: [UInt8]) -> Int {
        min(max(Int(String(decoding: value, as: UTF8.self)) ?? 1, 1), UserChange.endpointLimits.upperBound)
    }

    private mutating func rebuild(_ id: UInt64, _ record: Record?, _ changes: inout Changes) {
        let json = (record?.value ?? record?.ending).flatMap(JSONValue.init(document:)) ?? .null
        let (name, time) = (users[id]?.name ?? json.text("name"), UInt64(clamping: json["time"]?.integer ?? 0))
        if let owner = users(named: name).first { held.remove(user: name, owner.scope) }
        users[id] = record?.value != nil && User.isValid(name: name) ? completed(User(id: id, name: name, created: time)) : nil
        let rivals = Set((byName[name] ?? []) + [id]).compactMap { users[$0] }.sorted { ($0.created, $0.id) < ($1.created, $1.id) }
        byName[name] = rivals.isEmpty ? nil : rivals.map(\.id)
        changes.users.formUnion(rivals.map(\.id))
        if let owner = rivals.first { held.add(user: name, owner.scope, created: owner.created) }
        guard record?.isEnded == true else { return }
        ended.insert(id)
        if endings[name].map({ ($0.time, $0.user) < (time, id) }) ?? true { endings[name] = Ending(user: id, time: time) }
        for case .invite(let invite) in (facts[id] ?? [:]).keys {
            revoked.insert(Revocation(.id, invite))
            changes.revocations.insert(Revocation(.id, invite))
        }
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
            case .replaced(let grant): user.replaced.insert(grant)
            case .suspended: user.isSuspended = true
            case .endpointsMax: user.chosenEndpointsMax = Self.limit(value)
            case .note: user.note = String(decoding: value, as: UTF8.self)
            }
        }
        user.invites.sort { $0.id < $1.id }
        user.grants = user.grants.mapValues { $0.sorted() }
        return user
    }
}
