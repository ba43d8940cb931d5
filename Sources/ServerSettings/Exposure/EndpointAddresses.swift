// The addresses that the settings and its claims give to an endpoint. `Exposure` judges them. Pure.

import PikoBase
import PikoConfig
import PikoText

/// Lists routes first, then claims, then the hosts that follow from the name.
struct EndpointAddresses {
    private let endpoint: EndpointFacts
    private let proxy: ServerConfig.Proxy
    private let owners: OwnerMap
    /// The endpoint's name without its tenant.
    private let label: String
    /// The scheme and port at which visitors reach the proxy port.
    private let origin: EndpointAddress

    init(_ endpoint: EndpointFacts, proxy: ServerConfig.Proxy, owners: OwnerMap) {
        self.endpoint = endpoint
        self.proxy = proxy
        self.owners = owners
        label = endpoint.name.parts(between: "/").last ?? ""
        let ownURL = endpoint.tenant?.publicURL ?? ""
        let server = try? ServerURL(settingText: Self.fill(ownURL.isEmpty ? proxy.publicURL : ownURL, with: "x"))
        let isSecure = server?.isSecure ?? proxy.tls.isEnabled
        origin = EndpointAddress(.header, isSecure ? .https : .http, port: server?.port ?? proxy.bindAddress.port)
    }

    var all: [EndpointAddress] {
        let hosts = claimedHosts + namedHosts
        let routes = endpoint.routes.map(address)
        let takesHTTP = endpoint.kind ?? .http == .http || !proxy.visitors.refusesOtherKinds
        var found: [EndpointAddress] = []
        // A route to a TCP endpoint is listed although it is closed, because the operator expects it to work.
        if takesHTTP || endpoint.kind != .tls { found += endpoint.routes.filter { !$0.plan.answers }.map(address) }
        if takesHTTP { found += hosts + inferredHosts }
        found += portAddresses(at: hosts.first?.host ?? "")
        if endpoint.kind == .tls { found += passedThrough(hosts + routes.filter(\.path.isEmpty)) }
        if takesHTTP { found.append(origin) }
        found.append(web(.connect, ""))
        var seen: Set<String> = []
        return found.filter { seen.insert($0.text).inserted }
    }

    func address(of route: HostRoute) -> EndpointAddress { web(.route, route.host, path: route.path) }

    private func web(_ kind: EndpointAddress.Kind, _ host: String, path: String = "") -> EndpointAddress {
        var address = origin
        address.kind = kind
        address.host = host
        address.path = path
        return address
    }

    // MARK: Hosts

    private var claimedHosts: [EndpointAddress] {
        endpoint.claims.filter { !$0.isPort }.map { web(.claim, $0.text) }
    }

    private var namedHosts: [EndpointAddress] {
        guard OwnerName.tenantName(ofEndpoint: endpoint.name) != nil else { return addresses(.name, of: [owners.server.usual.name]) }
        guard let tenant = endpoint.tenant else { return [] }
        let announced = PublicHost(url: tenant.publicURL).name
        // The operator's hosts lead to a tenant only by a header or by inference.
        let isOperators = owners.server.hasDomain && announced == owners.server.usual.name
        return addresses(.name, of: (isOperators ? [] : [announced]) + tenant.domains.map { "*." + $0 })
    }

    private var inferredHosts: [EndpointAddress] {
        guard proxy.infersTenant, endpoint.tenant != nil, owners.server.usual.startsWithEndpoint else { return [] }
        return addresses(.inference, of: [owners.server.usual.name]).filter {
            !owners.server.hasDomain || owners.place(of: $0.host).owner == nil
        }
    }

    private func addresses(_ kind: EndpointAddress.Kind, of patterns: [String]) -> [EndpointAddress] {
        let fitsLabel = label.utf8.allSatisfy { ASCII.isAlphanumeric($0, or: "-_") }
        let usable = patterns.filter { !$0.isEmpty && (fitsLabel || !$0.contains("*")) }
        return usable.map { web(kind, Self.fill($0, with: label.lowercased())) }
    }

    private static func fill(_ pattern: String, with label: String) -> String {
        pattern.split(separator: "*", omittingEmptySubsequences: false).joined(separator: label)
    }

    // MARK: Ports

    private func portAddresses(at host: String) -> [EndpointAddress] {
        func make(_ kind: EndpointAddress.Kind, _ number: UInt16, isUDP: Bool) -> EndpointAddress {
            var address = EndpointAddress(kind, isUDP ? .udp : .tcp, host: host, port: number)
            address.isExtraPort = true
            return address
        }
        let claimed = endpoint.claims.compactMap { claim in
            claim.number.map { make(.claim, $0, isUDP: claim == .udpPort($0)) }
        }
        let fixed = proxy.ports.filter { $0.route == .endpoint && $0.endpointID == endpoint.name }
        return claimed + fixed.map { make(.port, $0.address.numbers.lowerBound, isUDP: $0.isUDP) }
    }

    private func passedThrough(_ hosts: [EndpointAddress]) -> [EndpointAddress] {
        var ports = proxy.ports.filter { $0.route == .sni }.map { (number: $0.address.numbers.lowerBound, isExtra: true) }
        if proxy.passthrough.isEnabled { ports.append((origin.port, false)) }
        return ports.flatMap { port -> [EndpointAddress] in
            hosts.map { named -> EndpointAddress in
                var address = EndpointAddress(named.kind, .tls, host: named.host, port: port.number)
                address.isExtraPort = port.isExtra
                return address
            }
        }
    }
}
