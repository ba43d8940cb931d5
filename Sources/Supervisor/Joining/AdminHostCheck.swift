// What `apply` checks before it sets `admin.host`. Does no I/O.

import PikoBase
import PikoConfig
import PikoCrypto
import PikoFeatureSeam
import PikoServerSettings
import PikoText

/// Finds the refusals and warnings that need more than one node's configuration.
enum AdminHostCheck {
    /// A node answers it with its `accessText`.
    static let accessCall = "admin-access"
    private static let separator = " except "

    /// Browsers keep a site's scripts and service workers, and those could read a key at the same origin.
    static func requireUnused(_ host: String, owners: OwnerMap, offers: AgentOffers, endpoints: [String]) throws(ConfigError) {
        let claim = offers.claims.first { $0.value.contains(.host(host)) }.map { "the endpoint \"\($0.key.text)\" has claimed it" }
        guard let use = claim ?? owners.use(of: host, endpoints: endpoints) else { return }
        throw ConfigError("\(AdminHost.key): can't be \"\(host)\", because \(use); choose a host that has never served a site")
    }

    /// Equal for nodes with the same address lists.
    static func accessText(_ config: ServerConfig) -> String {
        let entrance = config.admin.entrance
        return [entrance.allow, entrance.deny].map { Set($0).sorted().joined(separator: ",") }.joined(separator: separator)
    }

    static func hasNoList(_ accessText: String) -> Bool { accessText == separator }

    /// Whether the host is set, and this node keeps some addresses away from it.
    static func restrictsHost(_ config: ServerConfig) -> Bool {
        if config.adminHost.isEmpty { return false }
        let entrance = config.admin.entrance
        return !entrance.deny.isEmpty || AddressBlocks(checked: entrance.allow).isRestrictive
    }

    /// `answers`: those of the other nodes to `accessCall`.
    static func accessWarnings(_ config: ServerConfig, answers: [String: String]) -> [String] {
        let nodes = answers.filter { $0.value != accessText(config) }.keys.sorted().joined(separator: ", ")
        if nodes.isEmpty { return [] }
        return ["admin.access: differs between this node and \(nodes), and each node applies its own at admin.host; set it alike on all"]
    }

    static func certificateWarnings(_ setup: GenerationSetup) -> [String] {
        let host = setup.config.adminHost
        let names = (setup.credentials?.ports[.proxy]?.certificates ?? []).flatMap(\.hostNames)
        if setup.config.acme.isEnabled || names.contains(host) || names.contains(Wildcard.oneLabel(covering: host)) { return [] }
        return ["\(AdminHost.key): no certificate covers \"\(host)\", so browsers will refuse it; add one to proxy.tls.certs"]
    }
}
