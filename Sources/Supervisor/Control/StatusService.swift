// Status reports for the admin port and the control socket. The supervisor builds them, because no worker sees the whole node.

import PikoBase
import PikoConfig
import PikoControl
import PikoDocuments
import PikoFeatureSeam
import PikoJSON
import PikoMemory
import PikoReactor
import PikoServerSettings
import PikoTelemetry

/// A feature that remembers the agents that have left.
protocol AgentHistory {
    var hasHadAgent: Bool { get }
}

/// Reports on the node, its workers and its traffic.
final class StatusService: OperationSource {
    private let parts: NodeParts
    private let lifecycle: Lifecycle
    private let identity: NodeIdentity
    private let memory: NodeMemory
    private let traffic: NamedTraffic?
    private let registry: Registry
    private let inquiries: Inquiries
    private let readiness: Readiness
    private let problems: ProblemWatch
    private let features: [any NodeFeature]
    private let cluster: () -> Cluster?
    private let explainOutage: (inout EndpointEntry) -> Void
    private var history = LoadHistory()
    private var online = OnlineSearch()
    private let postgres: PostgresSurvey
    private lazy var health = HealthOperations(
        parts, registry: registry, endpoints: { [unowned self] in endpoints },
        askWorkers: { [unowned self] route, list, reply in ask(route.rawValue, list, [], reply) })

    init(
        _ parts: NodeParts, lifecycle: Lifecycle, identity: NodeIdentity, memory: NodeMemory, traffic: NamedTraffic?, registry: Registry,
        inquiries: Inquiries, readiness: Readiness, problems: ProblemWatch, features: [any NodeFeature], cluster: @escaping () -> Cluster?,
        explainOutage: @escaping (inout EndpointEntry) -> Void
    ) {
        self.explainOutage = explainOutage
        self.parts = parts
        self.lifecycle = lifecycle
        self.identity = identity
        self.memory = memory
        self.traffic = traffic
        self.registry = registry
        self.inquiries = inquiries
        self.readiness = readiness
        self.problems = problems
        self.features = features
        self.cluster = cluster
        postgres = PostgresSurvey(parts, processes: registry.processes, inquiries: inquiries)
    }

    var operations: [Operation] {
        let ofCluster = [StatusRoute.clusterNodes, .clusterNode, .gossipNodes, .gossipNode].map { route in
            Operation(status: route) { [self] path, reply in reply(cluster()?.report(path) ?? .failure(503, "this node is in no cluster")) }
        }
        return ofCluster + workerReports + health.operations + [
            Operation(command: "info") { [self] _, reply in reply(.object(info)) },
            Operation(command: "workers") { [self] _, reply in reply(JSONValue(fields: ["workers": workers])) },
            Operation(status: .node) { [self] in .object(status) },
            Operation(status: .ports) { [self] in PortReport.json(lifecycle.setup.config, parts.ports, registry.routes) },
            Operation(status: .traffic) { [self] in trafficReport },
            Operation(status: .endpoints) { [self] in endpoints.json },
            Operation(status: .agentCounts) { [self] in .object(registry.routes.endpoints.map { JSONMember($0.name, .count($0.value)) }) },
            Operation(status: .usage) { [self] in usageReport },
            Operation(status: .online) { [self] path, reply in reply(online.report(at: path, registry.routes, aliases: parts.aliases)) },
            Operation(status: .postgresClients) { [self] path, reply in postgres.report(at: path, reply) },
            Operation(status: .history) { [self] in
                history.report(node: registry.nodeID, current: (clientTotals, parts.loop.now, SystemClock.unixNanoseconds))
                    .updating(fields: ["has_had_agent": .bool(hasHadAgent)])
            },
            Operation(status: .metrics) { [self] path, reply in
                var report = cluster()?.report(path) ?? Report(status: 200)
                if report.status == 200 { report.body += processMetrics }
                reply(report)
            },
        ]
    }

