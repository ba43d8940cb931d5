// Turns the problems that nodes keep reporting into events with a start and an end. Does no I/O.

import PikoDocuments
import PikoHelperJobs
import PikoTelemetry

/// Only the recorder feeds it.
final class ProblemHistory {
    private let conditions: ConditionTable
    private let facts: any EndpointDirectory
    private var lastSeen: [Condition.Key: UnixTime] = [:]
    /// The open problem of each expiring token, by its text. One stands for all endpoints that use the token.
    private var tokenKeys: [String: Condition.Key] = [:]

    /// A problem is solved if nobody has reported it for this long.
    private static let quietTime = Duration.seconds(17)
    /// These stay listed for a minute after they last happened.
    private static let lingering: [Problem.Kind?] = [.logDropped, .descriptorLimit, .nodeUnreachable]
    /// Any visitor of a long poll can cause the first. If requests fail or the agent is gone, that sends a message.
    private static let unalarming: [Problem.Kind?] = [.serviceStalled, .agentStalled]

    init(_ conditions: ConditionTable, facts: any EndpointDirectory) {
        self.conditions = conditions
        self.facts = facts
    }

    /// Another node has been the recorder, so this one has missed reports.
    func reset() {
        lastSeen = [:]
        findTokens()
    }

    private func findTokens() {
        let open = conditions.all(.problem).filter { $0.value.isOpen && $0.value.cause == Problem.Kind.tokenExpiring.rawValue }
        tokenKeys = Dictionary(open.map { ($0.value.text, $0.key) }) { first, _ in first }
    }

    func note(_ problem: ProblemEntry, from node: String, at now: UnixTime) {
        let endpoint = problem.tokenTenant.map { "\($0)/" } ?? problem.name.whole
        var key = Condition.Key(.problem, endpoint.isEmpty ? problem.otherNode ?? node : endpoint, Self.variant(of: problem))
        if let tenant = problem.tokenTenant, let id = problem.tokenID {
            key = Condition.Key(.problem, tenant, "\(problem.kind) \(id)")
        } else if problem.kind == Problem.Kind.tokenExpiring.rawValue {
            key = tokenKeys[problem.text] ?? key
            tokenKeys[problem.text] = key
        }
        lastSeen[key] = now
        guard let state = conditions[key], state.isOpen else {
            let share = endpoint.isEmpty ? EventShare.nodes : facts.share(of: endpoint)
            let text = String(problem.text.unicodeScalars.prefix(500))
            return conditions.begin(key, Condition(share: share, cause: problem.kind, text: text, since: now), at: now)
        }
        if !endpoint.isEmpty, facts.isIgnored(endpoint) { return }
        let kind = Problem.Kind(rawValue: problem.kind)
        let wait = OutageWatch.alertAfter * (Self.lingering.contains(kind) ? 2 : 1)
        // A webhook can't report its own failure.
        if now - state.since >= wait, kind != .webhook, !Self.unalarming.contains(kind) { conditions.raise(key, at: now) }
    }

    /// What stays the same while a problem lasts. Its text may hold counts and times.
    static func variant(of problem: ProblemEntry) -> String {
        switch Problem.Kind(rawValue: problem.kind) {
        case .nodeLost?, .nodeUnreachable?: return Problem.Kind.nodeLost.rawValue
        case .configuration?, .certificate?, .stateLost?, .events?, .duplicateDevice?:
            let words = problem.text.prefix { $0 != "(" }.split(separator: " ").prefix { !$0.allSatisfy(\.isNumber) }
            return "\(problem.kind) \(problem.severity.rawValue) \(words.joined(separator: " ").prefix(80))"
        default: return "\(problem.kind) \(problem.severity.rawValue)"
        }
    }

    /// `absentNodes` can't say whether their problems go on.
    func review(at now: UnixTime, absentNodes: Set<String>) {
        for key in conditions.openKeys(.problem) {
            guard let state = conditions[key] else { continue }
            let isUnheard = state.share == EventShare.nodes && absentNodes.contains(key.subject) && state.alert != .quiet
            // A token that has expired is no longer about to, but nothing is solved.
            let isMissed = conditions.isOpen(.outage, key.subject) && !conditions.isRevoked(key.subject)
            let isUnused = state.cause == Problem.Kind.tokenExpiring.rawValue && isMissed
            if lastSeen[key] == nil || isUnheard || isUnused { lastSeen[key] = now }
            guard let last = lastSeen[key], now - last >= Self.quietTime else { continue }
            conditions.close(key, since: last, at: now, note: "it was: " + state.text)
        }
        lastSeen = lastSeen.filter { now - $0.value < Self.quietTime }
        findTokens()
    }
}
