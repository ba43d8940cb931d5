// The record of one token that a node has signed for a tenant. It holds no secret, and no worker gets it. Pure.

import PikoAuthentication
import PikoCrypto
import PikoDocuments
import PikoHelperJobs
import PikoJSON
import PikoRecords
import PikoServerSettings
import PikoText

extension RecordKind {
    /// The name is random, and passes to another token when `TokenIndex` reuses the record.
    static let tenantToken = RecordKind("tenant-token")
}

/// One tenant. A later tenant of the same name has another ID.
struct TokenOwner: Hashable {
    let name: String
    let id: String
}

struct TokenRecord: Document {
    var token = ListedToken()
    var tenantID = ""
    /// The digest of the secret that signed the token.
    var keyDigest = ""

    mutating func map(_ fields: inout Fields) {
        token.map(&fields)
        fields.map("tenant_id", &tenantID)
        fields.map("key_mark", &keyDigest)
    }

    static func digest(ofSecret secret: String) -> String { Hex.encode(SHA256.hash(Array("piko token list\n\(secret)".utf8)).prefix(4)) }

    var owner: TokenOwner { TokenOwner(name: token.tenant, id: tenantID) }
}

extension ListedToken {
    var life: Duration? { expires.map { $0.time - created.time } }

    /// Programs make such tokens in large numbers, and replace them by themselves.
    var isShortLived: Bool { life.map { $0 < .days(1) } ?? false }

    var warningTime: UnixTime? {
        guard let expires, let life else { return nil }
        return expires.time - Duration.seconds(ExpiryWarning.problemLead(life: UInt64(clamping: life.components.seconds)))
    }

    func isExpiring(at now: UnixTime) -> Bool { warningTime.map { $0 <= now } ?? false }

    func hasExpired(at now: UnixTime) -> Bool { expires.map { $0.time <= now } ?? false }

    /// Each of these ends the token.
    var revocations: [Revocation] {
        var entries = [tenant, ""].map { Revocation(.id, id, tenant: $0) }
        if let claim = role == .enrolment ? FleetKeys.enrolmentSubjectPrefix + id : subject {
            entries += [tenant, ""].map { Revocation(.subject, claim, tenant: $0) }
        }
        return entries
    }
}