    /// The reports that wait for the workers' answers.
    private var workerReports: [Operation] {
        [
            Operation(status: .workers) { [self] _, reply in ask("loop", "loops", [JSONMember("workers", workers)], reply) },
            Operation(status: .loops) { [self] _, reply in ask("loop", "loops", [], reply) },
            Operation(status: .failures) { [self] _, reply in ask("failures", "failures", [], reply) },
            Operation(status: .problems) { [self] _, reply in ask("problems", "problems", [], own: problems.check().map(\.json), reply) },
            Operation(status: .impairedTunnels) { [self] path, reply in ask(path, "tunnels", [], reply) },
            Operation(status: .tunnelsOfEndpoint) { [self] path, reply in ask(path, "tunnels", [], reply) },
            Operation(status: .tunnels) { [self] _, reply in
                ask("tunnels", "tunnels", [], isShort: registry.routes.tunnelCount > ControlLimits.tunnelsToldMax, reply)
            },
            Operation(status: .connections) { [self] _, reply in
                let isShort = registry.processes.workers.contains { $0.load.connections > ControlLimits.connectionsToldMax }
                ask("connections", "connections", [], isShort: isShort, reply)
            },
        ]
    }

    private var hasHadAgent: Bool { features.contains { ($0 as? any AgentHistory)?.hasHadAgent == true } }

    private var endpoints: [EndpointEntry] { EndpointReport.entries(registry, traffic, now: parts.loop.now, explain: explainOutage) }

    /// A report with what the workers answer as its member `name`. `isShort`: they may have more than they tell.
    /// `own`: the supervisor's elements of the list.
    private func ask(
        _ question: String, _ name: String, _ members: [JSONMember], own: [JSONValue] = [], isShort: Bool = false,
        _ reply: @escaping (Report) -> Void
    ) {
        // Waiting for a frozen worker would delay the report that names it.
        let workers = registry.processes.workers.filter { !$0.isStalled }
        let isShort = isShort || workers.count < registry.processes.workers.count
        let isAsked = inquiries.ask(question, workers) { [unowned self] answer in
            let head = members + [JSONMember("node", .string(registry.nodeID)), JSONMember("complete", .bool(answer.isWhole && !isShort))]
            var text = ByteBuffer()
            JSONValue.object(head + [JSONMember(name, .array(own))]).write(into: &text)
            var report = Report(status: 200)
            report.body = [UInt8](copying: text.span)
            report.body.removeLast(2)
            if !own.isEmpty, !answer.elements.isEmpty { report.body.append(UInt8(ascii: ",")) }
            report.body += answer.elements + Array("]}".utf8)
            reply(report)
        }
        if !isAsked { reply(.busy) }
    }

    /// Answers a worker's question about numbers, in pages.
    func answer(_ link: WorkerLink, _ request: UInt64, _ kind: StatusKind) {
        let entries = registry.routes.endpoints
        var start = 0
        repeat {
            let end = min(start + ControlLimits.statusEntriesMax, entries.count)
            let page = Array(entries[start..<end])
            link.send(.statusPage(request: request, kind: kind, entries: page, last: end == entries.count))
            start = end
        } while start < entries.count
    }

    // MARK: The node

    /// Looks for problems, and adds a sample to the traffic history if one is due.
    func sample() -> [Problem] {
        if history.isDue(parts.loop.now) { history.note(clientTotals, at: parts.loop.now, SystemClock.unixNanoseconds) }
        return problems.check()
    }

    /// The node's totals with only the bytes of its own clients, so that sums over a cluster count each byte once.
    private var clientTotals: NodeTotals {
        var totals = NodeTotals(memory.region.read())
        let entries = traffic?.endpoints.read() ?? []
        totals.bytesIn = entries.reduce(0) { $0 &+ $1[.bytesIn] }
        totals.bytesOut = entries.reduce(0) { $0 &+ $1[.bytesOut] }
        return totals
    }

    var info: [JSONMember] {
        [
            JSONMember("version", .string(BuildInfo.version)),
            JSONMember("pid", .integer(Int64(System.processIdentifier))),
            JSONMember("state", .string("\(lifecycle.machine.stateName)")),
            JSONMember("ready", .bool(readiness.isReady)),
            JSONMember("generation", .integer(Int64(lifecycle.machine.currentGeneration))),
            JSONMember("io_backend", .string(parts.loop.backendDescription)),
            JSONMember("endpoints", .integer(Int64(registry.routes.endpointCount))),
            JSONMember("upstreams", .integer(Int64(registry.routes.tunnelCount))),
            JSONMember("node_id", .string(registry.nodeID)),
            JSONMember("nodes", .integer(Int64((cluster()?.known.count ?? 0) + 1))),
            JSONMember("listeners", listeners),
            JSONMember("ports", PortReport.json(lifecycle.setup.config, parts.ports, registry.routes)),
            JSONMember("workers", workers),
        ] + (readiness.whyNobodyIsServed.map { [JSONMember("serves_nobody", .string($0))] } ?? [])
    }

