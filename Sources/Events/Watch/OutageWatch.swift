// Decides when an endpoint is offline, why, and when it is back. Does no I/O.
//
// Every node follows the changes, so that it knows their times if it becomes the recorder. Only the recorder writes them down.

import PikoBase
import PikoControl
import PikoHelperJobs
import PikoTelemetry

/// How the last tunnel of an endpoint at some node has ended.
struct AgentEnd: Equatable {
    var cause: OutageCause
    /// The agent's address, or the lost node.
    var place = ""
    var time: UnixTime

    var text: String {
        switch cause {
        case .stopped: "the agent at \(place) stopped gracefully"
        case .silent: "the link to \(place) went silent"
        case .broken: "the connection to \(place) closed without notice"
        case .expired: "the agent's token has expired"
        case .revoked: "its access was revoked"
        case .keyRemoved: "the key of the agent's token was removed"
        case .suspended: "its owner was suspended"
        case .disconnected: "the server disconnected the agent at \(place)"
        case .nodeStopped: "its node stopped or drained, and the agent at \(place) did not reach another"
        case .nodeLost: "its last agent was on node \(place), which became unreachable"
        case .unknown: "no node has an agent of it"
        }
    }
}

extension OutageCause {
    /// The operator wanted it, so it is no outage.
    var isLockout: Bool { self == .revoked || self == .suspended }
}

final class OutageWatch {
    /// A difference between the routes and the table.
    private struct Change {
        let isLoss: Bool
        let since: UnixTime
        var due: UnixTime
        var failedRequests: UInt64 = 0
    }

    /// An endpoint's finished outages since it last stayed online for a minute.
    private struct Gaps {
        var count = 0
        var length = Duration.zero
    }

    private let conditions: ConditionTable
    private let facts: any EndpointDirectory
    private var unchecked: ArraySlice<String> = []
    private var changes: [ExactName: Change] = [:]
    private var gaps: [Condition.Key: Gaps] = [:]
    private(set) var ends: [ExactName: AgentEnd] = [:]
    private(set) var dropped: UInt64 = 0
    /// After a node's start, its agents get until then to come back.
    var graceUntil = UnixTime.zero
    /// Set when an endpoint is back. Its event waits for the nodes' last counts.
    var needsCounts = false
    private(set) var vantage = Vantage.whole
    /// When this node noticed that an offline endpoint's suspension is over.
    private var resumed: [Condition.Key: UnixTime] = [:]
    /// When this node noticed that an offline endpoint's lost node is back.
    private var returned: [Condition.Key: UnixTime] = [:]

    /// An agent that moves to another worker or node is back sooner.
    static let grace = Duration.milliseconds(2_500)
    static let alertAfter = Duration.seconds(60)
    /// Longer than an agent's longest wait for a server that was away.
    static let startGrace = Duration.seconds(20)
    /// A node without a network loses the others one by one, within this time.
    private static let nodeGrace = Duration.seconds(10)
    /// When a lost node is back, its agents get this long to reconnect.
    private static let returnTime = Duration.seconds(30)
    private static let countTime = Duration.milliseconds(1_500)
    private static let memory = Duration.seconds(120)
    /// Longer than a suspended agent waits.
    private static let resumeTime = Duration.seconds(660)
    private static let batchMax = 200
    private static let uncheckedMax = 131_072
    private static let changesMax = 24_000

    init(_ conditions: ConditionTable, facts: any EndpointDirectory) {
        self.conditions = conditions
        self.facts = facts
    }

    var isBusy: Bool { !unchecked.isEmpty || !changes.isEmpty }

    /// Whether the outage's end is not worth a message yet.
    func isFlapping(_ key: Condition.Key) -> Bool { gaps[key]?.count ?? 0 > 1 }

    /// The endpoint has or had an agent. Names that only clients ask for must never come here.
    func check(_ endpoint: String) {
        if unchecked.count < Self.uncheckedMax { unchecked.append(endpoint) } else { dropped += 1 }
    }

    func note(_ end: AgentEnd, of endpoint: String) {
        if ends.count < Self.changesMax { ends[endpoint] = end } else { dropped += 1 }
    }

