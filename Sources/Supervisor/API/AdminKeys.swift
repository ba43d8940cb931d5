// Admin keys: random secrets that may change the cluster. A record's name is the key's SHA-256, so no node stores a key.
//
// Only the control socket manages them. Otherwise a stolen key could make others that outlive its revocation.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoCrypto
import PikoJSON
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText

extension RecordKind {
    static let adminKey = RecordKind("admin-key")
}

/// Checks, makes, lists and revokes keys.
struct AdminKeys: APIResource {
    private struct Entry {
        let key: RecordKey
        let json: JSONValue

        var name: String { json.text("name") }
        var expiry: UInt64? { json["expires"] == nil ? nil : UInt64(json.number("expires")) }
        /// Tells apart the keys of one name.
        var id: String { String(key.name.prefix(8)) }

        /// Returns nil unless the key is valid now.
        init?(_ record: Record) {
            guard let json = record.value.flatMap(JSONValue.init(document:)) else { return nil }
            (key, self.json) = (record.key, json)
            if expiry ?? .max <= StateFolder.now { return nil }
        }
    }

    private let parts: NodeParts
    private let lifecycle: Lifecycle

    private static let countMax = 1_000
    private static let day: UInt64 = 86_400

    init(_ parts: NodeParts, lifecycle: Lifecycle) { (self.parts, self.lifecycle) = (parts, lifecycle) }

    var routes: [APIRoute] {
        [
            APIRoute(get: "admin-keys", for: .controlSocket, list),
            APIRoute("POST", "admin-keys/*", action: "admin_key.create", for: .controlSocket, create),
            APIRoute("DELETE", "admin-keys/*", action: "admin_key.revoke", for: .controlSocket, revoke),
        ]
    }

    /// The audit log's name for the key's holder.
    func author(of secret: String) throws(APIError) -> String {
        guard let entry = parts.records[Self.key(of: secret)].flatMap(Entry.init) else {
            throw APIError(401, "the admin key is unknown, expired or revoked")
        }
        return "key \(entry.name) (\(entry.id))"
    }

    private static func key(of secret: String) -> RecordKey { RecordKey(.adminKey, Hex.encode(SHA256.hash(secret))) }

    private var entries: [Entry] { parts.records.records(of: .adminKey).compactMap(Entry.init) }

    private func list(_ request: APIRequest) throws {
        let query = try ListQuery(request.target.query)
        func json(_ entry: Entry) -> JSONValue {
            JSONValue(fields: [
                "name": .string(entry.name), "id": .string(entry.id), "created": .time(UInt64(entry.json.number("created"))),
                "expires": .time(entry.expiry),
            ])
        }
        request.reply(APIAnswer(query.page(entries.filter { query.matches([$0.name]) }, key: { "\($0.name) \($0.id)" }, json: json)))
    }

    private func create(_ request: APIRequest) throws {
        guard request.name.utf8.count <= 63, request.name.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-_.@") }) else {
            throw APIError(field: "name", "use 1 to 63 letters, digits and the characters - _ . @")
        }
        let lifetime = try request.fields(["expires_in"]).lifetime()
        guard entries.count < Self.countMax else { throw APIError(409, "there are \(Self.countMax) admin keys; revoke some") }
        let (secret, now) = (APICall.keyPrefix + NewToken.secret(of: Random.bytes(32)), StateFolder.now)
        let (key, expiry) = (Self.key(of: secret), lifetime.map { now + $0 })
        let stored = JSONValue(fields: ["name": .string(request.name), "created": .count(now), "expires": expiry.map { .count($0) }])
        let answer = JSONValue(fields: [
            "key": .string(secret), "expires": .time(expiry), "admin_addr": .text(parts.ports.addresses(.admin).first?.description),
            "admin_tls": .bool(lifecycle.setup.config.admin.tls.isEnabled), "domain": .string(lifecycle.setup.config.server.domain),
        ])
        // A key for a few hours is useful even on a node that stores nothing.
        let change = RecordChange.set(key, stored.documentBytes, expires: expiry.map { $0 + Self.day })
        parts.records.write([change], isBestEffort: lifetime ?? .max <= Self.day) { outcome in
            request.reply(APIAnswer(answer, status: 201, detail: String(key.name.prefix(8)), after: outcome))
        }
    }

    private func revoke(_ request: APIRequest) throws {
        let found = entries.filter { $0.name == request.name || $0.id == request.name }
        if found.isEmpty { throw APIError(404, "no admin key is called \(request.name); list them with piko server admin-key") }
        parts.records.write(found.map { .end($0.key) }) { outcome in
            request.reply(APIAnswer(detail: found.map(\.id).joined(separator: " "), after: outcome))
        }
    }
}
