// The agents of this node, as a worker chooses among them and counts what it gives them. The numbers are in memory that all workers share
// (AgentRegion); `AgentChoice` decides.

import PikoBase
import PikoControl
import PikoMemory
import PikoReactor
import PikoTelemetry

/// The agent whose turn it is.
struct ChosenAgent: Equatable {
    let place: AgentPlace
    /// The worker that has its session; nil: this one can serve it.
    let worker: UInt32?
    let traits: AgentTraits
}

/// All agents, in this worker's eyes.
final class AgentTable {
    private let region: AgentRegion
    private let running: RunningTally
    private let worker: UInt32
    private let loop: Loop
    private let log: Logger

    init(_ loop: Loop, _ region: AgentRegion, setup: WorkerSetup, log: Logger) {
        self.loop = loop
        self.region = region
        running = RunningTally(loop, region, slab: Int(setup.slab))
        worker = setup.worker
        self.log = log
    }

    private var now: UInt64 { loop.now.nanoseconds }

    // MARK: Sessions of this worker

    /// An agent's session begins here. `number`: the agent's.
    func claim(_ endpoint: Endpoint, number: UInt64, _ traits: AgentTraits) -> AgentPlace? {
        region.claim(endpoint.agentKey, agent: number, worker: worker, traits)
    }

    /// It takes requests from now on.
    func open(_ place: AgentPlace) { region.open(place) }

    /// It takes nothing new.
    func free(_ place: AgentPlace) { region.free(place) }

    // MARK: Choice

    /// The endpoint's agents at all workers.
    func agents(of endpoint: Endpoint) -> [AgentPlace] {
        if let known = endpoint.agents { return known }
        let found = region.places(of: endpoint.agentKey)
        if endpoint.isWatched { endpoint.agents = found }
        return found
    }

    /// The worker that has all sessions of the endpoint on this node, if there is one.
    func onlyWorker(of endpoint: String) -> UInt32? {
        let name = Array(endpoint.utf8)
        let workers = region.places(of: AgentRegion.key(name.span)).compactMap { region.load($0)?.worker }
        return workers.allSatisfy { $0 == workers[0] } ? workers.first : nil
    }

    /// Whose turn it is; nil: there is at most one agent, or the request was at all of them. `tried`: those that had it, in vain.
    /// `isLocal`: it came here for an agent of this worker. `isLinked`: whether requests can go to that worker.
    /// `namesOnlyAgent`: a single agent is chosen too, because data connections of other nodes' agents must not serve.
    func choose(
        _ endpoint: Endpoint, tried: [AgentPlace], isLocal: Bool, affinity: Affinity, namesOnlyAgent: Bool, isLinked: (UInt32) -> Bool
    ) -> ChosenAgent? {
        let agents = agents(of: endpoint)
        guard agents.count > 1 || namesOnlyAgent else { return nil }
        // A mark doesn't say which request it is for, so a sticky client's agent is chosen again.
        if isLocal, let place = takeMark(endpoint), affinity == .none, let load = region.load(place) {
            return ChosenAgent(place: place, worker: nil, traits: load.traits)
        }
        var refused: UInt64?
        func candidate(_ place: AgentPlace) -> AgentLoad? {
            guard refused != place.agent, !tried.contains(place), var load = running.load(place),
                load.traits.isDisjoint(with: [.pending, .unhealthy]),
                isHere(place, endpoint) || !isLocal && load.worker != worker && isLinked(load.worker)
            else { return nil }
            // Any visitor can send requests that crash their handler. That must not move the sessions of others.
            if case .agent = affinity, load.traits.intersection([.droppedThree, .silent]) == .droppedThree,
                affinity.weight(of: place.agent, listener: load.traits.listener) > 0
            {
                load.pausedUntil = 0
            }
            return load
        }
        while true {
            var choice = AgentChoice(now: now)
            for place in agents { if let load = candidate(place) { choice.weigh(load) } }
            for (index, place) in agents.enumerated() {
                guard let load = candidate(place) else { continue }
                choice.consider(index, load, affinity: affinity.weight(of: place.agent, listener: load.traits.listener))
            }
            guard let best = choice.best, let load = region.load(agents[best]) else { return nil }
            let place = agents[best]
            // One request tries an agent whose pause is over; whoever comes second looks once more.
            if refused == nil, load.pausedUntil <= now, !region.beginTrial(place, now: now) {
                refused = place.agent
                continue
            }
            let isHere = isHere(place, endpoint)
            running.chosen(place, turns: choice.turns, isSent: !isHere)
            return ChosenAgent(place: place, worker: isHere ? nil : load.worker, traits: load.traits)
        }
    }

    /// An agent of this worker for which another has sent a request.
    func takeMark(_ endpoint: Endpoint) -> AgentPlace? {
        agents(of: endpoint).first { hasSession($0, endpoint) && region.takeSent($0) }
    }

