// Keeps an endpoint protected while it has several agents. A request may go to any of them, so a guard works only if all have it.
//
// An agent can demand its guards of the others. While it is connected to any node, a tunnel that lacks one is closed and refused.

import PikoBase
import PikoControl
import PikoFeatureSeam
import PikoGossip
import PikoReactor

/// The guards that agents demand, and the tunnels of this node that must have them.
final class GuardDemands: NodeFeature {
    private struct TunnelID: Hashable {
        let worker: UInt32
        let number: UInt64
    }

    private let loop: Loop
    private let registry: Registry
    private let cluster: () -> Cluster?
    /// This node's tunnels that have guards.
    private var guarded: [TunnelID: OfferLine] = [:]
    private var local: [GuardDemand: Set<TunnelID>] = [:]
    /// The other nodes that have each demand.
    private var remote: [GuardDemand: Set<String>] = [:]
    private var unchecked: Set<ExactName> = []
    private lazy var checker = CallbackTimer(loop) { [unowned self] in closeUnguardedTunnels() }

    /// A check reads the whole routing table, so it waits for more endpoints.
    private static let checkDelay = Duration.milliseconds(200)
    /// After an upgrade, the workers need a moment to repeat their tunnels' guards.
    private static let upgradeDelay = Duration.seconds(2)

    init(_ loop: Loop, registry: Registry, cluster: @escaping () -> Cluster?) {
        self.loop = loop
        self.registry = registry
        self.cluster = cluster
    }

    func start() {
        if registry.routes.tunnelCount > 0 { checker.schedule(after: Self.upgradeDelay) }
    }

    /// The next program publishes the notes again.
    func stop() {
        checker.cancel()
        for demand in local.keys { cluster()?.publish(.demand(demand), isPresent: false) }
    }

    // MARK: Demands

    func tunnelRegistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {
        let line = Self.registeringOffer(at: process)
        if let line { add(line, at: process) }
        if missingGuard(of: line, at: endpoint) != nil { checkSoon(ExactName(endpoint)) }
    }

    func receive(_ request: FeatureRequest, from process: WorkerProcess) {
        guard case .offers(let lines) = request else { return }
        for line in lines { add(line, at: process) }
    }

    func tunnelUnregistered(_ tunnel: UInt64, endpoint: String, at process: WorkerProcess) {
        remove(TunnelID(worker: process.worker, number: tunnel))
    }

    func workerEnded(_ worker: UInt32) {
        for id in guarded.keys where id.worker == worker { remove(id) }
    }

    func clusterChanged(_ event: ClusterEvent) {
        switch event {
        case .note(.demand(let demand), let node, isPresent: true):
            if remote[demand, default: []].insert(node).inserted { checkSoon(demand.endpoint) }
        case .note(.demand(let demand), let node, isPresent: false): withdraw(demand, at: node)
        case .nodeGone(let node): for demand in remote.keys { withdraw(demand, at: node) }
        default: break
        }
    }

    private static func registeringOffer(at process: WorkerProcess) -> OfferLine? {
        process.link.receivedFields.lines(.offers).first.flatMap(OfferLine.init)
    }

    private static func demands(of line: OfferLine) -> [GuardDemand] {
        let offer = line.offer.offer
        return offer.demandsGuards ? offer.guards.map { GuardDemand($0, at: ExactName(line.endpoint)) } : []
    }

    private func add(_ line: OfferLine, at process: WorkerProcess) {
        let id = TunnelID(worker: process.worker, number: line.tunnel)
        guard !line.offer.offer.guards.isEmpty, isRegistered(id) else { return }
        guarded[id] = line
        for demand in Self.demands(of: line) {
            local[demand, default: []].insert(id)
            cluster()?.publish(.demand(demand), isPresent: true)
            if registry.routes.localCount(line.endpoint) > 1 { checkSoon(demand.endpoint) }
        }
    }

