// Which settings belong to the whole cluster, and which to one machine. Pure.
//
// Whole sections are shared, so that a guard that is added to one of them can't be missing on a node that joins.

package import PikoConfig
package import PikoJSON
internal import PikoReactor
internal import PikoServerSettings

/// The rules for shared settings.
package enum SharedKeys {
    /// The size of a bundle as JSON. It has to fit into one record.
    package static let bytesMax = 1_000_000
    static let ownHost = BindAddress.ownHost

    private static let sections = [
        "proxy", "upstream", "admin.auth", "trusted_proxies", "login", "endpoints", "acme", "fleet", "stream", "server.domain",
        "cluster.id", "events", "admin.host", "rules",
    ]
    /// A node's own value for one of these is no problem.
    private static let tuning = [
        "proxy.bind_addr", "upstream.bind_addr", "acme.dns.bind_addr", "proxy.access_log", "upstream.access_log", "proxy.limits",
        "upstream.limits", "proxy.http", "proxy.http2", "proxy.tls.client", "upstream.direct", "upstream.rebalance", "stream",
    ]
    /// If one node has its own value for one of these, a node that joins needs one too.
    private static let counterparts = ["acme.dns.hook", "acme.dns.bind_addr", "acme.storage"]

    package static func contains(_ key: String) -> Bool {
        SettingValues.isKey(key, in: sections) && SettingValues.setting(key)?.traits.staysOnNode != true
    }

    /// Whether a key or section has anything that nodes share.
    package static func overlaps(_ path: String) -> Bool { contains(path) || sections.contains { $0.hasPrefix(path + ".") } }

    /// What other nodes can use of a node's settings. `host`: that node's address.
    package static func part(of values: SettingValues, host: String) -> SettingValues {
        var shared = values.filter(contains)
        for key in shared.texts.keys where key.hasSuffix(".bind_addr") {
            guard let (bound, ports) = split(shared[key]), !["", "0.0.0.0", "::", ownHost].contains(bound) else { continue }
            if bound == host {
                shared.texts[key] = [ownHost + ports]
            } else if isLoopback(bound) {
                continue
            } else if let element = SettingValues.element(of: key) {
                // Such a port asks for no token, and its address may be all that keeps it private.
                shared = shared.removing(["\(element.list).\(element.index)"])
            } else {
                shared.texts[key] = counterparts.contains(key) ? nil : [ports]
            }
        }
        return shared
    }

    /// Shared settings as the node with that address uses them.
    static func localised(_ shared: SettingValues, host: String) -> SettingValues {
        var values = shared
        for key in shared.texts.keys where key.hasSuffix(".bind_addr") {
            guard let (bound, ports) = split(shared[key]), bound == ownHost else { continue }
            values.texts[key] = [(host.contains(":") ? "[\(host)]" : host) + ports]
        }
        return values
    }

    /// The address of the node with these settings: that of its gossip port, or else loopback.
    package static func host(of own: SettingValues) -> String {
        let host = split(own["cluster.gossip.bind_addr"])?.host ?? ""
        return ["", "0.0.0.0", "::"].contains(host) ? "127.0.0.1" : host
    }

    static func isLoopback(_ host: String) -> Bool { host == "localhost" || SocketAddress(address: host, port: 1)?.isLoopback == true }

    private static func split(_ address: String) -> (host: String, ports: String)? {
        address.lastIndex(of: ":").map { (String(address[..<$0].filter { $0 != "[" && $0 != "]" }), String(address[$0...])) }
    }

    /// The keys for which a node's own settings disagree with the cluster's.
    package static func differences(own: SettingsBundle, shared: SettingsBundle) -> [String] {
        // Before `invite-node` has shared all settings, each node's file has the rest.
        let isComplete = !shared.values["server.domain"].isEmpty
        let ownValues = withoutUsualTenants(own.values)
        let values = withoutUsualTenants(shared.values)
        return ownValues.removing(tuning).keys.filter { key in
            (isComplete || values.texts[key] != nil) && ownValues.under(key).yaml != values.under(key).yaml
        }
    }

    /// A port means the same without `tenants: public`. Stored settings may have that key, although nobody wrote it.
    private static func withoutUsualTenants(_ values: SettingValues) -> SettingValues {
        values.filter { key in !key.hasSuffix(".tenants") || values[key] != PortTenants.public.rawValue }
    }

    /// The flags that a joining node needs, with this node's values.
    package static func neededFlags(own: SettingValues, shared: SettingValues) -> [FlagValue] {
        counterparts.filter { !own[$0].isEmpty && shared[$0].isEmpty }.compactMap { key in
            SettingValues.setting(key).map { FlagValue(name: $0.flag, value: own[key]) }
        }
    }

    /// Reads shared settings that came from elsewhere.
    package static func bundle(_ json: JSONValue?) throws(ConfigError) -> SettingsBundle {
        try checked(SettingsBundle(json: json ?? .null))
    }

    package static func checked(_ bundle: SettingsBundle) throws(ConfigError) -> SettingsBundle {
        if let key = bundle.values.texts.keys.first(where: { !contains($0) }) { throw ConfigError("\(key): can't be a shared setting") }
        return bundle
    }

    package static func checkSize(_ bundle: SettingsBundle) throws(ConfigError) {
        let count = bundle.json.documentBytes.count
        guard count > bytesMax else { return }
        throw ConfigError("the shared settings and their files take \(count) bytes, and the limit is \(bytesMax); shorten the largest file")
    }
}
