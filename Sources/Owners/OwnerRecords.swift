// The keys and values of the records about owners. docs/dev/formats.md lists them. Pure.

import PikoAuthentication
import PikoBase
import PikoJSON
public import PikoRecords
public import PikoServerSettings

extension RecordKind {
    public static let user = RecordKind("user")
    static let userFact = RecordKind("user-fact")
    package static let fleet = RecordKind("fleet")
    package static let revocation = RecordKind("revocation")
    package static let listedRevocation = RecordKind("listed-revocation")
}

/// A part of a user that merges by itself.
enum UserFact: Hashable {
    case invite(String)
    case grant(Grant, String)
    /// Its value is that of a grant of reach. `end` is in seconds since 1970.
    case timedReach(String, end: UInt64)
    case replaced(Grant)
    case limit(VisitorLimit)
    case suspended, endpointsMax, note, email
    /// When a revocation or a reset ended the sessions of an email address. It outlasts its user.
    case sessionsEnded(String)

    /// Whether the lowest of several concurrent values counts.
    var isLimit: Bool {
        if case .limit = self { return true }
        return self == .endpointsMax
    }

    /// The endpoints that it grants reach to, with or without an end.
    var reachItem: String? {
        switch self {
        case .grant(.reach, let item), .timedReach(let item, _): item
        default: nil
        }
    }

    func key(of user: UInt64) -> RecordKey {
        let text =
            switch self {
            case .invite(let id): "invite \(id)"
            case .grant(let grant, let item): "\(grant.rawValue) \(item)"
            case .timedReach(let item, let end): "reach_until \(end):\(item)"
            case .replaced(let grant): "replaced \(grant.rawValue)"
            case .limit(let limit): limit.rawValue
            case .suspended: "suspended"
            case .endpointsMax: "max_endpoints"
            case .note: "note"
            case .email: "email"
            case .sessionsEnded(let address): "sessions_ended \(address)"
            }
        return RecordKey(.userFact, "\(String(user, radix: 16)) \(text)")
    }

    /// Nil for a fact of a later version.
    init?(_ word: String, _ item: String) {
        switch (word, Grant(rawValue: word), Grant(rawValue: item)) {
        case ("invite", _, _): self = .invite(item)
        case ("replaced", _, let grant?): self = .replaced(grant)
        case ("suspended", _, _): self = .suspended
        case ("max_endpoints", _, _): self = .endpointsMax
        case ("note", _, _): self = .note
        case ("email", _, _): self = .email
        case ("sessions_ended", _, _): self = .sessionsEnded(item)
        case ("reach_until", _, _):
            let digits = item.prefix { $0 != ":" }
            let pattern = String(item.dropFirst(digits.count + 1))
            guard let end = UInt64(digits), "\(end)" == digits, Grant.reach.normalised(pattern) == pattern else { return nil }
            self = .timedReach(pattern, end: end)
        case (_, let grant?, _) where grant.normalised(item) == item: self = .grant(grant, item)
        default:
            guard let limit = VisitorLimit(rawValue: word) else { return nil }
            self = .limit(limit)
        }
    }
}

/// Makes the changes that `UserIndex` reads.
public enum OwnerRecords {
    public static let kinds: Set<RecordKind> = [.user, .userFact, .fleet, .revocation, .listedRevocation]
    static let yes = Array("true".utf8)

    private static func note(_ name: String, _ time: UInt64) -> [UInt8] {
        JSONValue(fields: ["name": .string(name), "time": JSONValue(unsigned: time)]).documentBytes
    }

    public static func create(_ user: User) -> RecordChange { .set(RecordKey(.user, user.idText), note(user.name, user.created)) }

    /// `time`: in milliseconds since 1970.
    static func end(_ user: User, at time: UInt64) -> RecordChange { .end(RecordKey(.user, user.idText), note: note(user.name, time)) }

    public static func add(_ invite: User.Invite, to user: UInt64) -> RecordChange {
        let value = JSONValue(fields: ["expiry": invite.expiry.map(JSONValue.init(unsigned:)), "old": invite.isOldKind ? .bool(true) : nil])
        return .set(UserFact.invite(invite.id).key(of: user), value.documentBytes)
    }

    public static func forget(_ invite: User.Invite, of user: UInt64) -> RecordChange { .delete(UserFact.invite(invite.id).key(of: user)) }

    package static func isSuspension(_ key: RecordKey) -> Bool {
        guard key.kind == .userFact, let user = UInt64(key.name.prefix { $0 != " " }, radix: 16) else { return false }
        return key == UserFact.suspended.key(of: user)
    }

    /// Devices of this enrolment token have names that start with the word.
    public static func fleetKey(word: String, enrolment: String) -> RecordKey { RecordKey(.fleet, "\(word) \(enrolment)") }

    public static func revoke(_ entry: Revocation) -> RecordChange { .end(RecordKey(.revocation, entry.recordName)) }

    /// A withdrawn line keeps a value, so that nodes can tell it from one whose record is lost. `file`: the ID of the node's file.
    static func list(_ entry: Revocation, in file: UInt64, isListed: Bool) -> RecordChange {
        let key = RecordKey(.listedRevocation, "\(String(file, radix: 16)) \(entry.recordName)")
        return isListed ? .restrict(key, yes) : .set(key, Array("false".utf8))
    }
}

extension Revocation {
    public static let valueBytesMax = 400

    public var field: String { part == .id ? "jti" : "sub" }
    public var fitsRecord: Bool {
        (1...Self.valueBytesMax).contains(value.utf8.count) && value.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f }
    }
    /// `jti|sub TENANT VALUE`, with "*" for all tenants.
    public var recordName: String { "\(field) \(tenant.isEmpty ? "*" : tenant) \(value)" }

    public init?(recordName: String) {
        let words = recordName.utf8.split(separator: 0x20, maxSplits: 2, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard words.count == 3, ["jti", "sub"].contains(words[0]), words[1].utf8.count < 64 else { return nil }
        self.init(words[0] == "jti" ? .id : .subject, words[2], tenant: words[1] == "*" ? "" : words[1])
    }
}
