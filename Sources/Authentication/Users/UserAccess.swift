// What a worker knows about an invited user, and the lines in which the supervisor sends it.

public import PikoBase
import PikoJSON

/// The part of a user's records that decides on requests.
public struct UserAccess: Equatable, Sendable {
    public enum AccountState: String, Sendable {
        case active, suspended
        /// Another owner has the name.
        case blocked
    }

    public static let usualEndpointsMax: UInt32 = 10
    public static let clientLimits = QuotaLimits(streams: 1_024)

    public let id: UInt64
    public let name: String
    /// The digest of each invite's `jti`.
    public var invites: [UInt64] = []
    public var accountState = AccountState.active
    public var scope = ClaimScope()
    /// A self-contained invite names hosts and ports itself. They count until the operator replaces the list.
    public var replacesHosts = false
    public var replacesPorts = false
    /// The items without a tenant.
    public var reach: [String] = []
    public var tenantReach = TenantReach()
    /// In lower case; empty: none.
    public var email = ""
    /// For a user with an address: the few `invites` that expire last, and when, in seconds since 1970.
    public var lastingInvites: [UInt64: UInt64] = [:]
    /// Nil: the token's limit, or else the usual one.
    public var endpointsMax: UInt32?
    public var limits: [VisitorLimit: UInt32] = [:]
    /// Endpoints with the user's name that the server uses for forward auth.
    public var withheld: [String] = []
    /// Whether devices with this name exist already, so that more may enrol.
    public var hasFleet = false
    /// In seconds since 1970.
    public var created: UInt64 = 0

    public init(id: UInt64, name: String) { (self.id, self.name) = (id, name) }

    /// No limit on an agent's streams: it would turn its data connections off.
    public static func agentLimits(endpointsMax: UInt32) -> QuotaLimits {
        QuotaLimits(tunnels: UInt32(clamping: 4 * UInt64(endpointsMax)), endpoints: endpointsMax)
    }

    /// The endpoints that the user's clients may connect to. Not even "*" covers a tenant's.
    public var reachable: EndpointPermission? {
        EndpointPermission(names: ([name, name + "-*"] + reach).map { Array($0.utf8) })?.withoutTenants
    }

    /// Whether new devices with this first word would take the user's endpoints.
    public func barsDevices(under word: String) -> Bool { name == word && !hasFleet }

    /// Whether the operator has taken the host or port away, whatever a token says.
    public func hasLost(_ name: ClaimName) -> Bool { (name.isPort ? replacesPorts : replacesHosts) && !scope.permits(name) }
}

/// One change of a worker's `UserTable`.
public enum UserUpdate: Equatable, Sendable {
    /// The users up to `end` replace all others.
    case begin, end
    case user(UserAccess)
    case gone(UInt64)
    /// Whether a token that looks like an invite needs its record, whichever key has signed it.
    case holdsOldInvites(Bool)
    /// The first word of devices' names.
    case fleet(String, isPresent: Bool)
    /// A word, or a prefix and "*", under which a new fleet would get what was meant for a user.
    case closedToFleets(String, Bool)
    /// One more revoked token.
    case revoked(RevokedToken)
    /// The sessions of an email address that began until that second have ended.
    case sessionsEnded(String, until: UInt64)

    /// One line of JSON.
    public var text: String {
        switch self {
        case .begin: JSONValue(fields: ["begin": .bool(true)]).documentText
        case .end: JSONValue(fields: ["end": .bool(true)]).documentText
        case .gone(let id): JSONValue(fields: ["gone": .string(Self.text(id))]).documentText
        case .holdsOldInvites(let holds): JSONValue(fields: ["holds_old": .bool(holds)]).documentText
        case .user(let user): Self.json(user).documentText
        case .sessionsEnded(let email, let second):
            JSONValue(fields: ["sessions_ended": .string(Self.text(second)), "email": .string(email)]).documentText
        case .fleet(let word, let isPresent): JSONValue(fields: ["fleet": .string(word), "present": .bool(isPresent)]).documentText
        case .closedToFleets(let word, let isClosed):
            JSONValue(fields: ["no_fleet": .string(word), "closed": .bool(isClosed)]).documentText
        case .revoked(let token):
            JSONValue(fields: ["revoked": .string(Self.text(token.mark)), "tenant": .string(token.tenant)]).documentText
        }
    }

