// Admin keys: random secrets that may change the cluster. A record's name is the key's SHA-256, so no node stores a key.
//
// Only the control socket manages them. Otherwise a stolen key could make others that outlive its revocation.

import PikoAuthentication
import PikoBase
import PikoControl
import PikoCrypto
import PikoDocuments
import PikoFeatureSeam
import PikoHelperJobs
import PikoJSON
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoText

extension RecordKind {
    static let adminKey = RecordKind("admin-key")
}

/// The part of the record store that operations use.
protocol RecordKeeping {
    func value(_ key: RecordKey) -> [UInt8]?
    func records(of kind: RecordKind) -> [Record]
    func write(_ changes: [RecordChange], isBestEffort: Bool, done: @escaping (WriteOutcome) -> Void)
}

extension RecordStore: RecordKeeping {}

/// Checks, makes, lists and revokes keys.
struct AdminKeys: OperationSource {
    /// A record's value. Its times are seconds since 1970.
    private struct Entry: Document {
        var key = RecordKey(.adminKey, "")
        var name = ""
        var created: UInt64 = 0
        var expiry: UInt64?
        var maker: String?
        var mayDeploy: Bool?

        var id: String { String(key.name.prefix(8)) }

        mutating func map(_ fields: inout Fields) {
            fields.map("name", &name)
            fields.map("created", &created)
            fields.optional("expires", &expiry)
            fields.optional("created_by", &maker)
            fields.optional("deploy", &mayDeploy)
        }

        var document: AdminKeyDocument {
            var document = AdminKeyDocument()
            document.name = name
            document.id = id
            document.created = DateTime(unixSeconds: created)
            document.expires = expiry.map(DateTime.init(unixSeconds:))
            document.createdBy = maker
            document.mayDeploy = mayDeploy == true
            return document
        }
    }

    let store: any RecordKeeping
    /// Says where a new key can be used.
    let addAddress: (inout NewAdminKey) -> Void

    private static let countMax = 1_000
    private static let day: UInt64 = 86_400

    var operations: [Operation] {
        let one = "admin-keys/{name}"
        return [
            Operation("listAdminKeys", .get("admin-keys"), for: .controlSocket, "List the keys.", run: list),
            Operation("createAdminKey", .post(one), for: .controlSocket, audit: "admin_key.create", "Make a key.", run: create),
            Operation("revokeAdminKey", .delete(one), for: .controlSocket, audit: "admin_key.revoke", "Revoke a key.", run: revoke),
        ]
    }

    /// Nil unless the key is valid.
    func author(of secret: String, at now: UnixTime) -> Caller? {
        guard let entry = validEntry(Self.key(of: secret), at: now) else { return nil }
        return Caller(role: entry.mayDeploy == true ? .deployer : .admin, author: "key \(entry.name) (\(entry.id))", keyMaker: entry.maker)
    }

    func filter(at now: UnixTime) -> AdminKeyFilter { AdminKeyFilter(digests: entries(at: now).map(\.key.name)) }

    static func id(of secret: String) -> String { Entry(key: key(of: secret)).id }

    private static func key(of secret: String) -> RecordKey { RecordKey(.adminKey, Hex.encode(SHA256.hash(secret))) }

    private func validEntry(_ key: RecordKey, at now: UnixTime) -> Entry? {
        guard let json = store.value(key).flatMap(JSONValue.init(document:)) else { return nil }
        var entry = Entry(json)
        entry.key = key
        if let expiry = entry.expiry, expiry <= now.seconds { return nil }
        return entry
    }

    private func entries(at now: UnixTime) -> [Entry] { store.records(of: .adminKey).compactMap { validEntry($0.key, at: now) } }

    private func list(_ call: Call<NoInput, Page<AdminKeyDocument>>) throws {
        let query = try ListQuery(call.query)
        let found = entries(at: call.now).filter { query.matches([$0.name]) }
        call.reply(query.page(found, key: { "\($0.name) \($0.id)" }, document: { $0.document }))
    }

    private func create(_ call: Call<AdminKeyRequest, NewAdminKey>) throws {
        guard call.name.utf8.count <= 63, call.name.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-_.@") }) else {
            throw Refusal(field: "name", "use 1 to 63 letters, digits and the characters - _ . @")
        }
        guard entries(at: call.now).count < Self.countMax else {
            throw Refusal(.conflict, "there are \(Self.countMax) admin keys; revoke some")
        }
        let secret = AdminKeyText.prefix + NewToken.secret(of: Random.bytes(32))
        let expiry = call.input.lifetime.expiry(from: call.now)
        let maker = call.caller.author == AuditLog.controlSocket ? nil : call.caller.author
        var entry = Entry(key: Self.key(of: secret), name: call.name, created: UInt64(call.now.seconds), expiry: expiry, maker: maker)
        if call.input.mayDeploy == true { entry.mayDeploy = true }
        var answer = NewAdminKey()
        answer.key = secret
        answer.expires = entry.document.expires
        addAddress(&answer)
        // A key for a few hours is useful even on a node that stores nothing.
        let isBrief = expiry != nil && call.input.lifetime.duration <= .days(1)
        let change = RecordChange.set(entry.key, entry.json.documentBytes, expires: expiry.map { $0 + Self.day })
        let line = AuditEntry(detail: entry.mayDeploy == true ? "\(entry.id) deploy" : entry.id)
        store.write([change], isBestEffort: isBrief) { call.reply(answer, isNew: true, audit: line, after: $0) }
    }

    private func revoke(_ call: Call<NoInput, DoneDocument>) throws {
        let found = entries(at: call.now).filter { $0.name == call.name || $0.id == call.name }
        if found.isEmpty { throw Refusal(.unknown, "no admin key is called \(call.name); list them with piko server admin-key") }
        store.write(found.map { .end($0.key) }, isBestEffort: false) { outcome in
            call.reply(audit: AuditEntry(detail: found.map(\.id).joined(separator: " ")), after: outcome)
        }
    }
}
