// The commands that ask a server's admin port.

import PikoConfig

enum StatusCommands {
    static let serverStatus = CommandSpec(
        name: "status", summary: "Show the state of a server or its cluster.",
        details: """
            Queries a local or remote server and prints the result. Without a command, it shows a summary. \
            Use --forward to query another node of its cluster.
            """,
        command: .serverStatus, flags: statusFlags,
        commonFlags: ["server.url", "server.token", "server.control-socket", "forward", "output", "watch"],
        examples: [ExampleSpec("piko server status", "Show the cluster's nodes, endpoints and problems:")],
        subcommands: [
            statusProblems, statusEndpoints, statusFailures, statusNode, statusWorkers.listed(under: .rare), statusPorts,
            ClaimCommands.statusRoutes, statusUpstream, statusCluster, statusGossip.listed(under: .rare),
        ])

    private static let statusProblems = CommandSpec(
        name: "problems", summary: "Show what is wrong in the cluster.",
        details: """
            Lists the current problems of all nodes and endpoints, the worst first: unreachable nodes, frozen workers, certificates, full \
            disks, descriptor limits, and services that fail or hang.
            """,
        command: .serverStatusProblems, flags: statusFlags,
        examples: [ExampleSpec("piko server status problems", "Find out what is broken, and what to do:")])

    private static let statusEndpoints = CommandSpec(
        name: "endpoints", summary: "Show the state of every endpoint of the cluster.",
        details: """
            Lists each endpoint with its state, agents, requests and errors on all nodes. Endpoints with problems come first, with \
            the cause. An endpoint that lost its agents stays listed as offline for a day.
            """,
        command: .serverStatusEndpoints, flags: statusFlags,
        examples: [
            ExampleSpec("piko server status endpoints", "List all endpoints:"),
            ExampleSpec("piko server status endpoints --forward node-2", "Ask a single node:"),
        ])

    private static let statusFailures = CommandSpec(
        name: "failures", summary: "Show the last failures of the cluster and their causes.",
        details: """
            Lists failed requests and rejected agents of all nodes, the latest first. Failures with the same endpoint and cause share a \
            row. Shows at most 100 rows.
            """,
        command: .serverStatusFailures, flags: statusFlags,
        examples: [ExampleSpec("piko server status failures", "Find out why requests fail, and since when:")])

    private static let statusNode = CommandSpec(
        name: "node", summary: "Show the server's totals and its workers.",
        details: """
            Shows connections, requests, bytes, CPU time and memory for the server and its workers. Totals count from the server's \
            start. --watch adds rates per second.
            """,
        command: .serverStatusNode, flags: statusFlags,
        examples: [
            ExampleSpec("piko server status node --watch 2s", "Watch the server on this machine:"),
            ExampleSpec("piko server status node --forward node-2", "Ask another node of its cluster:"),
        ])

    private static let statusWorkers = CommandSpec(
        name: "workers", summary: "Show the workers and their event loops.",
        details: """
            Shows each worker's version, age, generation, state, connections, CPU and memory use, and event loop delays. After an upgrade or a \
            reload that starts new workers, several generations may run.
            """,
        command: .serverStatusWorkers, flags: statusFlags,
        examples: [ExampleSpec("piko server status workers --watch 1s", "Watch a reload:")])

    private static let statusPorts = CommandSpec(
        name: "ports", summary: "Show the server's ports and where they lead.",
        details: "Lists the ports for clients and agents, including proxy.ports, each with its route, TLS and state.",
        command: .serverStatusPorts, flags: statusFlags,
        examples: [ExampleSpec("piko server status ports", "Find a TCP port whose endpoint has no agent:")])

    private static let statusFlags = StatusConfig.flags(StatusConfig.ofStatus)

    static let serverUsage = CommandSpec(
        name: "usage", summary: "Show each tenant's usage across the cluster.",
        details: """
            Adds up each tenant's requests, bytes, connections and tunnel time across all nodes. Fails if a node doesn't answer. The \
            totals survive reloads and upgrades. They also survive restarts if server.state_dir is set.
            """,
        command: .serverUsage, flags: statusFlags,
        examples: [
            ExampleSpec("piko server usage", "Show the totals as a table:"),
            ExampleSpec("piko server usage --output csv > usage.csv", "Save them for billing:"),
        ])

