// Finds and replaces the keys in a tenant's settings. Pure.

import PikoJSON
import PikoServerSettings

extension AuthConfig {
    /// The first one signs.
    var secrets: [String] { [hmacSecretKey] + extraSecrets }
}

extension StoredTenant {
    private static let keySections = ["auth", "proxy_auth"]

    /// The secrets that a public tenant's clients need again when it turns private.
    var dormantSecrets: [String] {
        (settings.dormant?.allMembers ?? []).flatMap { member in member.value.string.map { [$0] } ?? member.value.allStrings }
    }

    /// The settings whose private keys only the tenant has.
    var ownKeys: [String] {
        let fields = fields
        let paths = Self.keySections.flatMap { section in ["rsa_public_key", "ecdsa_public_key", "jwks"].map { "\(section).\($0)" } }
        return paths.filter { fields[$0] != nil }
    }

    /// Drops the extra secrets, and keeps every other setting.
    func replacingSecrets(with newSecret: () -> String) -> StoredTenant {
        var tenant = self
        for section in Self.keySections {
            let path = "\(section).hmac_secret_key"
            guard let secret = fields[path], secret != .string("") else { continue }
            tenant.fields[path] = .string(newSecret())
            tenant.fields["\(section).extra_hmac_secret_keys"] = nil
        }
        return tenant
    }
}
