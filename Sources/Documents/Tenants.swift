// Tenants. Their settings are the keys of a tenant file, which `TenantKeys` describes.

package import PikoJSON

/// What a request sets beside the keys of a tenant file.
package struct TenantRemarks: RequestDocument {
    package var note: String?
    package var isSuspended: Bool?

    package static func readOnlyFields(in request: JSONValue) -> [String] { request.allMembers.map(\.name) }

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.optional("note", &note, limits: .bytes(1_024), "A remark for other operators.")
        fields.optional("suspended", &isSuspended, "Closes the tenant's connections. Stays as it is if left out.")
    }
}

/// All settings of a tenant.
package struct TenantSettings: FieldValue {
    package let json: JSONValue

    package init(_ json: JSONValue) { self.json = json }

    package init(json: JSONValue, for field: Field) throws(Refusal) {
        guard case .object = json else { throw field.refusal("must be an object") }
        self.json = json
    }

    /// Takes the settings out of a whole tenant that a client has read and sent back. That has the note and the domains twice, so the
    /// outer ones count only if they differ from `current`.
    package func unwrapped(current: TenantSummary?) throws(Refusal) -> JSONValue {
        let known = TenantSummary.fields.map(\.name)
        guard let inner = TenantSummary(json).settings?.json else { return json }
        if let stray = json.allMembers.first(where: { !known.contains($0.name) }) {
            throw Refusal(field: stray.name, "must be inside settings")
        }
        let before = (current ?? TenantSummary()).json
        return inner.updating(json.allMembers.filter { ["note", "domains", "suspended"].contains($0.name) && $0.value != before[$0.name] })
    }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        let schema = TenantKeys.schema(isPatch: false, in: &schemas)
        return schemas.add("TenantSettings", schema)
    }
}

/// A JSON merge patch of a tenant's settings.
package struct TenantChange: FieldValue {
    package let json: JSONValue

    package init(json: JSONValue, for field: Field) { self.json = json }

    package static func schema(for field: Field, in schemas: inout Schemas) -> JSONValue {
        let schema = TenantKeys.schema(isPatch: true, in: &schemas)
        return schemas.add("TenantChange", schema)
    }
}

/// A tenant as users see it.
package struct TenantSummary: ChangeAnswer {
    package enum State: String, FieldWord {
        case online, offline, suspended, blocked
    }

    package var name = ""
    package var id: String?
    package var state = State.offline
    package var problem: String?
    package var isReadOnly = false
    package var isSuspended = false
    package var domains: [String] = []
    package var endpointsOnline = 0
    package var note = ""
    package var created: DateTime?
    package var revision = ""
    package var settings: TenantSettings?
    package var reachedBy: [ReachDocument]?
    package var omitted: [String]?
    package var unguarded: [String]?
    package var receipt = Receipt()

    package static let schemaName = "Tenant"

    package init() {}

    package mutating func map(_ fields: inout Fields) {
        fields.map("name", &name)
        fields.map("id", &id, "Random. Null for a tenant from a file.")
        fields.map("state", &state)
        fields.map("problem", &problem, "Why the stored settings are not in effect at this node.")
        fields.map("read_only", &isReadOnly, "A file defines the tenant.")
        fields.map("suspended", &isSuspended)
        fields.map("domains", &domains)
        fields.map("endpoints_online", &endpointsOnline, "In the whole cluster.")
        fields.map("note", &note)
        fields.map("created", &created)
        fields.map("revision", &revision, "The ETag without its quotes.")
        fields.optional("settings", &settings, "With masked secrets. Only for admin keys, and in lists only on request.")
        fields.optional("reached_by", &reachedBy, "The users who may reach it now, if any. Only from getTenant, and at most 1000 items.")
        fields.optional("omitted", &omitted, "Only in a dry run: the guards that would go because the settings leave them out.")
        fields.optional("unguarded", &unguarded, "Only in a dry run: the endpoint patterns that would lose a guard, connected or not.")
        receipt.map(&fields)
    }
}
