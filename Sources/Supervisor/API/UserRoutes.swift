// /api/v1/users and /api/v1/revocations: the JSON form of what `OwnerService` keeps.

import PikoJSON
import PikoOwners
import PikoReactor
import PikoRecords
import PikoServerSettings

/// The routes of users.
struct UserRoutes: APIResource {
    let owners: OwnerService

    private static let settings = ["hosts", "ports", "reach", "max_endpoints", "note", "suspended"]

    var routes: [APIRoute] {
        [
            APIRoute(get: "users", list),
            APIRoute(get: "users/*") { $0.reply(APIAnswer(json(try user($0)))) },
            APIRoute("PUT", "users/*", action: "user.put", put),
            APIRoute("PATCH", "users/*", action: "user.change", patch),
            APIRoute("DELETE", "users/*", action: "user.revoke") { request in
                try owners.end(try user(request).name) { request.reply(APIAnswer(after: $0)) }
            },
            APIRoute("POST", "users/*/invites", action: "user.invite", invite),
        ]
    }

    private func user(_ request: APIRequest) throws(APIError) -> User {
        guard let user = owners.user(named: request.name) else { throw APIError(404, "no user is called \(request.name)") }
        try request.checkConditions(revision: Self.revision(user))
        return user
    }

    private func list(_ request: APIRequest) throws {
        let query = try ListQuery(request.target.query, states: ["online", "offline", "suspended", "expired", "blocked"])
        let users = owners.users.filter { query.matches([$0.name, $0.note] + $0.hosts, state: Self.state(owners.status(of: $0))) }
        request.reply(APIAnswer(query.page(users, key: { "\($0.name)!\($0.idText)" }, json: json)))
    }

    private func put(_ request: APIRequest) throws {
        let fields = try request.fields(Self.settings + ["expires_in"])
        let defaults = JSONValue(fields: [
            "hosts": .array([]), "ports": .array([]), "reach": .array([]), "max_endpoints": .integer(10), "note": .string(""),
        ])
        let (change, lifetime) = (try Self.change(APIFields(json: defaults.updating(fields.json.allMembers))), try fields.lifetime())
        let existing = owners.user(named: request.name)
        try request.checkConditions(revision: existing.map(Self.revision))
        if let existing, Self.stored(existing).allMembers.contains(where: { defaults[$0.name] ?? $0.value != $0.value }) {
            try request.requireBody()
        }
        if existing != nil { return try owners.change(request.name, change) { answer(request, fields, after: $0) } }
        try owners.invite(request.name, change, lasting: .seconds(lifetime ?? 0)) { answer(request, fields, invite: $0, after: $1) }
    }

    private func patch(_ request: APIRequest) throws {
        let fields = try request.fields(Self.settings)
        try owners.change(try user(request).name, try Self.change(fields)) { answer(request, fields, after: $0) }
    }

    private func invite(_ request: APIRequest) throws {
        try request.checkConditions(revision: owners.user(named: request.name).map(Self.revision))
        let fields = try request.fields(Self.settings + ["expires_in"])
        try owners.invite(request.name, try Self.change(fields), lasting: .seconds(try fields.lifetime() ?? 0)) { invite, outcome in
            let detail = fields.json.updating(fields: ["jti": .string(invite.id)]).documentText
            request.reply(APIAnswer(Self.json(invite), status: 201, detail: detail, after: outcome))
        }
    }

    private func answer(_ request: APIRequest, _ fields: APIFields, invite: NewInvite? = nil, after outcome: WriteOutcome) {
        guard let user = owners.user(named: request.name) else {
            return request.reply(APIAnswer(APIError(409, "\(request.name) has just been revoked")))
        }
        let body = json(user).updating(fields: ["invite": invite.map(Self.json)])
        request.reply(APIAnswer(body, status: invite == nil ? 200 : 201, detail: fields.json.documentText, after: outcome))
    }

    private static func change(_ fields: APIFields) throws(APIError) -> UserChange {
        var change = UserChange()
        (change.hosts, change.ports, change.reach) = try (fields.list("hosts"), fields.list("ports"), fields.list("reach"))
        change.endpointsMax = try fields.number("max_endpoints", in: 1...65_536)
        (change.note, change.isSuspended) = try (fields.text("note", bytesMax: 1_024), fields.flag("suspended"))
        return change
    }

