// Which settings decide who gets in. `GuardSettingsTests` classifies every key, and checks that each guard is known everywhere. Pure.

import PikoConfig
import PikoNodeState
import PikoServerSettings

/// The guards besides the rules.
enum GuardSettings {
    /// A node that can't apply a change of these closes all endpoints.
    static let closingAllEndpoints = [
        "proxy.auth", "proxy.access", "proxy.public_http", "proxy.tls.client_cas", "upstream.auth", "upstream.tenants", "login",
        TokenIssuer.key,
    ]
    private static let sections = closingAllEndpoints + ["admin.auth", "proxy.refuse_http_to_tcp"]
    /// These also occur in each of `proxy.ports`, and in a tenant's settings.
    private static let suffixes = ["access.allow", "access.deny", "tls.client_cas", ".tenants"]

    static func contains(_ key: String) -> Bool { SettingValues.isKey(key, in: sections) || suffixes.contains(where: key.hasSuffix) }

    /// Warnings about the changed guards that `LostGuards` does not list, because they concern no single endpoint.
    static func warnings(from old: ServerConfig, to new: ServerConfig) -> [String] {
        var found: [String] = []
        if old.admin.auth.isEnabled, !new.admin.auth.isEnabled {
            found.append("admin.auth: is removed, so the admin port asks for no token")
        }
        if !old.upstream.tls.clientAuthorities.isEmpty, new.upstream.tls.clientAuthorities.isEmpty {
            found.append("upstream.tls.client_cas: is removed, so agents need no client certificate")
        }
        if agentsNeedToken(old), !agentsNeedToken(new) {
            let key = old.upstream.auth.isEnabled ? "upstream.auth" : "upstream.tenants"
            found.append("\(key): is removed, so agents need no token")
        }
        if let before = old.rules.providers.first?.id, let after = new.rules.providers.first?.id, before != after {
            found.append("login.providers: \(after) is now the first, so it vouches for users and agents' visitors in place of \(before)")
        }
        for issuer in old.rules.issuers {
            let successor = new.rules.issuers.first { $0.id == issuer.id }
            if successor == nil {
                found.append("\(TokenIssuer.key): \(issuer.id) is removed, so the rules that still name it answer 503")
            } else if successor?.auth.issuer != issuer.auth.issuer || successor?.auth.mainKeys != issuer.auth.mainKeys {
                found.append("\(TokenIssuer.key): \(issuer.id) has another issuer or key set, so its rules admit other tokens")
            }
        }
        return found
    }

    private static func agentsNeedToken(_ config: ServerConfig) -> Bool {
        config.upstream.auth.isEnabled || !config.upstream.tenants.isEmpty || !config.upstream.tenantsFolder.isEmpty
    }
}
