// The tables of docs/configuration.md. Keys that repeat in several places get one table, and each place links to it.

import Foundation

/// Rows of the configuration reference.
struct KeyTable {
    /// The cells are Markdown, except for `path`.
    struct Row: Equatable {
        var path: String
        var value: String
        var defaultValue = ""
        /// Whether nodes share the key, and whether it needs a restart. Only the server's table says this.
        var scope = ""
        var help: String

        /// The row as a member of a group under `prefix`. Nil if its key is elsewhere.
        func relative(to prefix: String) -> Row? {
            guard path.hasPrefix(prefix) else { return nil }
            return Row(path: String(path.dropFirst(prefix.count)), value: value, defaultValue: defaultValue, help: help)
        }
    }

    /// Keys that several places have, with the same defaults and help.
    struct Group {
        let title: String
        let rows: [Row]

        var link: String { "[\(title)](#\(title.lowercased().replacingOccurrences(of: " ", with: "-")))" }
    }

    var rows: [Row]

    /// The rows under `prefix`, without that prefix.
    subscript(prefix: String) -> [Row] { rows.compactMap { $0.relative(to: prefix) } }

    /// Replaces each complete copy of the group with a link. A copy that differs in any cell keeps its rows.
    func folding(_ group: Group) -> KeyTable {
        guard let first = group.rows.first else { return self }
        var folded = rows
        for start in rows where ".\(start.path)".hasSuffix(".\(first.path)") {
            let prefix = String(start.path.dropLast(first.path.count))
            let copy = rows.filter { row in
                guard row.scope == start.scope, let member = row.relative(to: prefix) else { return false }
                return group.rows.contains(member)
            }
            guard copy.count == group.rows.count, let place = folded.firstIndex(of: start) else { continue }
            folded[place] = Row(path: prefix + "*", value: "group", scope: start.scope, help: group.link)
            folded.removeAll(where: copy.contains)
        }
        return KeyTable(rows: folded)
    }

    var markdown: String {
        let hasScope = rows.contains { !$0.scope.isEmpty }
        func line(_ cells: [String], scope: String, help: String) -> String {
            let all = cells + (hasScope ? [scope, help] : [help])
            return "| " + all.map { $0.replacingOccurrences(of: "|", with: "\\|") }.joined(separator: " | ") + " |"
        }
        let head = line(["Key", "Value", "Default"], scope: "Scope", help: "Meaning")
        let rule = String(repeating: "|---", count: hasScope ? 5 : 4) + "|"
        let body = rows.map { line(["`\($0.path)`", $0.value, $0.defaultValue], scope: $0.scope, help: $0.help) }
        return ([head, rule] + body).joined(separator: "\n")
    }
}

/// Arranges the tables of all programs for a reader.
struct KeyReference {
    /// A key goes under the heading with its longest prefix.
    private static let serverSections: [(title: String, prefixes: [String])] = [
        ("Node", [""]),
        ("Proxy port", ["proxy.", "trusted_proxies"]),
        ("HTTP limits", ["proxy.http.", "proxy.http2.", "proxy.limits.", "proxy.timeout", "proxy.reconnect_wait"]),
        ("Upstream port", ["upstream.", "stream."]),
        ("Admin port", ["admin."]),
        ("Rules and login", ["rules", "endpoints", "login."]),
        ("Certificates", ["acme."]),
        ("Cluster", ["cluster."]),
        ("Fleets", ["fleet."]),
        ("Events", ["events."]),
    ]

    /// Prefixes of the server's keys that few operators set. They get a table of their own.
    private static let expertPrefixes = [
        "reload.max_generations", "server.control_socket", "server.io_backend", "server.seccomp", "endpoints", "stream.",
        "proxy.advertise_addr", "proxy.trace.", "proxy.infer_tenant", "proxy.auth.disable_", "proxy.tls.client.",
        "proxy.affinity_same_site", "proxy.limits.max_waiting_", "proxy.http2.max_", "proxy.http.max_", "proxy.http.min_",
        "proxy.http.allow_", "upstream.advertise_addr", "upstream.limits.", "upstream.auth.disable_", "upstream.rebalance.shed_rate",
        "upstream.rebalance.min_conns", "upstream.direct.", "upstream.tls.client.", "upstream.congestion_control",
        "admin.advertise_addr", "admin.auth.disable_", "admin.tls.client.", "acme.root_cas", "acme.storage", "acme.weekly_limit",
        "cluster.node_id_prefix", "cluster.id", "cluster.join_timeout", "cluster.ready_timeout", "cluster.gossip.advertise_addr",
        "cluster.gossip.interval", "cluster.gossip.max_packet_size", "fleet.token_ttl",
    ]

