// The reports that workers ask the supervisor for. The admin port and the table of operations both read this list.

/// The raw value is the path in a request. If it ends with a slash, a name follows.
public enum StatusRoute: String, CaseIterable, Sendable {
    case node, workers, ports, routes, endpoints, health, failures, problems, history, usage, certificates, records, devices
    case devicePage = "devices/"
    case agentCounts = "upstream/endpoints"
    case tunnels = "upstream/tunnels"
    case tunnelsOfEndpoint = "upstream/tunnels/"
    case impairedTunnels = "upstream/impaired"
    case traffic = "upstream/traffic"
    case clusterHealth = "cluster/health"
    case clusterUsage = "cluster/usage"
    case clusterNodes = "cluster/nodes"
    case clusterNode = "cluster/nodes/"
    case gossipNodes = "gossip/nodes"
    case gossipNode = "gossip/nodes/"
    case loops = "debug/loops"
    case connections = "debug/connections"
    case metrics
    case online = "online/"
    case postgresClients = "postgres/"
    case openAPI = "openapi"

    public init?(path: String) {
        let found = Self(rawValue: path) ?? Self.allCases.first { $0.takesName && path.utf8.starts(with: $0.rawValue.utf8) }
        guard let found else { return nil }
        self = found
    }

    public var takesName: Bool { rawValue.hasSuffix("/") }

    /// What precedes the path on the admin port. Nil for a report that only workers read.
    public var folder: String? {
        switch self {
        case .loops, .connections: "/"
        case .metrics, .online, .postgresClients, .openAPI: nil
        default: "/status/"
        }
    }
}