    /// Check all endpoints afterwards.
    func change(to new: Vantage, at now: UnixTime) {
        guard exchange(&vantage, with: new) == .blind, new == .whole else { return }
        // What this node has missed may have worked elsewhere, and the others' routes take a moment to arrive.
        ends = ends.filter { $0.value.cause == .stopped }
        changes = changes.filter { !$0.value.isLoss || ends[$0.key] != nil }
        graceUntil = now + Self.startGrace
    }

    /// Returns false if the endpoint has no outage that explains them.
    func count(failures: UInt64, of endpoint: String, at now: UnixTime) -> Bool {
        if conditions.isOpen(.outage, endpoint) {
            conditions.update(Condition.Key(.outage, endpoint), at: now) { $0.failedRequests &+= failures }
            return true
        }
        guard changes[endpoint]?.isLoss == true else { return false }
        changes[endpoint]?.failedRequests &+= failures
        return true
    }

    /// Does a bounded amount of work.
    func step(at now: UnixTime, isRecorder: Bool) {
        for _ in 0..<5 * Self.batchMax {
            guard let endpoint = unchecked.popFirst() else { break }
            compare(endpoint, at: now)
        }
        if unchecked.isEmpty { unchecked = [] }

        var due: [String] = []
        for (name, change) in changes where change.due <= now && due.count < Self.batchMax { due.append(name.text) }
        for endpoint in due {
            compare(endpoint, at: now)
            guard let change = changes[endpoint], change.due <= now else { continue }
            let mayRecord = isRecorder && !(change.isLoss && vantage == .blind)
            if mayRecord { record(change, of: endpoint, at: now) }
            if mayRecord || now - change.since > Self.memory { changes[endpoint] = nil } else { changes[endpoint]?.due = now + Self.grace }
        }
        if changes.isEmpty { changes = [:] }
    }

    private func compare(_ endpoint: String, at now: UnixTime) {
        let presence = facts.presence(of: endpoint)
        let isLoss = presence != .present
        let known = conditions[Condition.Key(.outage, endpoint)]
        // The recorder may have an outage that this node has not heard of yet.
        if !isLoss, let change = changes[endpoint], change.isLoss, now - change.since >= Self.countTime { needsCounts = true }
        // A crowded table may have dropped the endpoint, which is then not new.
        if known?.isOpen == isLoss || known == nil && !isLoss && conditions.isCrowded(for: facts.share(of: endpoint)) {
            changes[endpoint] = nil
            return
        }
        guard changes[endpoint]?.isLoss != isLoss else { return }
        guard changes[endpoint] != nil || changes.count < Self.changesMax else {
            dropped += 1
            return
        }
        var due = now
        if case .stranded(let node) = presence {
            note(AgentEnd(cause: .nodeLost, place: node, time: now), of: endpoint)
            due = max(now + Self.nodeGrace, graceUntil)
        } else if isLoss {
            due = max(now + Self.grace, ends[endpoint] == nil ? graceUntil : now)
        } else if known != nil {
            due = now + Self.countTime
            needsCounts = true
        }
        changes[endpoint] = Change(isLoss: isLoss, since: now, due: due)
    }

    private func record(_ change: Change, of endpoint: String, at now: UnixTime) {
        let key = Condition.Key(.outage, endpoint)
        var state = Condition(share: facts.share(of: endpoint), since: change.since, isOpen: change.isLoss)
        if isSteady(key, at: change.since) { gaps[key] = nil }
        guard change.isLoss else {
            if let outage = conditions[key], OutageCause(rawValue: outage.cause)?.isLockout != true {
                gaps[key, default: Gaps()].count += 1
                gaps[key, default: Gaps()].length += change.since - outage.since
            }
            state.text = "an agent has connected"
            return conditions[key] == nil ? conditions.begin(key, state, at: now) : conditions.close(key, since: change.since, at: now)
        }
        var end = AgentEnd(cause: .unknown, time: now)
        if let last = ends.removeValue(forKey: ExactName(endpoint)), change.since - last.time < .seconds(30) { end = last }
        end.cause = facts.lockout(of: endpoint) ?? end.cause
        // A revoked owner has already lost the name.
        if end.cause == .revoked, let known = conditions[key] { state.share = known.share }
        state.cause = end.cause.rawValue
        state.text = end.text
        if case .alone(let node) = vantage, end.cause == .nodeLost || end.cause == .unknown {
            state.text = Self.text(seenOnlyBy: node)
        }
        state.failedRequests = change.failedRequests
        conditions.begin(key, state, at: now)
    }

