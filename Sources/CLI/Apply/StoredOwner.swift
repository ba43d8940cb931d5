// A tenant or user as the cluster has it, in the form of a file's entry. Pure.

import PikoDocuments
import PikoJSON
import PikoOwners

struct StoredOwner {
    /// With masks, and without defaults and `suspended`.
    let settings: JSONValue
    var revision: String
    let isSuspended: Bool
    let isFromFile: Bool
    let isBlocked: Bool

    private static let keySections = ["auth", "proxy_auth"]
    private static let secrets = ["hmac_secret_key", "extra_hmac_secret_keys"]
    private static let userDefaults = User.defaults.json
    private static let userFields = UserChange.fields.map(\.name).filter { $0 != "suspended" }

    /// `item`: of the API's list.
    init(_ kind: OwnerKind, _ item: JSONValue) {
        let user = { JSONValue.object(Self.userFields.compactMap { name in item[name].map { JSONMember(name, $0) } }) }
        settings = Self.withoutDefaults(kind == .tenants ? item["settings"] ?? .null : user(), of: kind)
        revision = item.text("revision")
        isSuspended = item["suspended"] == .bool(true)
        isFromFile = item["read_only"] == .bool(true)
        isBlocked = item.text("state") == "blocked"
    }

    var exported: JSONValue { settings.updating(fields: ["suspended": isSuspended ? .bool(true) : nil]) }

    /// The entry's settings, with the note and the secrets that it does not name.
    func completing(_ given: JSONValue) -> JSONValue {
        var result = given["note"] == nil ? given.updating(fields: ["note": settings["note"]]) : given
        for name in Self.keySections {
            let section = given[name] ?? .object([])
            guard case .object = section, let stored = settings[name] else { continue }
            let kept = stored.allMembers.filter { Self.secrets.contains($0.name) && section[$0.name] == nil }
            if !kept.isEmpty { result = result.updating([JSONMember(name, section.updating(kept))]) }
        }
        return result
    }

    /// Whether the settings certainly change nothing. Otherwise only the server can tell.
    func matches(_ given: JSONValue, of kind: OwnerKind) -> Bool {
        Self.comparable(Self.withoutDefaults(given, of: kind), sortsLists: kind == .users)
            == Self.comparable(settings, sortsLists: kind == .users)
    }

    static func withoutDefaults(_ settings: JSONValue, of kind: OwnerKind) -> JSONValue {
        func isDefault(_ member: JSONMember) -> Bool {
            guard kind == .users else {
                return Self.keySections.contains(member.name) ? member.value == .object([]) : member == JSONMember("note", .string(""))
            }
            // Only the limits have no default there.
            return userFields.contains(member.name) && member.value == userDefaults[member.name] ?? .integer(0)
        }
        return .object(settings.allMembers.filter { !isDefault($0) })
    }

    /// The API keeps a port as it came, as a number or as a text.
    private static func comparable(_ json: JSONValue, sortsLists: Bool) -> JSONValue {
        switch json {
        case .object(let members):
            return .object(members.map { JSONMember($0.name, comparable($0.value, sortsLists: sortsLists)) }.sorted { $0.name < $1.name })
        case .array(let items):
            let texts = items.map { $0.integer.map { .string("\($0)") } ?? comparable($0, sortsLists: sortsLists) }
            return .array(sortsLists ? texts.sorted { $0.string ?? "" < $1.string ?? "" } : texts)
        default: return json
        }
    }

    /// The hosts, ports and address that only one owner can have.
    static func holdings(in settings: JSONValue) -> Set<String> {
        let claims = settings["claims"] ?? .null
        let lists = [
            settings.items("domains"), settings.items("hosts"), settings.items("ports"), claims.items("hosts"), claims.items("ports"),
        ]
        let others = settings.items("routes").compactMap { $0["host"] } + [settings["email"]].compactMap { $0 }
        return Set((lists.joined() + others).map { ($0.string ?? $0.documentText).lowercased() })
    }

    /// One line for each value, and for each item of a list.
    static func lines(of json: JSONValue, at path: String = "") -> [String] {
        switch json {
        case .object(let members): members.flatMap { lines(of: $0.value, at: TenantKeys.path($0.name, in: path)) }
        case .array(let items): items.map { "\(path): \(comparable($0, sortsLists: false).flowText)" }
        case .null: []
        default: ["\(path): \(json.flowText)"]
        }
    }
}
