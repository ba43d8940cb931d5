// The keys of a tenant in JSON. The configuration's tables are their one list, and give each key's type and whether it is secret.

import PikoConfig
package import PikoJSON
import PikoServerSettings

/// Types for a tenant's settings.
package enum TenantKeys {
    struct Key {
        enum Kind: String {
            case string, boolean, integer
        }

        /// Without the indexes of lists: "rules.login.provider".
        let path: String
        let kind: Kind
        let isList: Bool
        let isSecret: Bool
        let isRequired: Bool
        let help: String

        init<Root>(_ setting: Setting<Root>, path: String) {
            self.path = path
            kind = setting.form == .truth ? .boolean : setting.form == .scalar(mayBeQuoted: false) ? .integer : .string
            isList = setting.form == .list
            isSecret = setting.isSecret
            isRequired = setting.isRequired
            help = setting.help
        }

        /// A rule's secrets are its headers, which are written as a map.
        var holdsHeaders: Bool { isSecret && isOfRule }
        var isOfRule: Bool { ruleLists.contains { path.hasPrefix($0 + ".") } }
        /// A route's shares and header values are maps too.
        var isRouteMap: Bool { RoutePlan.maps.contains { path == "routes." + $0 } }
    }

    static let ruleLists = [RuleKey.rules, RuleKey.endpoints]
    /// The lists whose items have keys, with the names of their schemas.
    private static let itemNames = [RuleKey.rules: "TenantRule", RuleKey.endpoints: "TenantRule", "routes": "TenantRoute"]
    /// Its members are numbers.
    private static let shares = "routes.split"
    /// Its items may be numbers or texts.
    private static let ports = "claims.ports"

    /// The keys that the API takes. The name is in the URL, and only a file may name files.
    private static let all: [Key] = {
        let list = ServerConfig.schema.lists.first { $0.path == "upstream.tenants" }
        let settings = (list?.settings(0) ?? []).filter { !$0.traits.isPath }
        let own = settings.map { Key($0, path: String($0.path.dropFirst("upstream.tenants.0.".count))) }
        return own.filter { !["id", "suspended"].contains($0.path) }
            + HostRoute.schema.settings.map { Key($0, path: "routes.\($0.path)") }
            + ruleLists.flatMap { list in EndpointRule.schema.settings.map { Key($0, path: "\(list).\($0.path)") } }
    }()

    static let byPath = Dictionary(uniqueKeysWithValues: all.map { ($0.path, $0) })

    package static func path(_ name: String, in parent: String) -> String { parent.isEmpty ? name : "\(parent).\(name)" }

    /// A scalar without quotes. Its key decides whether "no" is a truth value, and "007" a number.
    package static func value(_ text: String, at path: String) -> JSONValue {
        let kind = path.hasPrefix(shares + ".") ? .integer : byPath[path]?.kind
        return switch path == "suspended" ? .boolean : kind {
        case .boolean: (try? Bool(settingText: text))?.json ?? .string(text)
        case .integer: (try? Int(settingText: text))?.json ?? .string(text)
        default: .string(text)
        }
    }

    /// Valid settings in the one form that the schema describes. Requests may also use the other forms that files have.
    package static func normalised(_ json: JSONValue, at path: String = "") -> JSONValue {
        switch json {
        case .object(let members):
            return .object(members.map { JSONMember($0.name, normalised($0.value, at: Self.path($0.name, in: path))) })
        case .array(let items):
            return .array(items.map { normalised($0, at: path) })
        case .bool, .integer, .number:
            return path == ports ? json : value(json.documentText, at: path)
        case .string, .null:
            return json
        }
    }

    // MARK: Schema

    static func schema(isPatch: Bool, in schemas: inout Schemas) -> JSONValue {
        let remarks = TenantRemarks.fields.map { JSONMember($0.name, schemas.schema(of: $0)) }
        let schema = section("", after: remarks, isPatch: isPatch, in: &schemas)
        return Schemas.described(schema, "The keys of a tenant file, and a note. They can't name files or variables.")
    }

    private static func section(_ path: String, after first: [JSONMember] = [], isPatch: Bool, in schemas: inout Schemas) -> JSONValue {
        let prefix = path.isEmpty ? "" : path + "."
        var properties = first
        var required: [String] = []
        for key in all where key.path.hasPrefix(prefix) {
            let name = String(key.path.dropFirst(prefix.count).prefix { $0 != "." })
            if properties.contains(where: { $0.name == name }) { continue }
            let isLeaf = key.path == prefix + name
            let schema = isLeaf ? leaf(key, in: &schemas) : section(prefix + name, isPatch: isPatch, in: &schemas)
            properties.append(JSONMember(name, isPatch ? Schemas.nullable(schema) : schema))
            if isLeaf, key.isRequired { required.append(name) }
        }
        return Schemas.object(properties, required: required, isClosed: true)
    }

    private static func leaf(_ key: Key, in schemas: inout Schemas) -> JSONValue {
        var schema = Schemas.type(key.kind.rawValue, ["format": key.kind == .integer ? .string("int64") : nil])
        if key.path == ports { schema = JSONValue(fields: ["type": ["string", "integer"].json]) }
        if let name = itemNames[key.path] {
            let item = section(key.path, isPatch: false, in: &schemas)
            schema = schemas.add(name, item)
        }
        if key.path == shares { schema = Schemas.type("integer", ["format": .string("int64")]) }
        if key.holdsHeaders || key.isRouteMap {
            schema = Schemas.type("object", ["additionalProperties": schema])
        } else if key.isList {
            schema = Schemas.type("array", ["items": schema])
            // A rule refuses an empty list, so generated clients must be able to leave it out.
            if key.isOfRule { schema = Schemas.nullable(schema) }
        }
        let secrecy = key.isSecret ? "Reads as ***. Write *** to keep it." : ""
        return Schemas.described(schema, [key.help, secrecy].filter { !$0.isEmpty }.joined(separator: " "))
    }
}
