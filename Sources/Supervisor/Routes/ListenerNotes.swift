// Tells the other nodes which listeners this node has, for the endpoints with affinity, and collects theirs (docs/dev/affinity.md).
//
// This node's sessions are read from the workers' shared table. It outlasts an upgrade, so no worker has to repeat anything.

import PikoBase
import PikoConfig
import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoMemory
import PikoReactor
import PikoRecords
import PikoServerSettings
import PikoTelemetry

/// Fills `ListenerSessions`, from which the registry answers the workers.
final class ListenerNotes: NodeFeature {
    private let loop: Loop
    private let registry: Registry
    private let agents: AgentMemory
    private let reporter: AccessReporter
    private let readiness: Readiness
    private let cluster: () -> Cluster?
    private var sessions = ListenerSessions()
    private var settings = AffinitySettings()
    private var reconnectWait = Duration.zero
    /// Set while some endpoint may have affinity.
    private var rules: AccessMap?
    /// Endpoints with a session that is still being registered. If it is refused, no event says so.
    private var unsettled: Set<ExactName> = []
    /// This node's `stopped` notes, oldest first.
    private var stops: [(note: ListenerNote, expiry: Instant)] = []
    /// The endpoints with too many sessions, and since when in Unix seconds.
    private var crowded: [ExactName: UInt64] = [:]
    private lazy var timer = CallbackTimer(loop) { [unowned self] in review() }

    private static let reviewTime = Duration.seconds(1)
    /// Beyond so many notes, other nodes wait for a stopped listener as for any other.
    private static let stopsMax = 4_096
    private static let problemsMax = 20

    init(
        _ loop: Loop, registry: Registry, agents: AgentMemory, reporter: AccessReporter, readiness: Readiness,
        cluster: @escaping () -> Cluster?
    ) {
        self.loop = loop
        self.registry = registry
        self.agents = agents
        self.reporter = reporter
        self.readiness = readiness
        self.cluster = cluster
        registry.listeners = { [unowned self] in sessions.list(of: $0) }
    }

    /// The notes stay published during an upgrade, so that no client moves. Those of ended sessions go now.
    func start() {
        configurationChanged()
        for case .stopped(let note) in cluster()?.ownNotes ?? [] { cluster()?.publish(.stopped(note), isPresent: false) }
        for case .listener(let note) in cluster()?.ownNotes ?? [] {
            let isOpen = sessions.open(of: note.endpoint.text, at: nil).contains(Self.session(of: note, at: nil))
            if !isOpen { cluster()?.publish(.listener(note), isPresent: false) }
        }
    }

    func stop() { timer.cancel() }

    var problems: [Problem] {
        let fault = "has more than \(ListenerList.sessionsMax) tunnels, so its sticky clients can change replicas between nodes"
        let remedy = "run fewer replicas, lower connect.redundancy, or split the endpoint"
        return crowded.sorted { $0.key.text < $1.key.text }.prefix(Self.problemsMax).map { name, since in
            let text = "the endpoint \(VisibleText.escaping(name.text)) \(fault); \(remedy)"
            return Problem(.configuration, .warning, of: .endpoint(name.text), since: since, text)
        }
    }

    // MARK: This node's listeners

    func configurationChanged() {
        let map = reporter.current
        let next = AffinitySettings(map.config, guards: map.guards)
        rules = next.isUsed ? map : nil
        reconnectWait = map.config.proxy.reconnectWait.usual
        if exchange(&settings, with: next) != next { readAll() }
    }

    func recordsChanged(_ keys: [RecordKey]) {
        if keys.contains(where: { $0.kind == .rule }) { configurationChanged() }
    }