    /// Nil unless this worker can reach that session now.
    func traits(ofServing number: UInt64, _ endpoint: Endpoint, isLinked: (UInt32) -> Bool) -> AgentTraits? {
        for place in agents(of: endpoint) where place.agent == number {
            guard let load = region.load(place), !load.traits.contains(.pending) else { continue }
            if isHere(place, endpoint) || load.worker != worker && isLinked(load.worker) { return load.traits }
        }
        return nil
    }

    /// Whether there are agents, and all of them have the trait.
    func areAll(_ trait: AgentTraits, _ endpoint: Endpoint) -> Bool {
        let agents = agents(of: endpoint)
        return !agents.isEmpty && agents.allSatisfy { region.load($0)?.traits.contains(trait) ?? false }
    }

    /// The agents that can't carry gRPC.
    func withoutGRPC(_ endpoint: Endpoint) -> [AgentPlace] {
        agents(of: endpoint).filter { region.load($0)?.traits.contains(.carriesGRPC) == false }
    }

    /// An agent of this worker said whether its service is healthy.
    func setHealth(_ place: AgentPlace, _ endpoint: Endpoint, isGood: Bool) {
        region.setHealth(place, isGood: isGood)
        log.log(isGood ? .info : .warn, .upstream, isGood ? "an agent's service is healthy" : "an agent's service is not healthy") {
            $0.field("endpoint-id", endpoint.name)
            $0.field("agent-id", Self.text(place.agent))
        }
    }

    /// Whether this worker has the agent's session, or an idle data connection of it.
    private func isHere(_ place: AgentPlace, _ endpoint: Endpoint) -> Bool {
        hasSession(place, endpoint) || endpoint.data?.hasIdle(of: place.agent) ?? false
    }

    private func hasSession(_ place: AgentPlace, _ endpoint: Endpoint) -> Bool { endpoint.tunnels.contains { $0.place == place } }

    /// The place of an agent's number.
    func place(of number: UInt64, _ endpoint: Endpoint) -> AgentPlace? { agents(of: endpoint).first { $0.agent == number } }

    /// Reads the shared table, because the cached places go stale when a session moves.
    func lastTraits(of number: UInt64, _ endpoint: Endpoint) -> AgentTraits? { region.lastTraits(endpoint.agentKey, agent: number) }

    /// Whether any worker has the agent's session in routing.
    func isConnected(_ number: UInt64, _ endpoint: Endpoint) -> Bool {
        region.places(of: endpoint.agentKey).contains { $0.agent == number }
    }

    /// Whether the agent's session ended because the agent had stopped answering.
    func endedSilent(_ number: UInt64, _ endpoint: Endpoint) -> Bool { region.endedSilent(endpoint.agentKey, agent: number) }

    func load(_ place: AgentPlace) -> AgentLoad? { running.load(place) }

    // MARK: What agents serve

    func begin(_ place: AgentPlace) { running.add(1, to: place) }

    func end(_ place: AgentPlace) { running.add(-1, to: place) }

    /// The agent could not reach its service.
    func failed(_ place: AgentPlace, _ endpoint: Endpoint) {
        region.forgetDrops(place)
        pause(place, endpoint)
    }

    /// The agent's service closed a connection in place of an answer. That may be the request's fault, unless it keeps happening.
    func dropped(_ place: AgentPlace, _ endpoint: Endpoint) {
        if agents(of: endpoint).count > 1 || !endpoint.remote.isEmpty, region.dropped(place) { pause(place, endpoint) }
    }

    private func pause(_ place: AgentPlace, _ endpoint: Endpoint) {
        guard let pause = region.failed(place, now: now) else { return }
        log.warn(.upstream, "an agent does not reach its service; others get its requests") {
            $0.field("endpoint-id", endpoint.name)
            $0.field("agent-id", Self.text(place.agent))
            $0.field("paused", Duration.nanoseconds(Int64(pause)))
        }
    }

    /// The agent owes an answer, and its machine or the way to it may be gone.
    func fellSilent(_ place: AgentPlace, _ endpoint: Endpoint) {
        region.setSilent(place, true)
        guard region.fellSilent(place, now: now) else { return }
        log.warn(.upstream, "an agent does not answer; others get its requests") {
            $0.field("endpoint-id", endpoint.name)
            $0.field("agent-id", Self.text(place.agent))
        }
    }

    /// It does again.
    func wasHeard(_ place: AgentPlace, _ endpoint: Endpoint) {
        region.setSilent(place, false)
        guard region.answered(place) else { return }
        log.info(.upstream, "an agent answers again") {
            $0.field("endpoint-id", endpoint.name)
            $0.field("agent-id", Self.text(place.agent))
        }
    }

    /// The agent's service answered.
    func answered(_ place: AgentPlace, _ endpoint: Endpoint?) {
        region.forgetDrops(place)
        guard region.answered(place) else { return }
        log.info(.upstream, "an agent reaches its service again") {
            if let endpoint { $0.field("endpoint-id", endpoint.name) }
            $0.field("agent-id", Self.text(place.agent))
        }
    }

    /// An agent's number, for people.
    static func text(_ agent: UInt64) -> String { String(agent >> 32, radix: 16) }
}
