// What all connections of the upstream port share.

import PikoBase
import PikoConfig
import PikoControl
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTransport

/// The port that agents talk to.
final class UpstreamPort: Port {
    let context: HTTPContext
    let telemetry: WorkerTelemetry
    let admission: Admission
    let authentications: Authentications
    var credentials: DataCredentials
    let routes: RouteTable
    let tunnels: TunnelTable
    let data: DataTable
    let connections: ConnectionTable
    var fleet: WorkerFleet!
    var tokenStatus: TokenStatus? { (connections.ports[ListenerKind.proxy.place] as? ProxyPort)?.tokenStatus }

    init(
        _ context: HTTPContext, telemetry: WorkerTelemetry, admission: Admission,
        authentications: Authentications, credentials: DataCredentials, routes: RouteTable, tunnels: TunnelTable, data: DataTable,
        connections: ConnectionTable
    ) {
        self.context = context
        self.telemetry = telemetry
        self.admission = admission
        self.authentications = authentications
        self.credentials = credentials
        self.routes = routes
        self.tunnels = tunnels
        self.data = data
        self.connections = connections
    }

    /// Where clients reach the endpoint. Nil if no URL is configured, or if the name does not fit into one label of a host name.
    func publicURL(of endpoint: Endpoint) -> String? {
        let tenants = authentications.tenants
        let pattern: String = tenants.named(String(decoding: endpoint.tenant, as: UTF8.self)).map(urlPattern) ?? tenants.publicURL
        let isLabel: Bool = endpoint.ownName.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
        guard !pattern.isEmpty, isLabel || !pattern.contains("*") else { return nil }
        let url = pattern.split(separator: "*", omittingEmptySubsequences: false).joined(separator: endpoint.ownName)
        return connections.entrances.roles.isAdminHost(PublicHost(url: url).name) ? nil : url
    }

    /// On a server with a domain, a tenant's first domain stands in for its own URL. The automatic certificates assume the same.
    private func urlPattern(of tenant: Tenant) -> String {
        let tenants = authentications.tenants
        guard tenant.publicURL.isEmpty, tenants.hasUsers, let domain = tenant.domains.first,
            let server = try? ServerURL(settingText: String(tenants.publicURL.map { $0 == "*" ? "x" : $0 }))
        else { return tenant.publicURL }
        return "https://*.\(String(decoding: domain, as: UTF8.self))" + (server.port == 443 ? "" : ":\(server.port)")
    }

    func connection(_ arrival: Arrival, over channel: Channel, input: consuming ByteBuffer) -> any TrackedConnection {
        UpstreamConnection(self, arrival, channel: channel, input: input)
    }
}
