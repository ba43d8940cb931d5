// What the agents at all nodes currently announce and claim. Pure.
//
// A fact outlives its last agent for a moment, because clients wait for an agent that reconnects.

import PikoBase
import PikoGossip

/// Counts the sources of each fact.
struct AgentFacts {
    /// The number of this node's tunnels for each fact.
    private(set) var local: [AgentFact: Int] = [:]
    private var remote: [String: Set<AgentFact>] = [:]
    /// The number of nodes for each fact, this one included.
    private var sources: [AgentFact: Int] = [:]
    /// When each fact lost its last source.
    private var fading: [AgentFact: Instant] = [:]
    /// Facts that may have begun or ended. The owner empties it.
    var changed: Set<AgentFact> = []

    var isFading: Bool { !fading.isEmpty }
    var all: [AgentFact] { Array(sources.keys) + fading.keys }

    func holds(_ fact: AgentFact) -> Bool { sources[fact] != nil || fading[fact] != nil }

    func isCurrent(_ fact: AgentFact) -> Bool { sources[fact] != nil }

    /// An endpoint is `tls` only if all its agents are. Nodes state the fact `http` only to say that they are not.
    func kind(of endpoint: ExactName) -> EndpointKind? {
        if holds(.kind(endpoint, .tcp)) { return .tcp }
        if holds(.kind(endpoint, .udp)) { return .udp }
        return holds(.kind(endpoint, .tls)) && !holds(.kind(endpoint, .http)) ? .tls : nil
    }

    /// The kind of connected agents that can't share the endpoint with this one. Routing can't tell a lane from a TCP client.
    func competitor(of kind: EndpointKind, at endpoint: ExactName) -> EndpointKind? {
        let competitors: [EndpointKind] = kind == .udp ? [.tcp, .tls] : [.udp]
        return competitors.first { isCurrent(.kind(endpoint, $0)) }
    }

    /// An agent of any kind has come or gone. That matters if the endpoint has TLS agents.
    mutating func agentsChanged(of endpoint: ExactName) {
        if holds(.kind(endpoint, .tls)) { changed.insert(.kind(endpoint, .tls)) }
    }

    /// Counts a tunnel of this node in or out. Returns whether it was the first or the last one with this fact.
    mutating func countLocal(_ fact: AgentFact, _ step: Int, now: Instant) -> Bool {
        let before = local[fact, default: 0]
        local[fact] = before + step > 0 ? before + step : nil
        guard before == 0 || before + step == 0 else { return false }
        countSource(fact, step, now)
        return true
    }

    mutating func set(_ fact: AgentFact, at node: String, isPresent: Bool, now: Instant) {
        let isChange = isPresent ? remote[node, default: []].insert(fact).inserted : remote[node]?.remove(fact) != nil
        if isChange { countSource(fact, isPresent ? 1 : -1, now) }
    }

    mutating func forget(node: String, now: Instant) {
        for fact in remote.removeValue(forKey: node) ?? [] { countSource(fact, -1, now) }
    }

    /// Ends a fading fact at once: another agent has taken the place of its source.
    mutating func cutShort(_ fact: AgentFact) {
        if fading.removeValue(forKey: fact) != nil { changed.insert(fact) }
    }

    /// Ends the facts that have had no source for `time`.
    mutating func fade(after time: Duration, now: Instant) {
        for fact in fading.filter({ now - $0.value >= time }).keys { cutShort(fact) }
    }

    private mutating func countSource(_ fact: AgentFact, _ step: Int, _ now: Instant) {
        if !holds(fact) { changed.insert(fact) }
        let count = sources[fact, default: 0] + step
        sources[fact] = count > 0 ? count : nil
        fading[fact] = count > 0 ? nil : now
    }
}