    private static func state(_ status: UserStatus) -> String {
        if status.blocked != nil { return "blocked" }
        if status.user.isSuspended { return "suspended" }
        if !status.online.isEmpty { return "online" }
        return status.user.expiry ?? .max <= StateFolder.now ? "expired" : "offline"
    }

    private static func stored(_ user: User) -> JSONValue {
        JSONValue(fields: [
            "name": .string(user.name), "id": .string(user.idText), "endpoints": JSONValue(strings: user.endpoints),
            "hosts": JSONValue(strings: user.hosts), "ports": JSONValue(strings: user.ports), "reach": JSONValue(strings: user.reach),
            "max_endpoints": .count(user.endpointsMax), "note": .string(user.note), "suspended": .bool(user.isSuspended),
        ])
    }

    private static func revision(_ user: User) -> String { APIRequest.revision(of: stored(user)) }

    private func json(_ user: User) -> JSONValue {
        let status = owners.status(of: user)
        return Self.stored(user).updating(fields: [
            "state": .string(Self.state(status)), "problem": .text(status.blocked), "online": JSONValue(strings: status.online),
            "created": .time(user.created == 0 ? nil : user.created), "expires": .time(user.expiry), "last_seen": .time(status.lastSeen),
            "revision": .string(Self.revision(user)),
        ])
    }

    private static func json(_ invite: NewInvite) -> JSONValue {
        JSONValue(fields: [
            "token": .string(invite.token), "command": .string(invite.line), "jti": .string(invite.id), "expires": .time(invite.expiry),
        ])
    }
}

/// The routes of revoked tokens.
struct RevocationRoutes: APIResource {
    let owners: OwnerService

    var routes: [APIRoute] { [APIRoute(get: "revocations", list), APIRoute("POST", "revocations", action: "token.revoke", revoke)] }

    private func list(_ request: APIRequest) throws {
        let query = try ListQuery(request.target.query)
        let page = query.page(
            owners.revocations.filter { query.matches([$0.entry.value, $0.entry.tenant]) },
            key: { "\($0.entry.part == .id ? "jti" : "sub"):\($0.entry.tenant):\($0.entry.value)" },
            json: { Self.json($0.entry, isFinal: $0.isFinal) })
        request.reply(APIAnswer(page))
    }

    private func revoke(_ request: APIRequest) throws {
        let fields = try request.fields(["jti", "sub", "tenant"])
        let (id, subject) = try (fields.text("jti"), fields.text("sub"))
        guard let value = id ?? subject, id == nil || subject == nil else { throw APIError(field: "jti", "give either jti or sub") }
        // Tenants may use the same names, and a revocation is final, so a forgotten tenant must not mean all.
        guard let tenant = try fields.text("tenant"), !tenant.isEmpty else {
            throw APIError(field: "tenant", "give a tenant's name, or * for your own tokens and those of all tenants")
        }
        let entry = Revocation(id == nil ? .subject : .id, value, tenant: tenant == "*" ? "" : tenant)
        try owners.revoke(entry) { outcome in
            request.reply(APIAnswer(Self.json(entry, isFinal: true), status: 201, detail: fields.json.documentText, after: outcome))
        }
    }

    private static func json(_ entry: Revocation, isFinal: Bool) -> JSONValue {
        JSONValue(fields: [
            "jti": .text(entry.part == .id ? entry.value : nil), "sub": .text(entry.part == .subject ? entry.value : nil),
            "tenant": .text(entry.tenant.isEmpty ? nil : entry.tenant), "read_only": .bool(!isFinal),
        ])
    }
}

extension APIError {
    /// What a handler has thrown.
    init(_ error: any Error) {
        guard let refusal = error as? OwnerError else {
            self = error as? APIError ?? APIError(500, "\(error)")
            return
        }
        let status: UInt16 = refusal.kind == .invalid ? 400 : refusal.kind == .unknown ? 404 : 409
        self = refusal.field.isEmpty ? APIError(status, refusal.message) : APIError(status, field: refusal.field, refusal.message)
    }
}
