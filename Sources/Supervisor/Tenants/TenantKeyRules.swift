// Which keys a stored tenant may have. An admin key must not give access to the server's machine or network. Pure.

import PikoBase
import PikoConfig
import PikoDocuments
import PikoHelperJobs
import PikoServerSettings

extension TenantConfig {
    /// The URLs of its key sets.
    var keySetURLs: [String] { [auth, proxyAuth].map(\.jwks.endpoint).filter { !$0.isEmpty } }

    /// Those that lead to a file or to a private address, or lack TLS.
    var privateKeySetURLs: [String] { [auth, proxyAuth].filter(\.hasPrivateKeySet).map(\.jwks.endpoint) }

    /// An imported tenant may have a short secret, or no key for its clients. It keeps what `former` has, but gets no more of that.
    func checkKeys(keeping former: TenantConfig?) throws(Refusal) {
        try check(auth, in: "auth", keeping: former?.auth)
        try check(proxyAuth, in: "proxy_auth", keeping: former?.proxyAuth)
        if usesOperatorsClientKeys, former?.usesOperatorsClientKeys != true {
            throw Refusal(field: "proxy_auth", "has an empty key; leave the key out, and Piko makes one")
        }
    }

    /// Whether it has something that only `piko tenants import` or the control socket can store.
    var hasUnusualKeys: Bool { !privateKeySetURLs.isEmpty || (try? checkKeys(keeping: nil)) == nil }

    private var usesOperatorsClientKeys: Bool { !isPublic && !proxyAuth.isEnabled }

    private func check(_ auth: AuthConfig, in section: String, keeping former: AuthConfig?) throws(Refusal) {
        let kept = former?.secrets ?? []
        for key in auth.keys(section) where key.kind == .secret && !kept.contains(key.text) {
            if let problem = SecretStrength.problem(of: key.text) { throw Refusal(field: key.source, problem) }
        }
        if auth.hasPrivateKeySet, !trustedKeySets.contains(auth.jwks.endpoint) {
            throw Refusal(field: "\(section).jwks.endpoint", "must be an HTTPS URL at a public address")
        }
    }
}

extension AuthConfig {
    /// The helper that fetches the key set checks the addresses of a name.
    fileprivate var hasPrivateKeySet: Bool {
        if jwks.endpoint.isEmpty { return false }
        guard let server = jwks.httpURL?.server, server.isSecure else { return true }
        return !(IPAddress(text: server.host)?.isPublic ?? server.host.contains("."))
    }
}