    private static let statusUpstream = CommandSpec(
        name: "upstream", summary: "Show the agents connected to one server.",
        details: "Shows the endpoints, tunnels and traffic of one server. For the whole cluster, use piko server status endpoints.",
        subcommands: [
            CommandSpec(
                name: "endpoints", summary: "List the endpoints and how many listeners each has.",
                details: """
                    Lists this server's endpoints by name, each with its number of listeners. For the whole cluster, use piko server \
                    status endpoints.
                    """,
                command: .serverStatusUpstreamEndpoints, flags: statusFlags,
                examples: [
                    ExampleSpec("piko server status upstream endpoints", "Ask the server on this machine:"),
                    ExampleSpec("piko server status upstream endpoints --server.url http://10.0.0.7:8002", "Ask another one:"),
                ]),
            CommandSpec(
                name: "tunnels", summary: "List the tunnels of agents.",
                details: """
                    Lists the server's open tunnels with their endpoint, agent address and program, transport, start time and \
                    traffic.
                    """,
                command: .serverStatusUpstreamTunnels, flags: statusFlags,
                examples: [ExampleSpec("piko server status upstream tunnels", "Show them as a table:")]),
            CommandSpec(
                name: "traffic", summary: "List the traffic of each endpoint.",
                details: """
                    Lists each endpoint's requests, errors, connections and bytes since the server started. Up to 1,024 endpoints \
                    are counted separately; the rest are added up as "other".
                    """,
                command: .serverStatusUpstreamTraffic, flags: statusFlags,
                examples: [ExampleSpec("piko server status upstream traffic --watch 2s", "Watch it:")]),
        ])

    private static let nodeArgument = [
        ArgumentSpec(name: "NODE", help: "The node's name, or local for the node that answers.")
    ]

    private static let statusCluster = CommandSpec(
        name: "cluster", summary: "Show the cluster's nodes and their agents.",
        details: "Shows the nodes of the cluster as one server sees them.",
        subcommands: [
            CommandSpec(
                name: "summary", summary: "Show totals for the whole cluster.",
                details: "Shows each node's numbers and the totals for the cluster. Nodes that don't answer are listed without numbers.",
                command: .serverStatusClusterSummary, flags: statusFlags,
                examples: [ExampleSpec("piko server status cluster summary --watch 2s", "Watch the cluster:")]),
            CommandSpec(
                name: "nodes", summary: "List the nodes.",
                details: """
                    Lists all nodes that the server knows, including itself, with their status, addresses and numbers of endpoints \
                    and listeners.
                    """,
                command: .serverStatusClusterNodes, flags: statusFlags + StatusConfig.flags(StatusConfig.ofNodes),
                examples: [
                    ExampleSpec("piko server status cluster nodes", "Show all nodes as a table:"),
                    ExampleSpec("piko server status cluster nodes --status unreachable", "Show unreachable nodes:"),
                ]),
            CommandSpec(
                name: "node", summary: "Show one node and its endpoints.",
                details: "Shows a node as the server sees it, and how many listeners each of its endpoints has.",
                command: .serverStatusClusterNode, arguments: nodeArgument, flags: statusFlags,
                examples: [ExampleSpec("piko server status cluster node local", "Show the node that answers:")]),
        ])

    private static let statusGossip = CommandSpec(
        name: "gossip", summary: "Show the gossip state, for debugging.",
        details: "Shows the entries that a server has received from other nodes by gossip.",
        subcommands: [
            CommandSpec(
                name: "nodes", summary: "List the nodes and their gossip versions.",
                details: "Lists the nodes that the server knows by gossip, each with the latest version received.",
                command: .serverStatusGossipNodes, flags: statusFlags,
                examples: [ExampleSpec("piko server status gossip nodes", "Show them as a table:")]),
            CommandSpec(
                name: "node", summary: "Show every entry of one node.",
                details: "Shows all gossip entries that the server has for a node, ordered by version.",
                command: .serverStatusGossipNode, arguments: nodeArgument, flags: statusFlags,
                examples: [
                    ExampleSpec("piko server status gossip node node-1 --forward node-2", "Show what node-2 knows about node-1:")
                ]),
        ])
}

extension Commands {
    static let test = CommandSpec(
        name: "test", summary: "Try things out on this machine.",
        details: "Runs setups on this machine that normally need several machines.",
        subcommands: [
            CommandSpec(
                name: "cluster", summary: "Run a cluster on this machine.",
                details: """
                    Runs a cluster of servers on this machine behind a round-robin load balancer on ports 8000 (clients), 8001 \
                    (agents) and 8002 (admin). SIGHUP reloads all nodes. SIGTERM and SIGINT stop them.

                    Every node reads the file in --config.path, but gets its own addresses and name.
                    """,
                command: .testCluster,
                flags: CommonFlags.all + TestClusterConfig.keys.map(FlagSpec.init),
                examples: [
                    ExampleSpec("piko test cluster", "Run three nodes:"),
                    ExampleSpec("piko agent http my-endpoint 3000", "Connect an agent:"),
                    ExampleSpec("piko server status cluster nodes", "Show the cluster's nodes:"),
                ])
        ])
}