    private static func text(seenOnlyBy node: String) -> String { "unreachable from node \(node), which has lost all other nodes" }

    private func isSteady(_ key: Condition.Key, at time: UnixTime) -> Bool {
        guard let state = conditions[key] else { return true }
        return !state.isOpen && time - state.since >= Self.alertAfter
    }

    private func raise(_ key: Condition.Key, at now: UnixTime) {
        if let earlier = gaps[key] {
            let length = Diagnosis.span(UInt64(clamping: earlier.length.components.seconds))
            conditions.update(key, at: now) { $0.text += "; it comes and goes, and was already offline for \(length)" }
        }
        conditions.raise(key, at: now)
    }

    /// If no agent returns after a suspension, an outage begins.
    private func reviewSuspensions(at now: UnixTime) {
        let earlier = exchange(&resumed, with: [:])
        let suspended = OutageCause.suspended.rawValue
        for (key, outage) in conditions.all(.outage)
        where outage.isOpen && outage.cause == suspended && facts.lockout(of: key.subject) == nil {
            resumed[key] = earlier[key] ?? now
        }
        for (key, since) in resumed where now - since >= Self.resumeTime {
            conditions.update(key, at: now) { outage in
                outage.cause = OutageCause.unknown.rawValue
                outage.text = "no agent has returned after the suspension"
            }
            if facts.isWatchedByWebhook(key.subject) { conditions.raise(key, at: now) }
        }
    }

    /// An outage that goes on after its node's return has another cause. The recorder calls this every few seconds.
    /// `live` includes this node. `isComplete`: it has peers, and misses none.
    func reviewLostNodes(live: [String], isComplete: Bool, at now: UnixTime) {
        // The stored format has the node only in the text.
        var outdatedTexts = Set(live.map { AgentEnd(cause: .nodeLost, place: $0, time: now).text })
        if isComplete { outdatedTexts.formUnion(live.map { Self.text(seenOnlyBy: $0) }) }
        let earlier = exchange(&returned, with: [:])
        for (key, outage) in conditions.all(.outage) where outage.isOpen && outage.cause == OutageCause.nodeLost.rawValue {
            guard outdatedTexts.contains(outage.text), facts.presence(of: key.subject) == .absent else { continue }
            returned[key] = earlier[key] ?? now
        }
        let due = returned.filter { now - $0.value >= Self.returnTime || ends[$0.key.subject]?.cause == .stopped }
        for key in due.keys.prefix(5 * Self.batchMax) {
            var end = AgentEnd(cause: .unknown, time: now)
            if let last = ends.removeValue(forKey: ExactName(key.subject)), last.cause != .nodeLost { end = last }
            conditions.correct(key, cause: end.cause.rawValue, text: "still offline: \(end.text)", at: now)
        }
    }

    /// Call it every few seconds.
    func review(at now: UnixTime, isRecorder: Bool) {
        ends = ends.filter { now - $0.value.time < Self.memory }
        gaps = gaps.filter { !isSteady($0.key, at: now) }
        guard isRecorder, vantage != .blind else { return }
        reviewSuspensions(at: now)
        let lasting = conditions.all(.outage).compactMap { key, outage -> Condition.Key? in
            guard outage.isOpen, outage.alert == .quiet, now - outage.since < .hours(1) else { return nil }
            let offlineTime = (now - outage.since) + (gaps[key]?.length ?? .zero)
            guard offlineTime >= Self.alertAfter else { return nil }
            return OutageCause(rawValue: outage.cause)?.isLockout == true ? nil : key
        }
        for key in lasting where isFlapping(key) || facts.presence(of: key.subject) != .present {
            if let lockout = facts.lockout(of: key.subject) {
                conditions.update(key, at: now) { $0.cause = lockout.rawValue }
            } else if facts.isWatchedByWebhook(key.subject) {
                raise(key, at: now)
            }
        }
    }
}
