// Describes a node's setup for the web page, which offers only what can work there. Pure.

import PikoConfig
import PikoDocuments
import PikoServerSettings

extension ServerOutline {
    /// The ports are the bound ones.
    init(_ config: ServerConfig, proxyPort: UInt16, upstreamPort: UInt16) {
        func url(_ host: String, _ port: UInt16, _ tls: PortTLS) -> String {
            let isWildcard = ["", "0.0.0.0", "::"].contains(host)
            return ServerURL(host: isWildcard ? "localhost" : host, port: port, isSecure: tls.isEnabled).settingText
        }
        self.init()
        domain = config.server.domain
        let upstream = config.upstream
        proxyURL = url(config.proxy.bindAddress.host, proxyPort, config.proxy.tls)
        upstreamURL = url(upstream.host.isEmpty ? upstream.bindAddress.host : upstream.host, upstreamPort, config.upstreamTLS)
        hasAgentKeys = upstream.auth.isEnabled
        hasClientKeys = config.proxy.auth.isEnabled
        hasTenants = !upstream.tenants.isEmpty || !upstream.tenantsFolder.isEmpty
        hasFleet = config.fleet.isEnabled
        hasLogin = !config.rules.providers.isEmpty
        hasIssuers = config.rules.issuers.isEmpty ? nil : true
    }
}
