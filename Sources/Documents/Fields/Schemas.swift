// JSON Schema, as OpenAPI 3.1 uses it.

package import PikoJSON

/// Collects the named schemas of an OpenAPI document.
package struct Schemas {
    private var named: [String: JSONValue] = [:]

    package init() {}

    package var json: JSONValue { .object(named.sorted { $0.key < $1.key }.map { JSONMember($0.key, $0.value) }) }

    /// Returns a reference to the schema.
    package mutating func add(_ name: String, _ schema: JSONValue) -> JSONValue {
        named[name] = schema
        return JSONValue(fields: ["$ref": .string("#/components/schemas/\(name)")])
    }

    mutating func add(_ name: String, _ fields: [Field], isRequest: Bool) -> JSONValue {
        var properties: [JSONMember] = []
        for var field in fields {
            if !isRequest { field.limits = nil }
            properties.append(JSONMember(field.name, schema(of: field)))
        }
        return add(name, Self.object(properties, required: fields.filter(\.isRequired).map(\.name), isClosed: isRequest))
    }

    package mutating func schema(of field: Field) -> JSONValue { Self.described(field.type.schema(for: field, in: &self), field.help) }

    package static func type(_ name: String, _ keywords: KeyValuePairs<String, JSONValue?> = [:]) -> JSONValue {
        JSONValue(fields: ["type": .string(name)]).updating(fields: keywords)
    }

    static func object(_ properties: [JSONMember], required: [String], isClosed: Bool) -> JSONValue {
        type("object").updating(fields: [
            "required": required.isEmpty ? nil : required.json,
            "additionalProperties": isClosed ? .bool(false) : nil,
            "properties": .object(properties),
        ])
    }

    static func described(_ schema: JSONValue, _ help: String) -> JSONValue {
        schema.updating(fields: ["description": help.isEmpty ? nil : .string(help)])
    }

    static func nullable(_ schema: JSONValue) -> JSONValue {
        guard let name = schema["type"]?.string, schema["enum"] == nil else {
            return JSONValue(fields: ["oneOf": .array([schema, type("null")])])
        }
        return schema.updating(fields: ["type": [name, "null"].json])
    }
}
