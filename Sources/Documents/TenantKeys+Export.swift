// Writes a tenant that was read from a file as the settings of a record. Pure.

import PikoConfig
package import PikoJSON
package import PikoServerSettings

extension TenantKeys {
    /// Every key that differs from its default. The contents of key files stand in place of their paths.
    package static func settings(of tenant: TenantConfig) -> JSONValue {
        let plain = object(tenant.flattened, at: "")
        let routes = tenant.routes.map { item($0, HostRoute.schema, defaults: HostRoute(), at: "routes") }
        let entries = tenant.endpoints.map { item($0, EndpointRule.schema, defaults: EndpointRule(), at: RuleKey.rules) }
        let lists = [("routes", routes), (tenant.endpoints.key, entries)].filter { !$1.isEmpty }
        let readable = plain.updating(lists.map { JSONMember($0, .array($1)) })
        // The one-line form of routes and rules is always exact.
        return keepsLists(of: tenant, readable) ? readable : plain
    }

    private static func keepsLists(of tenant: TenantConfig, _ settings: JSONValue) -> Bool {
        let bytes = settings.documentBytes
        guard let root = try? YAML.read(bytes.span) else { return false }
        guard let copy = try? TenantFile.decode(root, tenant: tenant.id, fileName: "", home: HomeFolder()) else { return false }
        return copy.routes == tenant.routes && copy.endpoints == tenant.endpoints
    }

    private static func item<Item>(_ item: Item, _ schema: Schema<Item>, defaults: Item, at parent: String) -> JSONValue {
        let given = schema.settings.filter { $0.isRequired || $0.texts(item) != $0.texts(defaults) }
        return object(given.flatMap { setting in setting.texts(item).map { (setting.path, $0) } }, at: parent)
    }

    /// `pairs`: each key with its text, a list's key once for each item.
    private static func object(_ pairs: [(String, String)], at parent: String) -> JSONValue {
        var result = JSONValue.object([])
        for (name, items) in Dictionary(grouping: pairs, by: \.0).sorted(by: { $0.key < $1.key }) {
            guard let key = byPath[path(name, in: parent)] else { continue }
            result = inserting(json(items.map(\.1), of: key), at: name.split(separator: ".")[...], into: result)
        }
        return result
    }

    private static func json(_ texts: [String], of key: Key) -> JSONValue {
        if key.holdsHeaders { return .object(texts.map(header)) }
        if key.isRouteMap {
            return .object(texts.map(RoutePlan.pair).map { JSONMember($0.key, value($0.value, at: "\(key.path).\($0.key)")) })
        }
        let values = texts.map { value($0, at: key.path) }
        return key.isList ? .array(values) : values[0]
    }

    /// "NAME: VALUE".
    private static func header(_ line: String) -> JSONMember {
        let name = line.prefix { $0 != ":" }
        return JSONMember(String(name), .string(String(line.dropFirst(name.count + 1).drop { $0 == " " })))
    }

    private static func inserting(_ value: JSONValue, at names: ArraySlice<Substring>, into object: JSONValue) -> JSONValue {
        guard let name = names.first.map(String.init) else { return value }
        return object.updating([JSONMember(name, inserting(value, at: names.dropFirst(), into: object[name] ?? .object([])))])
    }
}