    func tunnelRegistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) { if settings.isUsed { read(endpoint) } }

    func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {
        guard settings.isUsed else { return }
        if let agent = process.link.receivedFields.number(.stoppedSession) { sessionStopped(agent, of: endpoint) }
        read(endpoint)
    }

    func workerEnded(_ worker: UInt32) { if settings.isUsed { readAll() } }

    /// The other nodes hear of the stop first, so that they never begin to wait.
    private func sessionStopped(_ agent: UInt64, of endpoint: String) {
        guard let session = sessions.own(agent, of: endpoint) else { return }
        change(endpoint) { $0.removeStopped(session, of: endpoint) }
        if stops.count < Self.stopsMax {
            let note = Self.note(for: session, of: endpoint)
            cluster()?.publish(.stopped(note), isPresent: true)
            stops.append((note, expiry: loop.now + ListenerSession.waitTime(isAfterDrain: false)))
            reviewSoon()
        }
        publish(session, of: endpoint, isPresent: false)
    }

    private func readAll() {
        let names = registry.routes.localCounts.map(\.endpoint) + sessions.endpoints
        for name in Set(names.map { ExactName($0) }) { read(name.text) }
    }

    /// Brings the table and the notes in line with the workers' sessions.
    private func read(_ endpoint: String) {
        let found = agents.sessions(of: endpoint)
        let known = sessions.open(of: endpoint, at: nil)
        if found.isEmpty, known.isEmpty { return }
        let isSticky = rules?.affinity(of: endpoint) ?? .off != .off
        let open = isSticky ? found.map { ListenerSession(agent: $0.agent, listener: $0.traits.listener, node: nil) } : []
        if isSticky, found.contains(where: { $0.traits.contains(.pending) }) { unsettled.insert(ExactName(endpoint)) }

        let knownAgents = Set(known.map(\.agent))
        let openAgents = Set(open.map(\.agent))
        for session in open where !knownAgents.contains(session.agent) {
            change(endpoint) { $0.add(session, of: endpoint) }
            publish(session, of: endpoint, isPresent: true)
        }
        let disconnect = isSticky ? disconnect(isInDrain: readiness.isLeaving) : nil
        for session in known where !openAgents.contains(session.agent) {
            change(endpoint) { $0.remove(session, of: endpoint, disconnect: disconnect) }
            publish(session, of: endpoint, isPresent: false)
        }
        reviewSoon()
    }

    private func publish(_ session: ListenerSession, of endpoint: String, isPresent: Bool) {
        cluster()?.publish(.listener(Self.note(for: session, of: endpoint)), isPresent: isPresent)
    }

    private static func note(for session: ListenerSession, of endpoint: String) -> ListenerNote {
        ListenerNote(agent: session.agent, listener: session.listener, endpoint: ExactName(endpoint))
    }

    // MARK: Other nodes' listeners

    func clusterChanged(_ event: ClusterEvent) {
        switch event {
        case .note(.listener(let note), let node, let isPresent): take(note, from: node, isPresent: isPresent)
        case .note(.stopped(let note), let node, isPresent: true):
            change(note.endpoint.text) { $0.removeStopped(Self.session(of: note, at: node), of: note.endpoint.text) }
        case .nodeGone(let node): forget(node)
        case .membersChanged, .note: break
        }
    }

    private static func session(of note: ListenerNote, at node: String?) -> ListenerSession {
        ListenerSession(agent: note.agent, listener: note.listener, node: node)
    }

    private func take(_ note: ListenerNote, from node: String, isPresent: Bool) {
        let endpoint = note.endpoint.text
        let session = Self.session(of: note, at: node)
        if isPresent { return change(endpoint) { $0.add(session, of: endpoint) } }
        let disconnect = disconnect(isInDrain: registry.routes.remote.node(node)?.status == .draining)
        change(endpoint) { $0.remove(session, of: endpoint, disconnect: disconnect) }
        reviewSoon()
    }

    /// The clients of an unreachable node's listeners have waited since its loss.
    private func forget(_ node: String) {
        let loss = registry.unreachableSince[node].map { ListenerSession.Disconnect(at: $0, deadline: $0) }
        let disconnect = loss ?? disconnect(isInDrain: true)
        for endpoint in sessions.endpoints {
            for session in sessions.open(of: endpoint, at: node) {
                change(endpoint) { $0.remove(session, of: endpoint, disconnect: disconnect) }
            }
        }
        reviewSoon()
    }

    // MARK: Changes

    private func disconnect(isInDrain: Bool) -> ListenerSession.Disconnect {
        ListenerSession.Disconnect(at: loop.now, deadline: loop.now + ListenerSession.waitTime(isAfterDrain: isInDrain))
    }

    /// Workers have a list only while there are several listeners.
    private func change(_ endpoint: String, _ apply: (inout ListenerSessions) -> Void) {
        let hadList = sessions.hasSeveralListeners(endpoint)
        apply(&sessions)
        crowded[endpoint] = sessions.hasTooMany(endpoint) ? crowded[endpoint] ?? StateFolder.now : nil
        if hadList || sessions.hasSeveralListeners(endpoint) { registry.listenersChanged(endpoint) }
    }

    private func reviewSoon() {
        let hasWork = sessions.hasDisconnects || !unsettled.isEmpty || !stops.isEmpty
        if hasWork, !timer.isScheduled { timer.schedule(after: Self.reviewTime) }
    }

    private func review() {
        sessions.forgetDisconnects(dueAt: loop.now, reconnectWait: reconnectWait)
        let expired = stops.prefix { $0.expiry <= loop.now }.map(\.note)
        stops.removeFirst(expired.count)
        for note in expired { cluster()?.publish(.stopped(note), isPresent: false) }
        for endpoint in exchange(&unsettled, with: []) { read(endpoint.text) }
        reviewSoon()
    }
}

/// The settings and rules that decide about affinity. Most changes of a configuration leave them alone.
private struct AffinitySettings: Equatable {
    private var usual = AffinityChoice.off
    private var listed: [EndpointRule] = []
    private var ofTenants: [String: [EndpointRule]] = [:]
    private var added: [GuardList] = []

    init() {}

    init(_ config: ServerConfig, guards: [GuardList]) {
        usual = config.proxy.visitors.affinity
        if config.rules.endpoints.setAffinity { listed = config.rules.endpoints }
        for tenant in config.upstream.tenants where tenant.endpoints.setAffinity { ofTenants[tenant.id] = tenant.endpoints }
        added = guards.filter { $0.affinity != nil }
    }

    var isUsed: Bool { usual != .off || !listed.isEmpty || !ofTenants.isEmpty || !added.isEmpty }
}