    private func remove(_ id: TunnelID) {
        guard let line = guarded.removeValue(forKey: id) else { return }
        for demand in Self.demands(of: line) {
            local[demand]?.remove(id)
            guard local[demand]?.isEmpty == true else { continue }
            local[demand] = nil
            cluster()?.publish(.demand(demand), isPresent: false)
        }
    }

    private func withdraw(_ demand: GuardDemand, at node: String) {
        remote[demand]?.remove(node)
        if remote[demand]?.isEmpty == true { remote[demand] = nil }
    }

    private func isRegistered(_ id: TunnelID) -> Bool { registry.routes.contains(worker: id.worker, tunnel: id.number) }

    /// The guards that no agent of the endpoint may lack, at any node.
    func demanded(at endpoint: String) -> Set<AgentGuard> {
        Set(AgentGuard.allCases.filter { isInForce(GuardDemand($0, at: ExactName(endpoint))) })
    }

    /// The guards that none of the endpoint's agents at this node lacks.
    func shared(at endpoint: String) -> Set<AgentGuard> {
        let lines = guarded.filter { ExactName($0.value.endpoint) == ExactName(endpoint) && isRegistered($0.key) }.values
        guard lines.count >= registry.routes.localCount(endpoint) else { return [] }
        return lines.reduce(Set(AgentGuard.allCases)) { $0.intersection($1.offer.offer.guards) }
    }

    // MARK: Tunnels that lack a guard

    /// Refuses a new tunnel if it lacks a guard. One that moves between workers can't be refused, and is closed afterwards.
    func refuses(_ tunnel: UInt64, of endpoint: String, _ kind: TunnelKind, _ quotas: TunnelQuotas, at process: WorkerProcess) -> Bool {
        guard kind != .dataConnections, !quotas.isMoved else { return false }
        guard let missing = missingGuard(of: Self.registeringOffer(at: process), at: endpoint) else { return false }
        refuse(tunnel, at: process, lacking: missing)
        return true
    }

    private func missingGuard(of line: OfferLine?, at endpoint: String) -> AgentGuard? {
        if local.isEmpty, remote.isEmpty { return nil }
        let present = line?.offer.offer.guards ?? []
        return AgentGuard.allCases.first { !present.contains($0) && isInForce(GuardDemand($0, at: ExactName(endpoint))) }
    }

    private func isInForce(_ demand: GuardDemand) -> Bool {
        // A tunnel whose claim could not be saved leaves the table without an event.
        for id in local[demand] ?? [] where !isRegistered(id) { remove(id) }
        if local[demand] != nil { return true }
        return remote[demand] != nil && registry.routes.remote.listeners(of: demand.endpoint.text) > 0
    }

    private func checkSoon(_ endpoint: ExactName) {
        guard registry.routes.localCount(endpoint.text) > 0 else { return }
        unchecked.insert(endpoint)
        if !checker.isScheduled { checker.schedule(after: Self.checkDelay) }
    }

    private func closeUnguardedTunnels() {
        let endpoints = exchange(&unchecked, with: [])
        if endpoints.isEmpty { return }
        for tunnel in registry.routes.tunnels where tunnel.kind != .dataConnections && endpoints.contains(ExactName(tunnel.endpoint)) {
            let line = guarded[TunnelID(worker: tunnel.worker, number: tunnel.tunnel)]
            guard let missing = missingGuard(of: line, at: tunnel.endpoint), let process = registry.processes[tunnel.worker] else {
                continue
            }
            refuse(tunnel.tunnel, at: process, lacking: missing)
        }
    }

    /// After a 503, the agent keeps trying, so it returns when the other one has left.
    private func refuse(_ tunnel: UInt64, at process: WorkerProcess, lacking missing: AgentGuard) {
        let reason = "another agent protects it (\(missing.rawValue)), and this one does not; stop one of them, or choose another name"
        let verdict = ClaimVerdict.refused(status: 503, message: "\(ClaimRefusal.prefix)the endpoint: \(reason)")
        process.link.send(.refused(tunnel: tunnel), fields: ControlFields(.verdict, line: verdict.text))
    }
}
