// Whether a node is ready and what its visitors get: the table of docs/dev/records.md, and what holds for any facts.

import Testing

@testable import PikoSupervisor

@Suite struct ServingStateTests {
    private typealias Facts = ServingState.Facts
    private typealias Row = (name: String, facts: Facts, isReady: Bool, visitors: ServingState.Visitors, admitsAgents: Bool)

    private let closed = ServingRule.Verdict.closed(ServingRule.Closure(lacking: .guards, peer: "a", obstacle: .otherKeys))
    private let silence = ServingRule.Verdict.waiting(.noAnswer(from: "10.0.0.2:8003"))
    private let failure = ServingState.Settings(failure: "port in use")
    private let lostGuard = ServingState.Settings(failure: "no such file", lacksSharedGuard: true)
    private let closedProxy = ServingState.Settings(isProxyClosed: true)

    private func check(_ table: [Row], after previous: ServingState) {
        for row in table {
            let state = ServingState.decide(row.facts, after: previous)
            #expect(state.isReady == row.isReady, "\(row.name)")
            #expect(state.visitors == row.visitors, "\(row.name)")
            #expect(state.admitsAgents == row.admitsAgents, "\(row.name)")
        }
    }

    @Test func aStartingNode() {
        let table: [Row] = [
            ("it pulls", Facts(isCatchingUp: true, awaitsPeers: true), false, .queued, true),
            ("it searches", Facts(verdict: .waiting(.searching), isCatchingUp: true), false, .queued, true),
            ("it applies the shared settings", Facts(areSettingsInForce: false), false, .queued, true),
            ("an address is silent", Facts(verdict: silence, isCatchingUp: true), false, .refused, true),
            ("its copy is missing", Facts(verdict: .waiting(.promisedCopy(.noTransfer)), isCatchingUp: true), false, .refused, true),
            ("it is closed", Facts(verdict: closed, isCatchingUp: true), false, .refused, false),
            ("it can't apply the settings", Facts(settings: failure, areSettingsInForce: false), false, .refused, true),
            ("its rules are lost", Facts(areRulesLost: true, areSettingsInForce: false), true, .denied, true),
            ("its peers store its record", Facts(awaitsMembership: true), false, .served, true),
            ("its workers start", Facts(phase: .launching), false, .served, true),
            ("it is done", Facts(), true, .served, true),
        ]
        check(table, after: .holdingVisitors)
    }

    @Test func aServingNode() {
        let table: [Row] = [
            ("it has no state folder, and joins", Facts(isCatchingUp: true, awaitsPeers: true), false, .served, true),
            ("it was upgraded", Facts(isCatchingUp: true), true, .served, true),
            ("it applies a change", Facts(areSettingsInForce: false), true, .served, true),
            ("it can't apply a change", Facts(settings: failure), true, .served, true),
            ("it can't apply a guard", Facts(settings: lostGuard), false, .denied, true),
            ("another node can", Facts(settings: lostGuard, hasOtherNode: true, hasActiveNode: true), false, .denied, false),
            ("it is closed", Facts(verdict: closed, isCatchingUp: true), false, .denied, false),
            ("it has lost its rules, alone", Facts(areRulesLost: true), true, .denied, true),
            ("all nodes have", Facts(areRulesLost: true, hasOtherNode: true), false, .denied, true),
            ("only this one has", Facts(areRulesLost: true, hasOtherNode: true, hasActiveNode: true), false, .denied, false),
            ("its proxy is closed, alone", Facts(settings: closedProxy), true, .denied, true),
            ("in a cluster", Facts(settings: closedProxy, hasOtherNode: true, hasActiveNode: true), false, .denied, false),
            ("it is drained", Facts(isDrained: true), false, .served, false),
            ("it begins to shut down", Facts(phase: .shutdownDelay), false, .served, true),
            ("its delay is over", Facts(phase: .ending), false, .served, false),
        ]
        check(table, after: ServingState())
    }

    @Test func aClosedNodeOpensWithTheSharedSettings() {
        let table: [Row] = [
            ("it applies them", Facts(areSettingsInForce: false), false, .denied, false),
            ("it can't apply their guard", Facts(settings: lostGuard, areSettingsInForce: false), false, .denied, true),
            ("they are in force", Facts(), true, .served, true),
        ]
        check(table, after: ServingState.decide(Facts(verdict: closed), after: ServingState()))
    }

    private var allFacts: [Facts] {
        let flags: [WritableKeyPath<Facts, Bool>] = [
            \.isCatchingUp, \.awaitsPeers, \.awaitsMembership, \.areRulesLost, \.areSettingsInForce, \.isDrained, \.hasOtherNode,
        ]
        let settings = [ServingState.Settings(), failure, lostGuard, closedProxy]
        var all: [Facts] = []
        for phase in ServingState.Phase.allCases {
            for verdict in [.open, .undecided, silence, closed] {
                all += settings.map { Facts(phase: phase, verdict: verdict, settings: $0) }
            }
        }
        for flag in flags {
            all += all.map { facts in
                var changed = facts
                changed[keyPath: flag].toggle()
                return changed
            }
        }
        return all
    }

    private func fault(of facts: Facts, after previous: ServingState) -> String? {
        let state = ServingState.decide(facts, after: previous)
        let lacksGuards = facts.verdict == closed || facts.areRulesLost || facts.settings.lacksSharedGuard
        if ServingState.decide(facts, after: state) != state { return "changes without a new fact" }
        if lacksGuards, state.visitors == .served { return "serves without its guards" }
        if facts.verdict == closed || facts.areRulesLost, !state.closesEndpoints { return "leaves its endpoints open" }
        if state.holdsPorts, !previous.holdsPorts { return "holds ports that have served" }
        if previous.holdsPorts, facts.isCatchingUp, !state.holdsPorts { return "opens its ports before it has caught up" }
        if state.isReady, state.holdsPorts || state.isLeaving { return "is ready, but takes no traffic" }
        if state.isReady, state.visitors != .served, facts.hasOtherNode, !facts.isCatchingUp { return "draws traffic from a better node" }
        return nil
    }

    @Test func everyCombination() {
        let all = allFacts
        for previous in [ServingState(), .holdingVisitors, ServingState(visitors: .denied, closure: .lacksRecords)] {
            guard let facts = all.first(where: { fault(of: $0, after: previous) != nil }) else { continue }
            Issue.record("\(fault(of: facts, after: previous) ?? ""): \(facts) after \(previous)")
        }
    }
}
