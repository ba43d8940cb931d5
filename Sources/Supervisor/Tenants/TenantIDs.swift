// What a tenant's totals, devices and claims belong to, also if it began as a file. Pure.

import PikoFeatureSeam
import PikoJSON
import PikoRecords
import PikoServerSettings

extension RecordKind {
    /// By the tenant's name. It changes when a tenant that began as a file is removed.
    static let tenantFileID = RecordKind("tenant-file-id")
}

extension RecordMap {
    static let fileIDPrefix = "file-"

    /// Empty for the first file of a name.
    func fileID(ofTenant name: String) -> String { String(decoding: value(RecordKey(.tenantFileID, name)) ?? [], as: UTF8.self) }

    /// What totals and lists of devices belong to.
    func id(of tenant: TenantConfig) -> String {
        if tenant.isAdopted { return tenant.adoptedFileID }
        return tenant.source == .file ? fileID(ofTenant: tenant.id) : tenant.ownerID
    }
}

extension TenantConfig {
    /// Stored claims and recipients hold this digest of its agents' keys.
    var keysDigest: String { JSONValue(strings: auth.mainKeys).revision }
}
