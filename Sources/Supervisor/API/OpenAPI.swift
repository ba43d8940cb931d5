// Writes /api/v1/openapi.json from the table of operations and the fields of their documents. Does no I/O.

import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON

/// The description of the API.
struct OpenAPI {
    private var schemas = Schemas()
    private var paths = JSONValue.object([])

    init(_ operations: [Operation]) {
        for operation in operations where operation.role < .controlSocket {
            guard case .api(let method, let path) = operation.route else { continue }
            let member = JSONMember(method.lowercased(), describe(operation, method: method, path: path))
            let item = (paths["/" + path] ?? .null).updating([member])
            paths = paths.updating([JSONMember("/" + path, item)])
        }
    }

    var json: JSONValue {
        let info = JSONValue(fields: [
            "title": .string("Piko"),
            "version": .string("1"),
            "description": .string("Manages a Piko cluster through the admin port of any node. Changes need an admin key."),
        ])
        let credentials = JSONValue(fields: [
            "adminKey": Self.bearer("From piko server admin-key NAME."),
            "adminToken": Self.bearer("A token for admin.auth. It can only read."),
        ])
        return JSONValue(fields: [
            "openapi": .string("3.1.0"),
            "info": info,
            "servers": .array([JSONValue(fields: ["url": .string(String(APICall.root.dropLast()))])]),
            "security": .array([Self.needing("adminKey")]),
            "paths": paths,
            "components": JSONValue(fields: ["securitySchemes": credentials, "schemas": schemas.json]),
        ])
    }

    private static func bearer(_ help: String) -> JSONValue {
        JSONValue(fields: ["type": .string("http"), "scheme": .string("bearer"), "description": .string(help)])
    }

    private static func needing(_ credential: String) -> JSONValue { .object([JSONMember(credential, .array([]))]) }

    private mutating func describe(_ operation: Operation, method: String, path: String) -> JSONValue {
        var parameters = operation.parameters.map { parameter($0.field, in: $0.place.rawValue) }
        if path.contains("{") { parameters.insert(parameter(Field("name", String.self), in: "path"), at: 0) }
        let isChange = operation.action != nil
        let responses = JSONValue(fields: [
            "200": body(operation.answer, "Done."),
            "201": isChange && ["PUT", "POST"].contains(method) ? body(operation.answer, "Created.") : nil,
            "202": isChange ? body(operation.answer, "A live node lacks the change.") : nil,
            "default": body(ErrorDocument.self, "A status from 400 to 499 means that nothing has changed."),
        ])
        let readers = JSONValue.array([Self.needing("adminKey"), Self.needing("adminToken"), .object([])])
        return JSONValue(fields: [
            "operationId": .string(operation.id),
            "summary": .string(operation.summary),
            "security": operation.role < .admin ? readers : nil,
            "parameters": parameters.isEmpty ? nil : .array(parameters),
            "requestBody": operation.request == NoInput.self ? nil : body(operation.request, nil),
            "responses": responses,
        ])
    }

    private mutating func parameter(_ field: Field, in place: String) -> JSONValue {
        JSONValue(fields: [
            "name": .string(field.name),
            "in": .string(place),
            "required": .bool(place == "path"),
            "schema": schemas.schema(of: field),
        ])
    }

    private mutating func body(_ type: any FieldValue.Type, _ help: String?) -> JSONValue {
        let media = JSONValue(fields: ["schema": schemas.schema(of: Field("body", type))])
        return JSONValue(fields: ["description": help?.json, "content": JSONValue(fields: ["application/json": media])])
    }
}
