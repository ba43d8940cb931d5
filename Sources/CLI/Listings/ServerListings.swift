// The listings of `piko server status`, `info` and `usage`. Rates appear only with `--watch`.

import PikoConfig

extension Listing {
    /// Nil for a command that lays out its own answer.
    static func of(_ command: Command) -> Listing? {
        switch command {
        case .serverInfo: info
        case .serverUsage: usage
        case .serverStatusProblems: Listing(["severity", "subject", "problem", "since"], remark: detail, ifEmpty: "No problems.")
        case .serverStatusEndpoints: endpoints
        case .serverStatusFailures: Listing(["endpoint", "cause", "count", "last", "ongoing"], remark: detail, ifEmpty: "No failures.")
        case .serverStatusNode: node
        case .serverStatusWorkers: Listing(facts: ["node", "complete"], tables: [workers, loops])
        case .serverStatusPorts: Listing(ports.fields)
        case .serverStatusRoutes: routes
        case .serverStatusUpstreamEndpoints: Listing(listeners.fields, ifEmpty: noAgents)
        case .serverStatusUpstreamTunnels: Listing(facts: ["node", "complete"], tables: [tunnels])
        case .serverStatusUpstreamTraffic: traffic
        case .serverStatusClusterSummary: summary
        case .serverStatusClusterNodes: Listing([id, "status", "host", "endpoints", upstreams], ifEmpty: "No node has that status.")
        case .serverStatusClusterNode: Listing(facts: [id, "status", "host", "proxy_addr", "admin_addr"], tables: [listeners])
        case .serverStatusGossipNodes: Listing(gossip)
        case .serverStatusGossipNode: Listing(facts: gossip, tables: [entries])
        default: nil
        }
    }

    private static let addEndpoint = "Share a service with: piko http PORT"
    private static let noAgents = "No agent is connected to this node. \(addEndpoint)"

    private static let id = ListingField("id", "ID")
    private static let nodeID = ListingField("node_id", "Node")
    private static let detail = ListingField("text", "Detail")
    private static let upstreams = ListingField("upstreams", "Tunnels")
    private static let cpuTime = ListingField("cpu_seconds", "CPU time")
    private static let cpuLoad = ListingField("cpu", "CPU load")
    private static let memory = ListingField("memory_bytes", "Memory")
    private static let backend = ListingField("io_backend", "I/O backend")
    private static let rateIn = ListingField("bytes_in_per_second", "In/s")
    private static let rateOut = ListingField("bytes_out_per_second", "Out/s")
    private static let gossip: [ListingField] = [id, "addr", "version", "unreachable", "left", "expiry"]

    private static let ports = Table(member: "ports", fields: ["address", "state", "route", "endpoint", "tls"])
    private static let listeners = Table(member: "endpoints", fields: ["endpoint", "listeners"], ifEmpty: noAgents)
    private static let entries = Table(member: "Entries", fields: ["key", "version", "deleted"], remark: "value")

    private static let workers = Table(
        member: "workers",
        fields: [
            "pid", id, "state", ListingField("generation", "Gen"), "connections", cpuLoad, cpuTime, memory, "version",
            ListingField("age_seconds", "Age"),
        ], ifEmpty: "No worker is running. To find out why, run: piko server diagnose")

    private static let loops = Table(
        member: "loops",
        fields: [
            "worker", ListingField("turn_seconds_longest", "Longest turn"), "tunnels", "connections", "waiting_requests", "relays",
            "turns", ListingField("turn_seconds_sum", "Busy"), "events", "system_calls", "handles_open", "output_bytes", "pumps", "pipes",
        ])

    private static let tunnels = Table(
        member: "tunnels",
        fields: [
            "endpoint", "tenant", "agent_addr", rateIn, rateOut, "since", "service", "transport", "streams", "agent", "bytes_in",
            "bytes_out", "expires",
        ], ifEmpty: noAgents)

    private static let info = Listing(
        facts: [nodeID, "state", "ready", "version", ListingField("pid", "PID"), "generation", "nodes", "endpoints", upstreams, backend],
        tables: [Table(member: "listeners", fields: [ListingField("name", "Port"), "address"]), ports, workers])

    private static let node = Listing(
        facts: [
            nodeID, "state", "ready", "version", "started", "nodes", "endpoints", upstreams, "connections",
            ListingField("requests.total", "Requests"), ListingField("requests.requests_per_second", "Requests/s"),
            ListingField("requests.by_status.5xx", "Errors"), ListingField("requests.in_flight", "In flight"),
            ListingField("bytes.in", "Bytes in"), ListingField("bytes.in_per_second", "In/s"),
            ListingField("bytes.out", "Bytes out"), ListingField("bytes.out_per_second", "Out/s"), cpuTime, cpuLoad, memory,
        ], tables: [workers])

    private static let summary = Listing(
        facts: [
            "nodes_active", "nodes_answering", upstreams, "connections", "requests", "requests_per_second", "errors", "errors_per_second",
            "in_flight", "bytes_in", rateIn, "bytes_out", rateOut, cpuTime, cpuLoad, memory,
        ],
        tables: [
            Table(
                member: "nodes",
                fields: [
                    id, "status", "host", upstreams, "requests_per_second", "errors_per_second", cpuLoad, "requests", "errors", memory,
                    "version", "connections", cpuTime, rateIn, rateOut, "bytes_in", "bytes_out",
                ])
        ])

    private static let endpoints = Listing(
        [
            "endpoint", "state", "agents", "requests_per_second", "errors_per_second", "requests", "errors", "offline_since",
            "last_failure", "cause",
        ], remark: detail, ifEmpty: "No endpoints. \(addEndpoint)")

    private static let traffic = Listing(
        [
            "endpoint", "tenant", "requests_per_second", "errors_per_second", rateIn, rateOut, "requests", "errors", "bytes_in",
            "bytes_out", "connections", ListingField("seconds", "Time"),
        ], ifEmpty: "No traffic on this node yet. \(addEndpoint)")

    private static let usage = Listing(
        ["tenant", "requests_per_second", "requests", "errors", "bytes_in", "bytes_out", ListingField("tunnel_seconds", "Tunnel time")],
        ifEmpty: "No tenant has any usage yet. If you have none, run: piko tenants put NAME")

    private static let routes = Listing(
        ["name", "endpoint", "tenant", "type", "state", "held_until", ListingField("age_seconds", "Age")], remark: "plan",
        ifEmpty: "No routes or claims. Claim a host with: piko http PORT --host HOST")
}
