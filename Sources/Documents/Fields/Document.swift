// A document lists its fields once. That list gives its JSON, its checks, its OpenAPI schema and its flags.

package import PikoJSON

/// A JSON object with typed fields. Reading skips what it does not understand, because the writer may have another version.
package protocol Document: FieldValue {
    /// Its name in the OpenAPI document. By default, the type's name without "Document".
    static var schemaName: String { get }

    init()

    /// Names each field, in the order of the JSON.
    mutating func map(_ fields: inout Fields)
}

/// A document that a user sends. Reading refuses unknown fields and invalid values.
package protocol RequestDocument: Document {
    /// Fields that only answers have. They are ignored, so that an answer can be sent back.
    static func readOnlyFields(in request: JSONValue) -> [String]
}

extension Document {
    package static var schemaName: String {
        let name = "\(Self.self)"
        return name.hasSuffix("Document") ? String(name.dropLast("Document".count)) : name
    }

    package static var fields: [Field] {
        var document = Self()
        var fields = Fields(.describe)
        document.map(&fields)
        return fields.described
    }

    /// Missing and invalid fields keep their defaults.
    package init(_ json: JSONValue) {
        self.init()
        var fields = Fields(.read(json))
        map(&fields)
    }

    package init(json: JSONValue, for field: Field) throws(Refusal) {
        guard case .object = json else { throw field.refusal("must be an object") }
        self.init(json)
    }

    package var json: JSONValue {
        var document = self
        var fields = Fields(.write)
        document.map(&fields)
        return .object(fields.written)
    }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        schemas.add(schemaName, fields, isRequest: false)
    }
}

extension RequestDocument {
    package static func readOnlyFields(in request: JSONValue) -> [String] { [] }

    package init(checking json: JSONValue) throws(Refusal) { try self.init(json: json, for: Field("body", Self.self)) }

    package init(json: JSONValue, for field: Field) throws(Refusal) {
        guard case .object(let members) = json else { throw field.refusal("must be an object") }
        let known = Self.fields.map(\.name)
        let accepted = Set(known + Self.readOnlyFields(in: json))
        if let unknown = members.first(where: { !accepted.contains($0.name) }) {
            throw Refusal(field: unknown.name, "is unknown; the fields are \(known.joined(separator: ", "))")
        }
        self.init()
        var fields = Fields(.check(json))
        map(&fields)
        if let refusal = fields.refusal { throw refusal }
    }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        schemas.add(schemaName, fields, isRequest: true)
    }
}

/// The request of an operation that takes no fields.
package struct NoInput: Document {
    package init() {}

    package mutating func map(_ fields: inout Fields) {}
}
