// Decides whether a record may take a tenant over from its file, with its totals, claims and devices. Only without a domain. Pure.

import PikoConfig
import PikoDocuments
import PikoRecords
import PikoServerSettings

/// The file's key proves that both are the same customer.
enum TenantAdoption {
    static func readOnly(_ name: String) -> Refusal {
        let remedy = "change that file, or adopt the tenant by putting the file's settings with its keys"
        return Refusal(.conflict, field: "name", "a configuration file defines \(name), so it is read-only here; \(remedy)")
    }

    /// Throws unless the tokens of agents and clients stay valid when the file goes.
    static func check(_ tenant: TenantConfig, against file: TenantConfig) throws(Refusal) {
        guard tenant.auth.mainKeys == file.auth.mainKeys else { throw readOnly(file.id) }
        if tenant.isPublic || file.isPublic || tenant.proxyAuth.mainKeys == file.proxyAuth.mainKeys { return }
        let remedy = file.proxyAuth.isEnabled ? "use the file's key" : "first give the file a key, and give its clients new tokens"
        throw Refusal(.conflict, field: "proxy_auth", "the tokens of the tenant's clients would stop working; \(remedy)")
    }

    /// Gives later files of the name another ID, so that the adopted tenant's listed devices and totals end with it.
    static func tombstone(of tenant: StoredTenant) -> RecordChange {
        .set(RecordKey(.tenantFileID, tenant.name), Array((RecordMap.fileIDPrefix + tenant.id).utf8))
    }

    static func advice(_ name: String) -> String {
        "its file stays in force until you remove it from every node; \(name) then keeps its connections, totals, claims and devices"
    }
}
