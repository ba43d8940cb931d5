// Where visitors reach a tunnel's service, and what they need to get in. This only describes; `RequestPhases` and the agent enforce.

import PikoAuthentication
import PikoBase
import PikoConfig
import PikoControl
import PikoJSON
import PikoReactor
import PikoServerSettings

/// What `/status/upstream/tunnels/ENDPOINT` adds to each tunnel.
struct TunnelExposure {
    private let tunnel: Tunnel
    private let proxy: ProxyPort
    private let tenant: Tenant?
    private let offer: EndpointOffer
    private let publicURL: String?
    private let server: ServerURL?

    init?(_ tunnel: Tunnel, _ connections: ConnectionTable) {
        guard let proxy = connections.ports[ListenerKind.proxy.place] as? ProxyPort,
            let upstream = connections.ports[ListenerKind.upstream.place] as? UpstreamPort
        else { return nil }
        (self.tunnel, self.proxy) = (tunnel, proxy)
        tenant = proxy.authentications.tenants.named(NameSearch.tenant(tunnel.endpoint.name))
        offer = tunnel.offer?.offer ?? EndpointOffer()
        publicURL = upstream.publicURL(of: tunnel.endpoint)
        server = try? ServerURL(settingText: publicURL ?? String(proxy.config.publicURL.map { $0 == "*" ? "x" : $0 }))
    }

    var members: [JSONMember] {
        JSONValue(fields: [
            "kind": .string(kind.rawValue), "subject": .string(tunnel.token.subject), "addresses": .array(webAddresses + rawAddresses),
            "guards": JSONValue(strings: Set(guards + offer.guards.map(\.rawValue)).sorted()),
        ]).allMembers
    }

    private var kind: EndpointKind { offer.kind ?? .http }

    /// The agent's own hosts come first.
    private var hosts: [String] {
        let usual = publicURL.map { [PublicHost(url: $0).name] }
        let label = tunnel.endpoint.ownName
        return offer.hosts
            + (usual ?? (tenant?.domains ?? []).compactMap { ClaimName.hostName("\(label).\(String(decoding: $0, as: UTF8.self))") })
    }

    private var webAddresses: [JSONValue] {
        guard kind == .http else { return [] }
        let tls = proxy.entrances.tls
        let isSecure = server?.isSecure ?? (proxy.config.tls.isEnabled || tls.isAutomatic(.proxy))
        let number = server?.port ?? proxy.config.bindAddress.port
        let port = number == 0 || number == (isSecure ? 443 : 80) ? "" : ":\(number)"
        let routes = proxy.hosts.routes(to: tunnel.endpoint).map { ($0.host, $0.path) }
        return (routes + hosts.map { ($0, "") }).map { host, path in
            let address = JSONValue(fields: ["url": .string("\(isSecure ? "https" : "http")://\(host)\(port)\(path)")])
            guard tls.isAutomatic(.proxy), !tls.hasFile(for: host, at: .proxy) else {
                return address.updating(fields: ["certificate": proxy.config.tls.isEnabled ? .string("file") : nil])
            }
            let (notAfter, error) = tls.automatic.status(of: host)
            let left = notAfter - Int64(SystemClock.unixSeconds)
            return address.updating(fields: [
                "certificate": .string(left > 0 ? "valid" : "missing"), "days_left": left > 0 ? .integer(left / 86_400) : nil,
                "error": left > 0 ? nil : error.map { .string($0) },
            ])
        }
    }

    /// The addresses at which the server reads no HTTP, and so asks for no token. The host is empty if the server doesn't know its name.
    private var rawAddresses: [JSONValue] {
        let fixed = proxy.config.ports.filter { $0.route == .endpoint && $0.endpointID == tunnel.endpoint.name }
        let numbers = [offer.port?.number].compactMap(\.self) + fixed.map(\.address.numbers.lowerBound)
        var urls = numbers.map { "\(kind == .udp ? "udp" : "tcp")://\(hosts.first ?? ""):\($0)" }
        if kind == .tls {
            var ports = proxy.config.ports.filter { $0.route == .sni }.map(\.address.numbers.lowerBound)
            if proxy.config.passesTLSThrough { ports.append(server?.port ?? proxy.config.bindAddress.port) }
            urls += ports.flatMap { port in (hosts.isEmpty ? [""] : hosts).map { "tls://\($0):\(port)" } }
        }
        return urls.map { JSONValue(fields: ["url": .string($0)]) }
    }

    /// What the server demands on the easiest way in.
    private var guards: [String] {
        let (config, policy) = (proxy.config, proxy.authentications.visitors.policy(named: tunnel.endpoint.name))
        let isRaw = !rawAddresses.isEmpty && !policy.needsHTTP && !policy.requiresToken
        let isPublicHTTP = config.visitors.isHTTPPublic && tenant == nil && (kind == .http || !config.visitors.refusesOtherKinds)
        let hasTokens = (tenant?.proxy ?? proxy.authentications.proxy).isEnabled
        let hasAllowList = policy.rules.contains { !$0.config.access.allow.isEmpty } || tenant?.proxyAccess.allow.isEmpty == false
        let demands: [(Bool, String)] = [
            (policy.requiresToken || hasTokens && !isRaw && !isPublicHTTP && !policy.waivesToken, "token"),
            (policy.rules.contains(where: \.hasLogin), "login"),
            (policy.rules.contains(where: \.hasForwardAuth), "forward-auth"),
            (hasAllowList || !isRaw && !config.entrance.allow.isEmpty, "allow-list"),
            (!isRaw && !config.tls.clientAuthorities.isEmpty, "client-certificate"),
        ]
        return demands.filter(\.0).map(\.1)
    }
}
