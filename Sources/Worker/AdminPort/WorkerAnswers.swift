// What a worker says of itself when it is asked: its tunnels, its connections, its loop. Each answer is the elements of a JSON array;
// the supervisor puts those of all workers together.

import PikoBase
import PikoControl
import PikoDocuments
import PikoJSON
import PikoMemory
import PikoReactor
import PikoTelemetry
import PikoTransport
import PikoWire

/// Answers the supervisor's questions about this worker.
final class WorkerAnswers {
    private let loop: Loop
    private let setup: WorkerSetup
    private let tunnels: TunnelTable
    private let agents: AgentTable
    private let connections: ConnectionTable
    private let waitingRoom: WaitingRoom
    private let nodes: NodeTable
    private let succession: WorkerHandover
    private let disconnector: Disconnector
    private let telemetry: WorkerTelemetry
    private let supervisor: SupervisorLink

    /// The most tunnels of one endpoint that a worker describes.
    private static let describedMax = 1_000

    init(
        _ loop: Loop, _ setup: WorkerSetup, tunnels: TunnelTable, agents: AgentTable, connections: ConnectionTable,
        waitingRoom: WaitingRoom, nodes: NodeTable, succession: WorkerHandover, disconnector: Disconnector,
        telemetry: WorkerTelemetry, supervisor: SupervisorLink
    ) {
        self.loop = loop
        self.setup = setup
        self.tunnels = tunnels
        self.agents = agents
        self.connections = connections
        self.waitingRoom = waitingRoom
        self.nodes = nodes
        self.succession = succession
        self.disconnector = disconnector
        self.telemetry = telemetry
        self.supervisor = supervisor
    }

    /// Answers a question, a page in each turn of the loop.
    func answer(_ request: UInt64, _ question: String) {
        let parts: [() -> JSONValue]
        switch question {
        case "tunnels":
            // One that ended before it is its turn is told of as it was.
            parts = tunnels.open.prefix(ControlLimits.tunnelsToldMax).map { tunnel in { [unowned self] in .object(members(of: tunnel)) } }
        case "upstream/impaired":
            let impaired = tunnels.open.filter { service(of: $0) != "ok" }
            parts = impaired.prefix(ControlLimits.tunnelsToldMax).map { tunnel in { [unowned self] in .object(members(of: tunnel)) } }
        case _ where question.hasPrefix(AdminRoute.tunnelsOfEndpoint):
            let name = question.utf8.dropFirst(AdminRoute.tunnelsOfEndpoint.count)
            parts = tunnels.open.filter { $0.endpoint.bytes.elementsEqual(name) }.prefix(Self.describedMax).map { tunnel in
                { [unowned self] in
                    let exposure = TunnelExposure(tunnel.endpoint, offer: tunnel.offer?.offer, connections)
                    return .object(members(of: tunnel) + (exposure?.members(of: tunnel) ?? []))
                }
            }
        case _ where question.hasPrefix(ExplainQuestion.prefix):
            let asked = ExplainQuestion(JSONValue(document: Array(question.utf8.dropFirst(ExplainQuestion.prefix.count))) ?? .null)
            let port = connections.ports[ListenerKind.proxy.place] as? ProxyPort
            parts = port.map { port in [{ URLResolver.resolve(asked, at: port).json }] } ?? []
        case _ where StatusRoute(path: question) == .postgresClients:
            let endpoints = PostgresClient(question: question).map(connections.reception.postgresEndpoints(of:))
            parts = endpoints.map { names in [{ .array(names.map { .string($0) }) }] } ?? []
        case "connections":
            parts = connectionParts
        case "failures": parts = telemetry.failures.report(at: SystemClock.unixNanoseconds).map { failure in { failure } }
        case "problems": parts = problems.map { problem in { problem.json } }
        case "troubles": parts = (problems.map(\.json) + deadServices).map { trouble in { trouble } }
        case "heard":
            let latest = tunnels.open.compactMap { $0.session?.heardAt.nanoseconds }.max() ?? 0
            parts = [{ .integer(Int64(clamping: latest)) }]
        case "loop": parts = [{ [unowned self] in .object(loopMembers) }]
        default:
            // A newer supervisor asks for what this worker does not know.
            parts = DisconnectOrder(question: question).map { order in [{ [unowned self] in disconnect(order) }] } ?? []
        }
        WorkerAnswer(loop, supervisor, request, parts).start()
    }

