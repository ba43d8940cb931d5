// An invited user, as its records describe it.

public import PikoAuthentication
public import PikoBase
import PikoConfig
package import PikoDocuments

/// An owner with a name, grants and limits.
public struct User: Equatable, Sendable {
    /// A credential that proves the user.
    public struct Invite: Equatable, Sendable {
        /// Its `jti`.
        public let id: String
        /// In seconds since 1970. Nil if it never expires, or was imported.
        public let expiry: UInt64?
        /// Whether it is self-contained: it carries its own permissions. Only earlier releases have made such invites.
        public let isOldKind: Bool

        /// Of one user, without those that have expired.
        public static let countMax = 512

        public init(id: String, expiry: UInt64?, isOldKind: Bool) { (self.id, self.expiry, self.isOldKind) = (id, expiry, isOldKind) }

        public static func isValid(id: String, of user: String) -> Bool {
            id.hasPrefix(user + "-") && id.utf8.count <= 64 && id.utf8.allSatisfy { isInName($0) || $0 == UInt8(ascii: "-") }
        }
    }

    /// An item of reach with an end, in seconds since 1970.
    public struct TimedReach: Hashable, Sendable {
        public let item: String
        public let end: UInt64

        var fact: UserFact { .timedReach(item, end: end) }
    }

    /// A later user of the same name has another one.
    public let id: UInt64
    public let name: String
    /// In seconds since 1970; 0 for an imported user.
    public let created: UInt64
    public internal(set) var invites: [Invite] = []
    public internal(set) var note = ""
    /// In lower case; empty: none.
    public internal(set) var email = ""
    public internal(set) var isSuspended = false
    public internal(set) var limits: [VisitorLimit: UInt32] = [:]
    /// Includes the items that have ended, until their records are deleted.
    public internal(set) var timedReach: [TimedReach] = []
    var grants: [Grant: [String]] = [:]
    /// For each item of reach that names a tenant.
    var tenantIDs: [String: String] = [:]
    /// The lists that the operator has replaced.
    var replaced: Set<Grant> = []
    var chosenEndpointsMax: Int?

    public init(id: UInt64, name: String, created: UInt64) { (self.id, self.name, self.created) = (id, name, created) }

    public var idText: String { String(id, radix: 16) }
    public var endpoints: [String] { [name, name + "-*"] }
    public var hosts: [String] { grants[.hosts] ?? [] }
    public var ports: [String] { grants[.ports] ?? [] }
    public var reach: [String] { grants[.reach] ?? [] }
    public var scope: ClaimScope { ClaimScope(hosts: hosts, ports: ports) }
    public var endpointsMax: Int { chosenEndpointsMax ?? Int(UserAccess.usualEndpointsMax) }
    public var hasOldInvites: Bool { invites.contains(where: \.isOldKind) }
    /// When the last invite ends.
    public var expiry: UInt64? { invites.contains { $0.expiry == nil } ? nil : invites.compactMap(\.expiry).max() }

    /// The records of all its reach, with and without an end.
    var reachFacts: [(item: String, fact: UserFact)] {
        reach.map { ($0, UserFact.grant(.reach, $0)) } + timedReach.map { ($0.item, $0.fact) }
    }

    /// The items in force at that second, each with its end. All of them end with the last invite.
    public func reach(at now: UInt64) -> [(item: String, end: UInt64?)] {
        let lastEnd = expiry ?? .max
        var ends: [String: UInt64] = [:]
        for timed in timedReach { ends[timed.item] = min(timed.end, lastEnd) }
        for item in reach { ends[item] = lastEnd }
        return ends.filter { $0.value > now }.sorted { $0.key < $1.key }.map { ($0.key, $0.value == .max ? nil : $0.value) }
    }

    /// When `reach(at:)` next loses an item, or a record of timed reach can be deleted.
    public func nextEndOfReach(after now: UInt64) -> UInt64? {
        (reach(at: now).compactMap(\.end) + timedReach.map(\.end)).filter { $0 > now }.min()
    }

    /// Everything that an operator can set.
    package var settings: UserChange {
        var settings = UserChange()
        settings.hosts = hosts
        settings.ports = ports
        settings.reach = reach
        settings.email = email
        settings.endpointsMax = endpointsMax
        for (limit, value) in limits { settings[limit] = Int(value) }
        settings.note = note
        settings.isSuspended = isSuspended
        return settings
    }

    /// The change that resets a user's settings. A suspension stays.
    package static var defaults: UserChange {
        var settings = User(id: 0, name: "", created: 0).settings
        settings.isSuspended = nil
        return settings
    }

    /// What workers need to know, apart from conflicts with other owners. It fits into one control message.
    public func access(at now: UInt64) -> UserAccess {
        var access = UserAccess(id: id, name: name)
        access.invites = invites.prefix(2 * Invite.countMax).map { TokenDigest.id(Array($0.id.utf8)) }
        // Concurrent grants can make a list longer than its limit.
        func bounded(_ items: [String]) -> [String] { Array(items.prefix(Grant.countMax)) }
        access.scope = ClaimScope(hosts: bounded(hosts), ports: bounded(ports))
        let items = bounded(reach(at: now).map(\.item))
        access.reach = items.filter { !$0.contains("/") }
        access.tenantReach = TenantReach(items.compactMap { TenantReach.Grant($0, tenantID: tenantIDs[$0]) })
        access.email = email
        if !email.isEmpty { access.lastingInvites = lastingInvites }
        access.accountState = isSuspended ? .suspended : .active
        (access.replacesHosts, access.replacesPorts) = (replaced.contains(.hosts), replaced.contains(.ports))
        access.endpointsMax = chosenEndpointsMax.map { UInt32(clamping: $0) }
        access.limits = limits
        return access
    }

    /// See `UserAccess.hasLost`. Hosts and ports have no end, so any time will do.
    public func hasLost(_ name: ClaimName) -> Bool { access(at: 0).hasLost(name) }

    /// A login counts while one of these is valid.
    private var lastingInvites: [UInt64: UInt64] {
        let countMax = 16
        let ends = invites.map { (TokenDigest.id(Array($0.id.utf8)), $0.expiry ?? .max) }
        return Dictionary(ends.sorted { $0.1 > $1.1 }.prefix(countMax)) { first, _ in first }
    }

    /// Names that visitors, mail programs or browsers would take for the operator's.
    private static let reserved: Set<String> = [
        ServerDomain.clientLabel, "www", "admin", "api", "auth", "login", "mail", "smtp", "imap", "ns", "ns1", "ns2", "piko", "status",
        "autoconfig", "autodiscover", "wpad", "isatap", "localhost", "mta", "xn", "device",
    ]

    private static func isInName(_ byte: UInt8) -> Bool { (0x61...0x7a).contains(byte) || (0x30...0x39).contains(byte) }

    /// A name has no dash, so that NAME-* covers nobody else.
    public static func isValid(name: String) -> Bool { (1...32).contains(name.utf8.count) && name.utf8.allSatisfy(isInName) }

    /// What is wrong with a user's name, or nil. A stored user may be called "list".
    public static func problem(ofName name: String, isNew: Bool = false) -> String? {
        if isNew, name == "list" { return "is reserved; list the users with piko users list" }
        guard isValid(name: name) else { return "is not a valid name; use 1 to 32 lower-case letters and digits" }
        return reserved.contains(name) ? "is reserved; choose another name" : nil
    }
}
