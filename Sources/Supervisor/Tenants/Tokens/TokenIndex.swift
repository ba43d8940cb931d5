// Indexes the tokens' records by tenant, and keeps them within their bounds. Pure.
//
// No record is ever deleted, because a tombstone would take room too. At a bound, a new token takes over the record of a dead one.

import PikoDocuments
import PikoJSON
import PikoRecords

struct TokenIndex {
    struct Limits {
        var perTenant = 512
        var shortLivedPerTenant = 32
        var total = 20_000
        var bytes = 16 << 20
    }

    /// Where a token's record can go.
    enum Room: Equatable {
        case free
        case inPlaceOf(RecordKey)
        case full
    }

    var limits = Limits()
    private(set) var byOwner: [TokenOwner: [RecordKey: TokenRecord]] = [:]
    private var index: [RecordKey: (owner: TokenOwner, bytes: Int)] = [:]
    private var bytes = 0

    var count: Int { index.count }

    mutating func follow(_ keys: [RecordKey], in map: RecordMap) {
        for key in keys where key.kind == .tenantToken {
            if let old = index.removeValue(forKey: key) {
                bytes -= old.bytes
                byOwner[old.owner]?[key] = nil
                if byOwner[old.owner]?.isEmpty == true { byOwner[old.owner] = nil }
            }
            guard let value = map.value(key) else { continue }
            let record = TokenRecord(JSONValue(document: value) ?? .null)
            byOwner[record.owner, default: [:]][key] = record
            index[key] = (record.owner, value.count)
            bytes += value.count
        }
    }

    /// `isDead` judges the records of the new token's tenant. Other tenants lose a record only if they are gone.
    func room(for new: TokenRecord, isDead: (TokenRecord) -> Bool, isGone: (TokenOwner) -> Bool) -> Room {
        let excessBytes = bytes + new.json.documentBytes.count - limits.bytes
        func reuse(_ records: [RecordKey: TokenRecord], where isUnused: (TokenRecord) -> Bool) -> Room {
            // Each process has its own order, so two nodes seldom take the same record at once.
            let found = records.first { (index[$0.key]?.bytes ?? 0) >= excessBytes && isUnused($0.value) }
            return found.map { .inPlaceOf($0.key) } ?? .full
        }

        let own = byOwner[new.owner] ?? [:]
        if new.token.isShortLived {
            let shortLived = own.filter { $0.value.token.isShortLived }
            if shortLived.count >= limits.shortLivedPerTenant { return reuse(shortLived, where: isDead) }
        }
        if own.count >= limits.perTenant { return reuse(own, where: isDead) }
        if count < limits.total, excessBytes <= 0 { return .free }
        for (owner, records) in byOwner where isGone(owner) {
            let room = reuse(records) { _ in true }
            if room != .full { return room }
        }
        return reuse(own, where: isDead)
    }
}