    private var listeners: JSONValue {
        func listener(_ name: String, _ address: SocketAddress) -> JSONValue {
            .object([JSONMember("name", .string(name)), JSONMember("address", .string(address.description))])
        }
        return .array(
            ListenerKind.allCases.flatMap { kind in parts.ports.addresses(kind).map { listener("\(kind.name)", $0) } }
                + (cluster().map { [listener("gossip", $0.gossipAddress)] } ?? []))
    }

    var workers: JSONValue {
        .array(
            registry.processes.workers.map { worker in
                let figures = ProcessFigures.read(worker.child.pid)
                return .object([
                    JSONMember("pid", .integer(Int64(worker.child.pid))),
                    JSONMember("id", .integer(Int64(worker.worker))),
                    JSONMember("generation", .integer(Int64(worker.generation))),
                    JSONMember("place", .integer(Int64(worker.place))),
                    JSONMember("state", .string(worker.isStalled ? "stalled" : "\(lifecycle.machine.stateName(of: worker.worker))")),
                    JSONMember("connections", .integer(Int64(clamping: worker.load.connections))),
                    JSONMember("cpu_seconds", .number(Double(figures?.processorNanoseconds ?? 0) / 1e9)),
                    JSONMember("memory_bytes", .integer(Int64(clamping: figures?.residentBytes ?? 0))),
                    JSONMember("version", .string(worker.version)),
                    JSONMember("age_seconds", .integer(figures?.ageSeconds ?? 0)),
                ])
            })
    }

    private var status: [JSONMember] {
        let totals = NodeTotals(memory.region.read())
        let figures = processFigures
        let names = ["other", "2xx", "3xx", "4xx", "5xx"]
        func number(_ value: UInt64) -> JSONValue { .integer(Int64(clamping: value)) }
        return info.filter { $0.name != "pid" && $0.name != "listeners" && $0.name != "workers" } + [
            JSONMember("started", .string(Timestamp.text(unixNanoseconds: identity.started))),
            JSONMember("now", .string(Timestamp.text(unixNanoseconds: SystemClock.unixNanoseconds))),
            JSONMember("uptime_seconds", number((SystemClock.unixNanoseconds &- identity.started) / 1_000_000_000)),
            JSONMember("connections", .object(PortLabel.allCases.map { JSONMember("\($0)", number(totals.connections[$0.rawValue])) })),
            JSONMember(
                "requests",
                .object([
                    JSONMember("total", number(totals.requests.reduce(0, &+))), JSONMember("in_flight", number(totals.inFlight)),
                    JSONMember("from_nodes", number(totals.fromNodes)),
                    JSONMember("errors_from_nodes", number(totals.errorsFromNodes)),
                    JSONMember("by_status", .object(zip(names, totals.requests).map { JSONMember($0, number($1)) })),
                    JSONMember("latency_seconds_sum", .number(Double(totals.latencyNanoseconds) / 1e9)),
                    JSONMember("latency_bounds_seconds", .array(NodeTotals.latencyBounds.map { .number($0) })),
                    JSONMember("latency_counts", .array(totals.latencies.map(number))),
                ])),
            JSONMember("bytes", .object([JSONMember("in", number(totals.bytesIn)), JSONMember("out", number(totals.bytesOut))])),
            JSONMember("cpu_seconds", .number(Double(figures.processorNanoseconds) / 1e9)),
            JSONMember("memory_bytes", number(figures.residentBytes)),
            JSONMember("workers", workers),
        ]
    }

    private var trafficReport: JSONValue {
        .array(
            (traffic?.endpoints.read() ?? []).map { entry in
                let name = TrafficName(entry)
                return .object(
                    [JSONMember("endpoint", .string(name.endpoint))]
                        + (name.tenant.isEmpty ? [] : [JSONMember("tenant", .string(name.tenant))])
                        + [
                            JSONMember("requests", .integer(Int64(clamping: entry.requests))),
                            JSONMember("errors", .integer(Int64(clamping: entry[.status5xx]))),
                            JSONMember("seconds", .number(Double(entry[.nanoseconds]) / 1e9)),
                            JSONMember("connections", .integer(Int64(clamping: entry[.connections]))),
                            JSONMember("bytes_in", .integer(Int64(clamping: entry[.bytesIn]))),
                            JSONMember("bytes_out", .integer(Int64(clamping: entry[.bytesOut]))),
                        ])
            })
    }

