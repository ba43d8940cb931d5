// The records about removed tenants that began as files. A backup or a returning node may still have such a file. Pure.

import PikoJSON
import PikoRecords
import PikoServerSettings

extension RecordKind {
    /// By the tenant's name. An earlier release wrote it when a tenant's file went.
    static let formerTenant = RecordKind("former-tenant")
    /// The `keysDigest` of each earlier tenant of a name.
    static let endedTenantKeys = RecordKind("ended-tenant-keys")
}

/// Those of one name.
struct RemovedFiles {
    let endedKeys: [String]
    private let name: String
    private let former: JSONValue?

    private static let keysMax = 64

    init(of name: String, in map: RecordMap) {
        self.name = name
        former = map.value(RecordKey(.formerTenant, name)).flatMap(JSONValue.init(document:))
        let ended = map.value(RecordKey(.endedTenantKeys, name)).flatMap(JSONValue.init(document:))
        endedKeys = ended?["items"]?.allStrings ?? []
    }

    /// The keys of the tenant whose file went last.
    var formerKeys: String? { former?.text("keys") }

    /// Whether a file with these keys belongs to a removed tenant.
    func includes(_ keys: String) -> Bool { formerKeys == keys || endedKeys.contains(keys) }

    /// Whether a file with these keys would get the removed tenant's routes, header values or devices.
    func leavesSomething(to keys: String) -> Bool {
        guard let former, formerKeys != keys else { return false }
        return !former.items("gifts").isEmpty || !former.items("enrolments").isEmpty
    }

    /// The operator has seen to what the removed tenant left. Its keys stay ended.
    var forgetting: [RecordChange] { former == nil ? [] : [.delete(RecordKey(.formerTenant, name))] + ending(formerKeys) }

    /// Ends the claims that carry these keys, also those that a cut-off node still has.
    func ending(_ keys: String?) -> [RecordChange] {
        guard let keys, !endedKeys.contains(keys) else { return [] }
        let items = Array((endedKeys + [keys]).suffix(Self.keysMax))
        return [.set(RecordKey(.endedTenantKeys, name), JSONValue(fields: ["items": JSONValue(strings: items)]).documentBytes)]
    }
}
