// The keys that the files of one tenant's name have had. A backup or a returning node may still have such a file. Does no I/O.

import PikoRecords
import PikoServerSettings

extension RecordKind {
    /// Digests of the keys that a tenant's file had before its present ones, by the tenant's name.
    static let replacedTenantKeys = RecordKind("replaced-tenant-keys")
    /// The same for all keys of the name's earlier tenants.
    static let endedTenantKeys = RecordKind("ended-tenant-keys")
}

/// Each `keys` is a digest from `TenantIdentities.keys`.
struct TenantKeyHistory {
    private let map: RecordMap
    private let replaced: RecordKey
    private let ended: RecordKey

    private static let keysMax = 64

    init(of tenant: String, in map: RecordMap) {
        self.map = map
        replaced = RecordKey(.replacedTenantKeys, tenant)
        ended = RecordKey(.endedTenantKeys, tenant)
    }

    func hasEnded(_ keys: String) -> Bool { map.list(ended).contains(keys) }

    func wasReplaced(_ keys: String) -> Bool { map.list(replaced).contains(keys) }

    /// The operator has written a file. It may go back to ended keys, as after a typing mistake.
    func writing(_ keys: String, over before: String?) -> [RecordChange] {
        var changes: [RecordChange] = hasEnded(keys) ? [.list(ended, map.list(ended).filter { $0 != keys })] : []
        if let before, !hasEnded(before), !map.list(replaced).contains(before) {
            changes.append(.list(replaced, (map.list(replaced) + [before]).suffix(Self.keysMax)))
        }
        return changes
    }

    /// Another tenant has got the name.
    func tombstone(_ keys: String, for successor: String) -> [RecordChange] {
        let added = (map.list(replaced) + [keys]).filter { !hasEnded($0) }
        let all = (map.list(ended) + added).filter { $0 != successor }
        return [.list(ended, all.suffix(Self.keysMax)), .delete(replaced)]
    }

    /// Whether it comes from the file of an earlier tenant.
    static func isOutdated(_ tenant: TenantConfig, in map: RecordMap) -> Bool {
        guard tenant.source == .file, map.value(RecordKey(.endedTenantKeys, tenant.id)) != nil else { return false }
        return Self(of: tenant.id, in: map).hasEnded(TenantIdentities.keys(of: tenant))
    }

    /// The agents of an earlier tenant must neither connect nor claim.
    static func suspendingOutdated(_ config: ServerConfig, in map: RecordMap) -> ServerConfig {
        if map.count(of: .endedTenantKeys) == 0 { return config }
        var result = config
        for (index, tenant) in config.upstream.tenants.enumerated() where tenant.isFromFile && isOutdated(tenant, in: map) {
            result.upstream.tenants[index].isSuspended = true
        }
        return result
    }
}