    private static func text(_ number: UInt64) -> String { String(number, radix: 36) }

    private static func json(_ user: UserAccess) -> JSONValue {
        func list(_ items: [String]) -> JSONValue? { items.isEmpty ? nil : JSONValue(strings: items) }
        func flag(_ isSet: Bool) -> JSONValue? { isSet ? .bool(true) : nil }
        let limits = VisitorLimit.allCases.compactMap { limit in user.limits[limit].map { JSONMember(limit.rawValue, .count($0)) } }
        let grants = user.tenantReach.grants.map { JSONMember($0.pattern, .string($0.tenantID ?? "")) }
        let lasting = user.lastingInvites.sorted { $0.key < $1.key }.map { JSONMember(text($0.key), .string(text($0.value))) }
        return JSONValue(fields: [
            "user": .string(text(user.id)), "name": .string(user.name), "invites": list(user.invites.map(text)),
            "standing": .string(user.accountState.rawValue), "hosts": list(user.scope.hosts), "ports": list(user.scope.portTexts),
            "replaces_hosts": flag(user.replacesHosts), "replaces_ports": flag(user.replacesPorts), "reach": list(user.reach),
            "max_endpoints": user.endpointsMax.map(JSONValue.count), "withheld": list(user.withheld), "fleet": flag(user.hasFleet),
            "created": user.created == 0 ? nil : .count(user.created), "limits": limits.isEmpty ? nil : .object(limits),
            "tenants": grants.isEmpty ? nil : .object(grants), "email": user.email.isEmpty ? nil : .string(user.email),
            "lasting": lasting.isEmpty ? nil : .object(lasting),
        ])
    }

    public init?(_ text: String) {
        guard let json = JSONValue(document: Array(text.utf8)), let first = json.allMembers.first else { return nil }
        func list(_ name: String) -> [String] { json[name]?.allStrings ?? [] }
        switch (first.name, first.value.string.flatMap { UInt64($0, radix: 36) }) {
        case ("begin", _): self = .begin
        case ("end", _): self = .end
        case ("holds_old", _): self = .holdsOldInvites(first.value != .bool(false))
        case ("fleet", _): self = .fleet(json.text("fleet"), isPresent: json["present"] == .bool(true))
        case ("no_fleet", _): self = .closedToFleets(json.text("no_fleet"), json["closed"] == .bool(true))
        case ("revoked", let mark?): self = .revoked(RevokedToken(mark: mark, tenant: json.text("tenant")))
        case ("sessions_ended", let second?): self = .sessionsEnded(json.text("email"), until: second)
        case ("gone", let id?): self = .gone(id)
        case ("user", let id?):
            var user = UserAccess(id: id, name: json.text("name"))
            user.invites = list("invites").compactMap { UInt64($0, radix: 36) }
            user.accountState = UserAccess.AccountState(rawValue: json.text("standing")) ?? .suspended
            user.scope = ClaimScope(hosts: list("hosts"), ports: list("ports"))
            (user.replacesHosts, user.replacesPorts) = (json["replaces_hosts"] != nil, json["replaces_ports"] != nil)
            (user.reach, user.withheld, user.hasFleet) = (list("reach"), list("withheld"), json["fleet"] != nil)
            user.endpointsMax = json["max_endpoints"]?.integer.map { UInt32(clamping: $0) }
            user.created = UInt64(json.number("created"))
            for limit in VisitorLimit.allCases {
                user.limits[limit] = json["limits"]?[limit.rawValue]?.integer.map { UInt32(clamping: $0) }
            }
            let grants = json["tenants"]?.allMembers ?? []
            user.tenantReach = TenantReach(grants.compactMap { TenantReach.Grant($0.name, tenantID: $0.value.string) })
            user.email = json.text("email")
            for member in json["lasting"]?.allMembers ?? [] {
                guard let invite = UInt64(member.name, radix: 36) else { continue }
                user.lastingInvites[invite] = member.value.string.flatMap { UInt64($0, radix: 36) }
            }
            self = .user(user)
        default: return nil
        }
    }
}
