// Which names a configuration wants certificates for, and how the server can prove that they are its own. Pure.

import PikoBase
import PikoConfig
import PikoControl
import PikoHelperJobs
import PikoServerSettings
import PikoText

/// The rules of one configuration.
struct CertificateNames {
    /// The names that need no agent, each with its owner in the ledger.
    private(set) var configured: [String: String] = [:]
    /// The configured names that get no certificate, each with the reason.
    private(set) var uncertifiable: [String: String] = [:]
    /// New certificates for each registered domain. Nil: no limit.
    let weeklyLimit: Int?
    /// The name for clients that send none.
    private(set) var main = ""
    /// The patterns of endpoints' hosts for each tenant ("" for none).
    private var patterns: [String: [String]] = [:]
    /// The names of the certificates in `proxy.tls`.
    private let covered: Set<String>
    private let hasRedirect: Bool
    private let hasDNS: Bool
    private let hasHook: Bool

    init(_ config: ServerConfig, covered: Set<String>) {
        self.covered = covered
        hasRedirect = config.proxy.ports.contains { $0.route == .redirect }
        (hasDNS, hasHook, weeklyLimit) = (config.acme.hasDNS, !config.acme.dnsHook.isEmpty, config.acme.effectiveWeeklyLimit)
        guard config.acme.isEnabled else { return }
        let host = PublicHost(url: config.proxy.publicURL)
        let nodeName = config.cluster.join.isEmpty ? "" : config.proxy.nodeTLS.serverName
        let own =
            [host.domain ?? host.name, config.agentHost] + config.acme.names + [nodeName, config.rules.hostName, config.adminHost]
            + config.proxy.routes.map(\.host)
        for name in own { add(name, OrderLedger.operatorName) }
        addPattern(host, tenant: "", OrderLedger.operatorName)
        for tenant in config.upstream.tenants where !tenant.isSuspended {
            let owner = Self.owner(tenant: tenant.id)
            for route in tenant.routes { add(route.host, owner) }
            let urls = [tenant.publicURL] + tenant.domains.map { "https://*.\($0)" }
            for url in urls { addPattern(PublicHost(url: url), tenant: tenant.id, owner) }
        }
        for (_, host, advice) in ACMEWarnings.uncertifiableRoutes(config)
        where !isCovered(host) && configured[Wildcard.oneLabel(covering: host)] == nil {
            uncertifiable[host] = advice
        }
    }

    private mutating func add(_ text: String, _ owner: String) {
        guard let name = ACMEConfig.certificateName(text), !isCovered(name), hasDNS || !name.hasPrefix("*") else { return }
        if configured[name] == nil { configured[name] = owner }
        if main.isEmpty { main = name }
    }

    private mutating func addPattern(_ host: PublicHost, tenant: String, _ owner: String) {
        guard let domain = host.domain else { return add(host.name, owner) }
        if patterns[tenant]?.first != host.name { patterns[tenant, default: []].append(host.name) }
        if host.startsWithEndpoint { add("*.\(domain)", owner) }
    }

    static func owner(tenant: String) -> String { "tenant:\(tenant)" }

    /// All of a tenant's tokens count as one, because a tenant can make more.
    static func owner(of endpoint: String, token: UInt64) -> String {
        let tenant = NameSearch.tenant(endpoint)
        return tenant.isEmpty ? "token:\(String(token, radix: 16))" : owner(tenant: tenant)
    }

    /// Whether the name has a certificate from a file.
    func isCovered(_ name: String) -> Bool { covered.contains(name) || covered.contains(Wildcard.oneLabel(covering: name)) }

    /// The hosts that the endpoint has by its name. Its agent is told the first.
    func hosts(ofEndpoint endpoint: String) -> [String] {
        let tenant = NameSearch.tenant(endpoint)
        let label = tenant.isEmpty ? endpoint[...] : endpoint.dropFirst(tenant.count + 1)
        guard let patterns = patterns[tenant], label.utf8.allSatisfy({ ASCII.isAlphanumeric($0, or: "-_") }) else { return [] }
        return patterns.map { $0.split(separator: "*", omittingEmptySubsequences: false).joined(separator: label.lowercased()) }
    }

    /// The domains of the wildcards.
    var zones: [String] { configured.keys.filter { $0.hasPrefix("*.") }.map(Wildcard.base).sorted() }

    /// The challenges that can prove the name.
    func challenges(for name: String) -> [ChallengeKind] {
        if name.hasPrefix("*.") { return [.dns] }
        var kinds: [ChallengeKind] = hasRedirect ? [.http, .tls] : [.tls]
        if configured["*.\(name)"] != nil { kinds.insert(.dns, at: 0) } else if hasHook { kinds.append(.dns) }
        return kinds
    }
}