    private var problems: [Problem] {
        let waits = connections.all.compactMap { ($0 as? ProxyConnection).flatMap(StallWatch.Wait.init) }
        return nodes.problems(reporter: setup.nodeID) + telemetry.stalls.problems(waits, at: loop.now, unixSeconds: SystemClock.unixSeconds)
            + PortMismatch.problems(connections)
    }

    /// A short form of the impaired tunnels, for which the supervisor asks regularly.
    private var deadServices: [JSONValue] {
        tunnels.open.filter { reportsDown($0) && $0.session?.isGoingAway == false }.prefix(256).map { tunnel in
            JSONValue(fields: ["endpoint": .string(tunnel.endpoint.name), "service": .string(service(of: tunnel))])
        }
    }

    private func members(of tunnel: Tunnel) -> [JSONMember] {
        let session = tunnel.session
        func number(_ value: some BinaryInteger) -> JSONValue { .integer(Int64(clamping: value)) }
        return [JSONMember("endpoint", .string(tunnel.endpoint.ownName))]
            + (tunnel.endpoint.tenant.isEmpty
                ? [] : [JSONMember("tenant", .string(String(decoding: tunnel.endpoint.tenant, as: UTF8.self)))])
            + [
                JSONMember("tunnel", .string("\(setup.worker)-\(tunnel.id)")), JSONMember("worker", number(setup.worker)),
                JSONMember("agent_addr", .string(tunnel.origin.address)), JSONMember("agent", .string(tunnel.origin.program)),
                JSONMember("transport", .string(tunnel.agent == nil ? "mux" : "direct")),
                JSONMember("since", .string(Timestamp.text(unixSeconds: tunnel.origin.since))),
                JSONMember("streams", number(session?.streamCount ?? 0)),
                JSONMember("data_connections", number(tunnel.agent == nil ? 0 : tunnel.endpoint.data?.count ?? 0)),
                JSONMember("bytes_in", number(session?.bytesReceived ?? 0)), JSONMember("bytes_out", number(session?.bytesSent ?? 0)),
                JSONMember("going_away", .bool(session?.isGoingAway ?? true)),
            ]
            + load(of: tunnel) + (tunnel.expiry.map { [JSONMember("expires", .string(Timestamp.text(unixSeconds: $0)))] } ?? [])
    }

    /// How busy the agent is, and whether it reaches its service.
    private func load(of tunnel: Tunnel) -> [JSONMember] {
        guard let place = tunnel.place, let load = agents.load(place) else { return [] }
        return [
            JSONMember("agent_id", .string(AgentTable.text(place.agent))), JSONMember("running", .integer(Int64(clamping: load.running))),
            JSONMember("service", .string(service(of: tunnel))),
        ] + (reportsDown(tunnel) ? [JSONMember("reports_down", .bool(true))] : [])
    }

    /// Whether the agent itself says that its service is down. The original agents never do.
    private func reportsDown(_ tunnel: Tunnel) -> Bool {
        isCurrent(tunnel.serviceDownAt) || tunnel.place.flatMap(agents.load)?.traits.contains(.unhealthy) == true
    }

    private func isCurrent(_ reportTime: Instant?) -> Bool { reportTime.map { loop.now - $0 < .seconds(60) } ?? false }

    private func service(of tunnel: Tunnel) -> String {
        guard let load = tunnel.place.flatMap(agents.load) else { return "ok" }
        if isCurrent(tunnel.serviceDownAt) || isCurrent(tunnel.serviceSuspectAt) { return "unreachable" }
        // A pause may last only a second. Keep showing the failure for a minute, unless the service has answered since.
        let hasFailed = load.pausedUntil != 0 && load.pausedUntil &+ 60_000_000_000 > loop.now.nanoseconds
        return load.traits.contains(.unhealthy) ? "unhealthy" : hasFailed ? "unreachable" : "ok"
    }

    /// Ends whom the order names, and tells how many.
    private func disconnect(_ order: DisconnectOrder) -> JSONValue {
        let count = disconnector.end(order)
        return .object([JSONMember("agents", .integer(Int64(count.agents))), JSONMember("clients", .integer(Int64(count.clients)))])
    }

