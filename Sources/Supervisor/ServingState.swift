// Decides whether a node is ready, and what its visitors and agents get. docs/dev/records.md has the table. Pure.

/// `Readiness` gathers the facts, and applies the state to the ports, the workers and the cluster.
struct ServingState: Equatable {
    enum Phase: CaseIterable {
        /// The first workers are starting.
        case launching
        case running
        /// The node shuts down, but still serves while load balancers notice.
        case shutdownDelay
        case ending
    }

    /// What the node's settings do to its guards.
    struct Settings: Equatable {
        /// Why the node can't apply the shared settings.
        var failure: String?
        /// The settings that it can't apply decide who gets in.
        var lacksSharedGuard = false
        /// A mistake in `proxy.auth` has closed the only way in.
        var isProxyClosed = false
    }

    struct Facts {
        var phase = Phase.running
        var verdict = ServingRule.Verdict.open
        /// The node may lack what other nodes have stored. That is also so for a moment after an upgrade.
        var isCatchingUp = false
        /// A starting node is joining, or fetching its peers' records.
        var awaitsPeers = false
        /// A new member waits for its peers to store its record.
        var awaitsMembership = false
        var areRulesLost = false
        var settings = Settings()
        /// Whether the node runs with the shared settings of its records. It matters only after a state that `awaitsSettings`.
        var areSettingsInForce = true
        /// The node has a domain, but its settings still name tenants in files.
        var hasTenantFiles = false
        var isDrained = false
        /// Whether another node is live, even if it drains.
        var hasOtherNode = false
        /// Whether another node takes agents.
        var hasActiveNode = false
    }

    enum Visitors {
        case served
        /// They wait in the kernel's queue, and are served when the wait ends.
        case queued
        /// The ports don't listen, so clients try their next address.
        case refused
        /// The workers turn them away.
        case denied
    }

    /// Why a node turns every visitor away.
    enum Closure {
        case lacksRecords, sharedGuard, lostRules, closedProxy

        /// A single node stays ready despite its own mistake, since traffic has no better place.
        var isOwnMistake: Bool { self == .lostRules || self == .closedProxy }
    }

    var isReady = false
    /// Whether the node would be ready if it were not shutting down.
    var isInShutdownDelay = false
    var visitors = Visitors.served
    var closure: Closure?
    /// Whether the workers must close every endpoint, because the node does not know its guards.
    var closesEndpoints = false
    /// Whether other nodes should avoid this node.
    var isLeaving = false
    var admitsAgents = true

    /// Only a node with a state folder can use shared settings, so only that one begins with its visitors in the queue.
    static let holdingVisitors = ServingState(visitors: .queued)

    var holdsPorts: Bool { visitors == .queued || visitors == .refused }
    var awaitsSettings: Bool { holdsPorts || closure == .lacksRecords }

    static func decide(_ facts: Facts, after previous: ServingState) -> ServingState {
        var state = ServingState()
        state.closure = closure(facts, after: previous)
        state.closesEndpoints = state.closure == .lacksRecords || facts.areRulesLost
        if previous.holdsPorts, !mayOpenPorts(facts) {
            let mayTakeLong = facts.verdict.mayLastLong || facts.settings.failure != nil
            state.visitors = mayTakeLong ? .refused : .queued
        } else if state.closure != nil || state.closesEndpoints {
            state.visitors = .denied
        }

        let isAvoided = state.closure.map { !$0.isOwnMistake || facts.hasOtherNode } ?? false
        let isStarting = state.holdsPorts || facts.awaitsPeers || facts.awaitsMembership
        // Such a node serves what it can, but a rollout must wait for it.
        let awaitsImport = facts.hasTenantFiles && facts.hasOtherNode
        let canServe = !isAvoided && !isStarting && !facts.isDrained && !awaitsImport
        state.isReady = canServe && facts.phase == .running
        state.isInShutdownDelay = canServe && facts.phase == .shutdownDelay
        state.isLeaving = isAvoided || facts.isDrained || facts.phase == .shutdownDelay || facts.phase == .ending

        // Without the records, the node can't tell which agents are revoked.
        let takesNoAgent = facts.isDrained || facts.phase == .ending || state.closure == .lacksRecords
        // If all nodes are closed, the agents stay, so that they serve as soon as the mistake is fixed.
        let hasBetterPlace = isAvoided && facts.hasActiveNode
        state.admitsAgents = !takesNoAgent && !hasBetterPlace
        return state
    }

    /// A starting node must have caught up, and have applied the settings that it missed. After a loss of rules, its own files count.
    private static func mayOpenPorts(_ facts: Facts) -> Bool {
        !facts.isCatchingUp && (facts.areSettingsInForce || facts.areRulesLost)
    }

    private static func closure(_ facts: Facts, after previous: ServingState) -> Closure? {
        let appliesSettings = facts.settings.failure == nil && !facts.areSettingsInForce
        if facts.verdict.isClosed { return .lacksRecords }
        if previous.closure == .lacksRecords, appliesSettings { return .lacksRecords }
        if facts.settings.lacksSharedGuard { return .sharedGuard }
        // While the node catches up, a peer may still supply the rules.
        if facts.areRulesLost, !facts.isCatchingUp { return .lostRules }
        return facts.settings.isProxyClosed ? .closedProxy : nil
    }
}
