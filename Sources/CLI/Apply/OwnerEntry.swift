// One entry of `tenants` or `users` in a file. Pure.

import PikoConfig
import PikoDocuments
import PikoJSON
import PikoText

/// The raw value is the key in a file, and the collection in the API.
enum OwnerKind: String, CaseIterable {
    case tenants, users

    var noun: String { self == .tenants ? "tenant" : "user" }
    /// The subcommand that ends such an owner for good.
    var removal: String { self == .tenants ? "remove" : "revoke" }
}

struct OwnerKey: Hashable, Comparable {
    let kind: OwnerKind
    let name: String

    var text: String { "\(kind).\(name)" }
    var phrase: String { "the \(kind.noun) \(name)" }
    var path: String { "\(kind)/\(PercentText.encode(name))" }

    /// Tenants come first, because a user's reach needs its tenant.
    static func < (left: Self, right: Self) -> Bool { (left.kind.rawValue, left.name) < (right.kind.rawValue, right.name) }
}

struct OwnerEntry {
    let key: OwnerKey
    /// The fields of the API, without `suspended`.
    let settings: JSONValue
    let isSuspended: Bool?

    private static let userFields = Dictionary(uniqueKeysWithValues: UserChange.fields.map { ($0.name, ObjectIdentifier($0.type)) })

    static func all(_ kind: OwnerKind, in section: YAMLEntry, fileName: String) throws(ConfigError) -> [OwnerEntry] {
        let root = YAMLNode(.map([section]), at: section.position)
        let mistakes = MissingDash.mistakes(in: root, fileName: fileName)
        if let mistake = mistakes.first ?? EmptyAllowLists.mistakes(in: root, fileName: fileName).first {
            throw ConfigError(mistake.message)
        }
        do throws(YAMLError) {
            try refuseLostVariables(in: section.value, at: section.key)
            guard case .map(let entries) = section.value.content else {
                if section.value.isNull { return [] }
                throw YAMLError("\(kind): expected names with their settings, such as {acme: {}}", at: section.position)
            }
            return try entries.map { entry throws(YAMLError) in try OwnerEntry(OwnerKey(kind: kind, name: entry.key), entry) }
        } catch {
            throw ConfigError("\(fileName):\(error)")
        }
    }

    private init(_ key: OwnerKey, _ entry: YAMLEntry) throws(YAMLError) {
        self.key = key
        if key.name.isEmpty { throw YAMLError("\(key.kind): a name is empty", at: entry.position) }
        if entry.value.isWrittenNull {
            let advice = "write {} for no settings, or run piko \(key.kind) \(key.kind.removal) \(key.name)"
            throw YAMLError("\(key.text): apply removes no \(key.kind.noun); \(advice)", at: entry.position)
        }
        if key.kind == .users { try Self.refuseQuotedNumbers(in: entry.value, of: key) }
        let json = key.kind == .tenants ? TenantCommands.json(entry.value) : Self.user(entry.value, field: "")
        guard json == .null || json == .object(json.allMembers) else {
            throw YAMLError("\(key.text): expected keys (\"key: value\")", at: entry.position)
        }
        settings = .object(json.allMembers.filter { $0.name != "suspended" })
        switch json["suspended"] {
        case nil: isSuspended = nil
        case .bool(let truth): isSuspended = truth
        default: throw YAMLError("\(key.text).suspended: must be true or false", at: entry.position)
        }
    }

    /// The field decides whether "20001" is a number. A key without a value gets its default.
    private static func user(_ node: YAMLNode, field: String) -> JSONValue {
        switch node.content {
        case .map(let entries): .object(entries.filter { !$0.value.isNull }.map { JSONMember($0.key, user($0.value, field: $0.key)) })
        case .list(let items): .array(items.map { user($0, field: field) })
        case .scalar where node.isNull: .null
        case .scalar(let text, false) where userFields[field] == ObjectIdentifier(Int.self):
            (try? Int(settingText: text))?.json ?? .string(text)
        case .scalar(let text, false) where userFields[field] == ObjectIdentifier(Bool.self):
            (try? Bool(settingText: text))?.json ?? .string(text)
        case .scalar(let text, _): .string(text)
        }
    }

    /// The server would only say that it wants a number, which the file seems to have.
    private static func refuseQuotedNumbers(in node: YAMLNode, of key: OwnerKey) throws(YAMLError) {
        guard case .map(let fields) = node.content else { return }
        for field in fields where userFields[field.key] == ObjectIdentifier(Int.self) {
            guard case .scalar(let text, true) = field.value.content else { continue }
            throw YAMLError("\(key.text).\(field.key): \"\(text)\" must not be quoted (a quoted value is a text)", at: field.position)
        }
    }

    /// An owner is its whole entry, so a value that a variable has lost would take a guard or a grant away.
    private static func refuseLostVariables(in node: YAMLNode, at path: String) throws(YAMLError) {
        switch node.variable {
        case .unset: throw YAMLError("\(path): its environment variable is not set or empty; set it", at: node.position)
        case .cut: throw YAMLError("\(path): write the variable in double quotes", at: node.position)
        case .shellDefault: throw YAMLError("\(path): write a variable's default as ${NAME:default}", at: node.position)
        case .none, .present, .negativeDefault: break
        }
        switch node.content {
        case .scalar: break
        case .list(let items): for item in items { try refuseLostVariables(in: item, at: path) }
        case .map(let entries): for entry in entries { try refuseLostVariables(in: entry.value, at: "\(path).\(entry.key)") }
        }
    }
}