    /// What `DomainDefaults` makes of a row's default.
    private static let defaultsWithDomain = [
        "server.revoked_tokens_file": "`revoked.yaml` in the state folder",
        "proxy.bind_addr": "`:443`",
        "proxy.public_url": "`https://*.DOMAIN`",
        "proxy.auth.*": "`clients.key` in the state folder",
        "proxy.auth.require_endpoints": "required beside a public key, a key set or an issuer",
        "proxy.drop_shared_cookies": "`true`",
        "proxy.refuse_http_to_tcp": "`true`",
        "proxy.public_http": "`true`, unless you set `proxy.auth`",
        "proxy.tls.passthrough": "`true`, unless visitors need a token or a certificate",
        "trusted_proxies": "`none`",
        "upstream.host": "the domain",
        "upstream.bind_addr": "the proxy port",
        "upstream.auth.*": "`agents.key` in the state folder",
        "upstream.tls.*": "the proxy's certificates",
        "upstream.*": "the proxy's `proxy_protocol`, on a shared port",
        "admin.bind_addr": "`127.0.0.1:8002`",
        "cluster.gossip.bind_addr": "`127.0.0.1:8003`, until it has a cluster key",
    ]

    private let tables: [String: KeyTable]
    private let groups: [KeyTable.Group]

    init(_ tables: [String: KeyTable]) {
        self.tables = tables
        func rows(_ table: String, _ prefix: String) -> [KeyTable.Row] { tables[table]?[prefix] ?? [] }
        var groups: [KeyTable.Group] = []
        /// Adds the rows that two places have in common, except for those that an earlier group covers.
        func group(_ title: String, _ one: [KeyTable.Row], _ other: [KeyTable.Row]) {
            let common = one.filter(other.contains)
            let folded = groups.reduce(KeyTable(rows: common)) { $0.folding($1) }
            groups.append(KeyTable.Group(title: title, rows: folded.rows.filter(common.contains)))
        }
        group("Token verification", rows("server", "upstream.auth."), rows("server", "admin.auth."))
        group("TLS of a port", rows("server", "proxy.tls."), rows("extra", "tls."))
        group("TLS of a client", rows("agent", "connect.tls."), rows("listeners", "tls."))
        group("Access to a port", rows("server", "proxy."), rows("extra", ""))
        group("Tenant limits", rows("server", "upstream.tenant_defaults.limits."), rows("tenants", "limits."))
        group("Access log", rows("server", "proxy.access_log."), rows("listeners", "access_log."))
        group("Token and outbound proxy", rows("agent", "connect."), rows("forward", "connect."))
        group("Servers and transport", rows("agent", "connect."), rows("kubernetes", "connect."))
        group("Logging", rows("server", "log."), rows("agent", "log."))
        group("Ignored keys", rows("server", "upstream.tls.client."), rows("server", "admin.tls.client."))
        self.groups = groups
    }

    /// The text of a table. The name "groups" gives all groups, and "experts" the rows that "server" leaves out.
    func markdown(_ name: String) -> String? {
        if name == "groups" { return Self.withHeadings(groups.map { ($0.title, $0.rows) }) }
        guard let whole = tables[name == "experts" ? "server" : name] else { return nil }
        let table = groups.reduce(whole) { $0.folding($1) }
        if name == "experts" { return KeyTable(rows: table.rows.filter(Self.isForExperts)).markdown }
        guard name == "server" else { return table.markdown }
        let common = table.rows.filter { !Self.isForExperts($0) }.map(Self.withDomainDefault)
        let rows = Dictionary(grouping: common, by: Self.section)
        return Self.withHeadings(Self.serverSections.map { ($0.title, rows[$0.title] ?? []) })
    }

    private static func isForExperts(_ row: KeyTable.Row) -> Bool { expertPrefixes.contains { row.path.hasPrefix($0) } }

    private static func withDomainDefault(_ row: KeyTable.Row) -> KeyTable.Row {
        guard let value = defaultsWithDomain[row.path] else { return row }
        var row = row
        row.defaultValue += (row.defaultValue.isEmpty ? "With" : "; with") + " a domain, \(value)"
        return row
    }

    private static func section(of row: KeyTable.Row) -> String {
        var best = (title: "", length: -1)
        for (title, prefixes) in serverSections {
            for prefix in prefixes where row.path.hasPrefix(prefix) && prefix.count > best.length {
                best = (title, prefix.count)
            }
        }
        return best.title
    }

    private static func withHeadings(_ sections: [(String, [KeyTable.Row])]) -> String {
        sections.map { title, rows in "\n### \(title)\n\n\(KeyTable(rows: rows).markdown)" }.joined(separator: "\n")
    }
}
