// Settings that are valid, but will leave a host without its automatic certificate.

internal import PikoConfig

/// For `piko server check`, the log and the list of certificates.
package enum ACMEWarnings {
    /// The routed hosts that can't be ordered. A certificate file or a wildcard may still cover them.
    package static func uncertifiableRoutes(_ config: ServerConfig) -> [(key: String, host: String, advice: String)] {
        let tenants = config.upstream.tenants.filter { !$0.isSuspended }.map { ("upstream.tenants.\($0.id).routes", $0.routes) }
        var found: [(key: String, host: String, advice: String)] = []
        for (key, routes) in [("proxy.routes", config.proxy.routes)] + tenants {
            for host in Set(routes.map(\.host)).sorted() where host.utf8.contains(UInt8(ascii: ".")) {
                if ACMEConfig.certificateName(host) == nil {
                    found.append((key, host, ACMEConfig.invalidNameAdvice))
                } else if host.hasPrefix("*"), !config.acme.hasDNS {
                    found.append((key, host, "a wildcard needs acme.dns.bind_addr, acme.dns.hook or a certificate in proxy.tls.certs"))
                }
            }
        }
        return found
    }

    static func all(_ config: ServerConfig) -> [ConfigWarning] {
        guard config.acme.isEnabled else { return [] }
        // Only the running server knows which names its files and wildcards cover.
        let routes = config.proxy.tls.pairs.isEmpty && !config.acme.hasDNS ? uncertifiableRoutes(config) : []
        let warnings = routes.map { ConfigWarning(key: $0.key, message: "\($0.host) gets no certificate: \($0.advice)") }
        guard !config.acme.bindingID.isEmpty, config.acme.email.isEmpty else { return warnings }
        return warnings + [
            ConfigWarning(key: "acme.email", message: "is not set; some CAs then refuse the account and void the key in acme.eab")
        ]
    }
}