    private var connectionParts: [() -> JSONValue] {
        let http = connections.all.prefix(ControlLimits.connectionsToldMax).map { one in
            { [unowned self] in describe(one.listener, client: one.clientHost, state: one.stateName, (one as? ProxyConnection)?.request.target.serving) }
        }
        let streams = connections.streams.values.prefix(ControlLimits.connectionsToldMax - http.count).map { one in
            { [unowned self] in describe(.proxy, client: one.request.origin.peer.hostText, state: "stream", one.request.target.endpoint) }
        }
        return http + streams
    }

    private func describe(_ listener: ListenerKind, client: [UInt8], state: String, _ endpoint: Endpoint?) -> JSONValue {
        .object(
            [
                JSONMember("worker", .integer(Int64(setup.worker))), JSONMember("port", .string("\(listener.name)")),
                JSONMember("client", .string(String(decoding: client, as: UTF8.self))), JSONMember("state", .string(state)),
            ] + (endpoint.map { [JSONMember("endpoint", .string($0.name))] } ?? []))
    }

    private var loopMembers: [JSONMember] {
        let counts = loop.counters
        let times = loop.turnTimes
        func number(_ value: some BinaryInteger) -> JSONValue { .integer(Int64(clamping: value)) }
        return [
            JSONMember("worker", number(setup.worker)), JSONMember("generation", number(succession.generation)),
            JSONMember("backend", .string(loop.backendDescription)), JSONMember("turns", number(counts.turns)),
            JSONMember("events", number(counts.events)), JSONMember("system_calls", number(counts.systemCalls)),
            JSONMember("turn_bounds_seconds", .array(TurnTimes.bounds.map { .number(Double($0) / 1e9) })),
            JSONMember("turn_counts", .array(times.counts.dropLast().map(number))),
            JSONMember("turn_seconds_sum", .number(Double(times.counts.last ?? 0) / 1e9)),
            JSONMember("turn_seconds_longest", .number(Double(times.longest) / 1e9)),
            JSONMember("handles_open", number(counts.handlesOpen)), JSONMember("handles_lingering", number(counts.handlesLingering)),
            JSONMember("handles_max", number(loop.limits.handlesMax)),
            JSONMember("output_bytes", number(counts.outputBytes)), JSONMember("output_chunks", number(counts.outputChunks)),
            JSONMember("receive_buffer_shortages", number(counts.receiveBufferShortages)),
            JSONMember("pumps", number(counts.pumps)), JSONMember("pipes", number(counts.pipes)),
            JSONMember("pipe_shortages", number(counts.pipeShortages)),
            JSONMember("tunnels", number(tunnels.open.count)), JSONMember("connections", number(connections.count)),
            JSONMember("relays", number(connections.relayCount)), JSONMember("waiting_requests", number(waitingRoom.count)),
        ]
    }
}

/// An answer on its way. It keeps itself until it is given.
private final class WorkerAnswer {
    private let loop: Loop
    private let supervisor: SupervisorLink
    private let request: UInt64
    private var parts: ArraySlice<() -> JSONValue>
    private var hasBegun = false
    private var timer: CallbackTimer?

    /// Elements that are written in one turn, and bytes of a page: an element has at most some two kilobytes.
    private static let elementsMax = 100
    private static let pageBytes = 48_000
    /// Between two pages: others have their turns, and the socket has room for the next.
    private static let pause = Duration.milliseconds(1)

    init(_ loop: Loop, _ supervisor: SupervisorLink, _ request: UInt64, _ parts: [() -> JSONValue]) {
        self.loop = loop
        self.supervisor = supervisor
        self.request = request
        self.parts = parts[...]
    }

    func start() {
        timer = CallbackTimer(loop) { [self] in step() }
        step()
    }

    private func step() {
        var page = ByteBuffer()
        var count = 0
        while count < Self.elementsMax, let part = parts.popFirst() {
            if hasBegun { page.append(UInt8(ascii: ",")) }
            hasBegun = true
            part().write(into: &page)
            count += 1
            if page.count >= Self.pageBytes { break }
        }
        let isLast = parts.isEmpty
        supervisor.send(.inquiryPage(request: request, bytes: [UInt8](copying: page.span), last: isLast))
        if isLast {
            timer = nil
        } else {
            timer?.schedule(after: Self.pause)
        }
    }
}