    /// The totals of tenants. Without tenants, this doesn't touch the memory, so that it takes no space.
    private var usageTotals: [TenantUsage] {
        let upstream = lifecycle.setup.config.upstream
        return upstream.tenants.isEmpty && upstream.tenantsFolder.isEmpty && parts.records.records(of: .tenant).isEmpty
            ? [] : memory.usage.totals
    }

    /// What each tenant has used of this node.
    private var usageReport: JSONValue {
        .array(usageTotals.map { TenantFigures(usage: $0).json } + memory.usage.closed.totals.map { TenantFigures(closed: $0).json })
    }

    // MARK: Processes

    /// All processes of the node together, those that ended included.
    private var processFigures: ProcessFigures {
        var sum = ProcessFigures.read(System.processIdentifier) ?? ProcessFigures()
        sum.processorNanoseconds &+= ProcessFigures.endedChildrenNanoseconds
        for worker in registry.processes.workers {
            guard let figures = ProcessFigures.read(worker.child.pid) else { continue }
            sum.processorNanoseconds &+= figures.processorNanoseconds
            sum.residentBytes &+= figures.residentBytes
            sum.virtualBytes &+= figures.virtualBytes
        }
        return sum
    }

    private var processMetrics: [UInt8] {
        var metrics = MetricsWriter()
        let sum = processFigures
        metrics.family("process_cpu_seconds_total", .counter, "Processor time of all processes of the node.")
        metrics.seconds(sum.processorNanoseconds)
        metrics.gauge(
            "process_resident_memory_bytes", "Memory of the node's processes; shared memory counts once for each.", sum.residentBytes)
        let used = MemoryUse.bytes(supervisor: System.processIdentifier, workers: registry.processes.workers.map { $0.child.pid })
        metrics.gauge("piko_memory_bytes", "Estimated memory of the supervisor and workers; what workers share counts once.", used)
        metrics.counter(
            "piko_routes_evicted_total", "Cached routes that workers discarded because the node tracked too many.",
            registry.watchers.evictionCount)
        metrics.gauge("process_virtual_memory_bytes", "Address space of all processes of the node.", sum.virtualBytes)
        metrics.gauge(
            "process_open_fds", "Descriptors that the supervisor has open.",
            UInt64(ProcessFigures.openDescriptors(System.processIdentifier) ?? 0))
        metrics.gauge("process_max_fds", "Descriptors that a process may have open.", UInt64(System.raiseDescriptorLimit()))
        metrics.family("process_start_time_seconds", .gauge, "When the node started, in seconds since 1970.")
        metrics.seconds(identity.started)
        problems.render(into: &metrics)
        for feature in features { feature.render(into: &metrics) }
        let tenants = Set(lifecycle.setup.config.upstream.tenants.map(\.id))
        MetricsText.render(usageTotals.filter { tenants.contains($0.tenant) }, into: &metrics)
        metrics.family("piko_generation", .gauge, "The generation that gets new connections.")
        metrics.value(UInt64(lifecycle.machine.currentGeneration))
        let workers = registry.processes.workers.map { worker in
            (worker, [("worker", "\(worker.worker)"), ("generation", "\(worker.generation)")], ProcessFigures.read(worker.child.pid))
        }
        metrics.family("piko_worker_cpu_seconds_total", .counter, "Processor time of a worker.")
        for (_, labels, figures) in workers { if let figures { metrics.seconds(figures.processorNanoseconds, labels) } }
        metrics.family("piko_worker_resident_memory_bytes", .gauge, "Memory of a worker.")
        for (_, labels, figures) in workers { if let figures { metrics.value(figures.residentBytes, labels) } }
        metrics.family("piko_worker_connections", .gauge, "Connections that a worker has open, by port.")
        for (worker, labels, _) in workers {
            for port in PortLabel.allCases {
                metrics.value(min(worker.gauge(port.open), UInt64(UInt32.max)), labels + [("port", "\(port)")])
            }
        }
        metrics.family("piko_worker_requests_in_flight", .gauge, "Requests that a worker serves.")
        for (worker, labels, _) in workers { metrics.value(min(worker.gauge(.requestsInFlight), UInt64(UInt32.max)), labels) }
        return [UInt8](copying: metrics.text.span)
    }
}
