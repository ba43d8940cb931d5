// The way of a request as a table, and a simulation with random events: every request ends, once, and no wait is without an end.

import PikoBase
import PikoControl
import PikoTestKit
import Testing

@testable import PikoWorker

@Suite struct RouteMachineTests {
    private static let start = Instant(nanoseconds: 1_000_000_000_000)

    private static func facts(_ change: (inout RouteFacts) -> Void = { _ in }) -> RouteFacts {
        var facts = RouteFacts()
        facts.now = start
        facts.worker = 1
        facts.workerCount = 2
        facts.reconnectWait = .seconds(2)
        facts.canMove = true
        facts.isUnplaced = true
        change(&facts)
        return facts
    }

    private static func entry(_ worker: UInt32, tunnels: UInt32 = 1, direct: UInt32 = 0, hasData: Bool = false) -> RouteEntry {
        RouteEntry(worker: worker, tunnels: tunnels, directTunnels: direct, hasData: hasData)
    }

    struct Row: Sendable, CustomTestStringConvertible {
        var name: String
        var relaying = RouteMachine.Relaying.none
        var hop = RouteMachine.Hop.none
        var events: [RouteEvent] = [.arrived]
        var facts: RouteFacts
        var wanted: RouteDecision
        var testDescription: String { name }
    }

    static let rows: [Row] = [
        Row(name: "an agent here", facts: facts { $0.tunnels = 1 }, wanted: .serveHere),
        Row(
            name: "an idle data connection here",
            facts: facts {
                $0.dataConnections = 1
                $0.hasIdleData = true
            }, wanted: .serveHere),
        Row(
            name: "the supervisor would not report the agent's return", events: [.arrived, .questionRefused],
            facts: facts {
                $0.lostAt = start
                $0.hasCurrentAnswer = false
            }, wanted: .waitForAgent(lostAt: start, until: start + RouteMachine.declinedTime)),
        Row(name: "nothing known", facts: facts(), wanted: .ask),
        Row(name: "nobody has it", facts: facts { $0.workers = [] }, wanted: .refuse(.noAgent)),
        Row(
            name: "the supervisor is asked too much", events: [.arrived, .questionRefused], facts: facts(), wanted: .refuse(.noAgent)),
        Row(name: "a sibling has it", facts: facts { $0.workers = [entry(2)] }, wanted: .move(to: 2)),
        Row(
            name: "a sibling has it, and the client stays",
            facts: facts {
                $0.workers = [entry(2)]
                $0.canMove = false
            }, wanted: .relay(to: 2)),
        Row(
            name: "a sibling's agent opens data connections",
            facts: facts {
                $0.workers = [entry(2, direct: 1)]
                $0.isDirect = true
            }, wanted: .relay(to: 2)),
        Row(
            name: "the same, for a byte stream",
            facts: facts {
                $0.workers = [entry(2, direct: 1)]
                $0.isDirect = true
                $0.becomesStream = true
            }, wanted: .move(to: 2)),
        Row(
            name: "only data connections of an agent that left",
            facts: facts {
                $0.workers = [entry(2, tunnels: 0, hasData: true)]
                $0.lostAt = start
            }, wanted: .waitForAgent(lostAt: start, until: start + .seconds(2))),
        Row(
            name: "a session on its way between workers",
            facts: facts {
                $0.workers = []
                $0.hasEndingWorkers = true
                $0.reconnectWait = .zero
            }, wanted: .waitForAgent(lostAt: start, until: start + RouteMachine.moveTime)),
        Row(
            name: "another node has it",
            facts: facts {
                $0.workers = []
                $0.hasNodes = true
            }, wanted: .sendToNode),
        Row(
            name: "another node has it, and another node sent the request", hop: .proven,
            facts: facts {
                $0.workers = []
                $0.hasNodes = true
            }, wanted: .refuse(.backToNode)),
        Row(
            name: "no node is left", events: [.arrived, .nodesExhausted],
            facts: facts {
                $0.workers = []
                $0.hasNodes = true
            }, wanted: .refuse(.noAgent)),
        Row(
            name: "a node declined", events: [.arrived, .nodeDeclined, .nodesExhausted],
            facts: facts {
                $0.workers = []
                $0.hasNodes = true
            },
            wanted: .waitForAgent(lostAt: start, until: start + RouteMachine.declinedTime)),
        Row(
            name: "the agent broke, and a sibling has another", events: [.arrived, .broke],
            facts: facts {
                $0.tunnels = 1
                $0.isUnplaced = false
                $0.canMove = false
                $0.workers = [entry(1), entry(2)]
            }, wanted: .relay(to: 2)),
        Row(
            name: "the agent broke, and there is another here", events: [.arrived, .broke],
            facts: facts {
                $0.tunnels = 2
                $0.isUnplaced = false
                $0.workers = [entry(1, tunnels: 2)]
            }, wanted: .serveHere),
        Row(
            name: "the agent is full", events: [.arrived, .noStream(mayOpen: true)], facts: facts { $0.tunnels = 1 },
            wanted: .waitForStream),
        Row(
            name: "data connections stay busy",
            events: [.arrived, .noStream(mayOpen: true), .timeOver], facts: facts { $0.dataConnections = 1 }, wanted: .refuse(.timedOut)),
        Row(
            name: "data connections stay busy for another node", hop: .proven,
            events: [.arrived, .routesKnown, .noStream(mayOpen: true)], facts: facts { $0.dataConnections = 1 },
            wanted: .refuse(.backToNode)),
        Row(
            name: "data connections stay busy for another node, relayed", relaying: .once, hop: .proven,
            events: [.arrived, .noStream(mayOpen: true)], facts: facts { $0.dataConnections = 1 }, wanted: .refuse(.backToSibling)),
        Row(name: "foreign data connections, without a count", facts: facts { $0.needsTunnelCount = true }, wanted: .ask),
        Row(name: "the same, relayed", relaying: .once, facts: facts { $0.needsTunnelCount = true }, wanted: .ask),
        Row(
            name: "the same, and the answer was not kept", relaying: .once, events: [.arrived, .routesKnown],
            facts: facts { $0.needsTunnelCount = true }, wanted: .refuse(.backToSibling)),
        Row(
            name: "the same, beside a session",
            facts: facts {
                $0.needsTunnelCount = true
                $0.tunnels = 1
            }, wanted: .serveHere),
        Row(
            name: "a sibling has data connections of the only tunnel", hop: .proven,
            facts: facts {
                $0.workers = [entry(2, tunnels: 0, hasData: true)]
                $0.isDirect = true
            }, wanted: .relay(to: 2)),
        Row(
            name: "a sibling has data connections of one of several tunnels", hop: .proven,
            facts: facts {
                $0.workers = [entry(2, tunnels: 0, hasData: true)]
                $0.hasSeveralTunnels = true
            }, wanted: .refuse(.backToNode)),
        Row(
            name: "the agent stays full for another node", hop: .proven,
            events: [.arrived, .noStream(mayOpen: true), .timeOver], facts: facts { $0.tunnels = 1 }, wanted: .refuse(.timedOut)),
        Row(
            name: "the agent's session is about to end", events: [.arrived, .noStream(mayOpen: false)],
            facts: facts {
                $0.tunnels = 1
                $0.workers = [entry(1)]
            }, wanted: .waitForAgent(lostAt: start, until: start + RouteMachine.declinedTime)),
        Row(
            name: "the same, and it is back", events: [.arrived, .noStream(mayOpen: false), .agentMayBeBack],
            facts: facts {
                $0.tunnels = 1
                $0.workers = [entry(1)]
            }, wanted: .serveHere),
        Row(
            name: "the agent just left",
            facts: facts {
                $0.workers = []
                $0.lostAt = start
            }, wanted: .waitForAgent(lostAt: start, until: start + .seconds(2))),
        Row(
            name: "the same, and too many wait", events: [.arrived, .waitRefused],
            facts: facts {
                $0.workers = []
                $0.lostAt = start
            }, wanted: .refuse(.noAgent)),
        Row(
            name: "no answer of the supervisor in time", events: [.arrived, .timeOver], facts: facts(), wanted: .refuse(.timedOut)),
        Row(
            name: "several agents, and the next one is here",
            facts: facts {
                $0.tunnels = 1
                $0.target = .turn(.here)
                $0.workers = [entry(1), entry(2, tunnels: 5)]
            }, wanted: .serveHere),
        Row(
            name: "the next one is at a sibling",
            facts: facts {
                $0.tunnels = 1
                $0.target = .turn(.at(worker: 2, isDirect: false))
            }, wanted: .move(to: 2)),
        Row(
            name: "the same, and the client was served here before",
            facts: facts {
                $0.tunnels = 1
                $0.isUnplaced = false
                $0.target = .turn(.at(worker: 2, isDirect: false))
            }, wanted: .relay(to: 2)),
        Row(
            name: "the same, and the agent opens data connections", facts: facts { $0.target = .turn(.at(worker: 2, isDirect: true)) },
            wanted: .relay(to: 2)),
        Row(
            name: "an agent does not reach its service, and there is another", events: [.arrived, .unreached],
            facts: facts {
                $0.tunnels = 2
                $0.target = .turn(.here)
            }, wanted: .serveHere),
        Row(
            name: "none does", events: [.arrived, .unreached],
            facts: facts {
                $0.tunnels = 2
                $0.lostAt = start
            }, wanted: .refuse(.unreached)),
        Row(
            name: "none does, but another node has agents", events: [.arrived, .unreached],
            facts: facts {
                $0.tunnels = 1
                $0.hasNodes = true
            }, wanted: .sendToNode),
        Row(
            name: "nor do those", events: [.arrived, .unreached, .unreached, .nodesExhausted],
            facts: facts {
                $0.tunnels = 1
                $0.hasNodes = true
            }, wanted: .refuse(.unreached)),
        Row(
            name: "none does, and another node asks", hop: .proven, events: [.arrived, .unreached],
            facts: facts {
                $0.tunnels = 1
                $0.hasNodes = true
            }, wanted: .refuse(.unreached)),
        Row(
            name: "no service is healthy",
            facts: facts {
                $0.tunnels = 1
                $0.areUnhealthy = true
            }, wanted: .refuse(.unreached)),
        Row(name: "the client has logged in", facts: facts { $0.target = .login }, wanted: .followLogin),
        Row(
            name: "an agent here, but the client's listener may be elsewhere",
            facts: facts {
                $0.tunnels = 1
                $0.target = .listener(.unknown)
            }, wanted: .ask),
        Row(
            name: "the client's listener is at another node",
            facts: facts {
                $0.tunnels = 1
                $0.target = .listener(.otherNode)
            }, wanted: .sendToNode),
        Row(
            name: "it is at a sibling", facts: facts { $0.target = .listener(.agent(.at(worker: 2, isDirect: true))) },
            wanted: .relay(to: 2)),
        Row(
            name: "it is reconnecting, and the request has looked once", events: [.arrived, .timeOver],
            facts: facts {
                $0.tunnels = 1
                $0.target = .listener(.reconnecting(until: start + .seconds(2)))
            }, wanted: .waitForListener(until: start + RouteMachine.declinedTime)),
        Row(
            name: "it has left, and another node sent the request", hop: .proven, facts: facts { $0.target = .listener(.notHere) },
            wanted: .refuse(.backToNode)),
        Row(
            name: "no listener has a healthy service",
            facts: facts {
                $0.target = .listener(.nowhere)
                $0.areUnhealthy = true
            }, wanted: .refuse(.unreached)),
        Row(name: "no listener is left", facts: facts { $0.target = .listener(.nowhere) }, wanted: .refuse(.noAgent)),
        Row(
            name: "the last listener has just left",
            facts: facts {
                $0.target = .listener(.nowhere)
                $0.lostAt = start
            }, wanted: .waitForAgent(lostAt: start, until: start + .seconds(2))),
        Row(name: "relayed, and served here", relaying: .once, facts: facts { $0.tunnels = 1 }, wanted: .serveHere),
        Row(name: "relayed, without an agent", relaying: .once, facts: facts(), wanted: .refuse(.backToSibling)),
        Row(
            name: "relayed with a body, and the session moved on", relaying: .once,
            facts: facts {
                $0.hasBody = true
                $0.canMove = false
                $0.workers = [entry(2)]
            }, wanted: .relay(to: 2)),
        Row(
            name: "relayed twice with a body", relaying: .last,
            facts: facts {
                $0.hasBody = true
                $0.workers = [entry(2)]
            }, wanted: .refuse(.backToSibling)),
    ]

    @Test(arguments: rows) func decides(_ row: Row) {
        var random = SeededGenerator(seed: 1)
        var machine = RouteMachine(relaying: row.relaying, hop: row.hop)
        var decision = RouteDecision.stay
        for event in row.events { decision = machine.next(event, row.facts, using: &random) }
        #expect(decision == row.wanted)
    }

    /// Each decision is carried out by a world in which agents come and go and everything may fail.
    @Test func everyRequestEndsOnce() {
        for seed in 0..<3_000 {
            var random = SeededGenerator(seed: UInt64(seed))
            let relaying: RouteMachine.Relaying = [.none, .none, .once, .last].randomElement(using: &random)!
            let hop: RouteMachine.Hop = [.none, .none, .proven, .stale].randomElement(using: &random)!
            var world = World(hop: hop, random: random)
            var machine = RouteMachine(relaying: relaying, hop: hop)
            var decision = machine.next(.arrived, world.facts(), using: &random)
            while let event = world.carryOut(decision) {
                decision = machine.next(event, world.facts(), using: &random)
            }
            #expect(world.ends == 1 && world.steps < World.stepsMax, "seed \(seed): \(world.ends) ends after \(world.steps) steps")
            #expect(world.now - Self.start < .seconds(120), "seed \(seed)")
            // What comes late changes nothing.
            for event in [RouteEvent.routesKnown, .streamMayOpen, .agentMayBeBack, .nodeUnreachable] where world.isRefused {
                #expect(machine.next(event, world.facts(), using: &random) == .stay)
            }
        }
    }

    /// What a request meets.
    private struct World {
        static let stepsMax = 500

        let hop: RouteMachine.Hop
        var random: SeededGenerator
        var now = RouteMachineTests.start
        var ends = 0
        var steps = 0
        var isRefused = false
        private var nodesTried = 0
        private var agentsLeft: Int
        private var attempts = 0

        init(hop: RouteMachine.Hop, random: SeededGenerator) {
            self.hop = hop
            self.random = random
            agentsLeft = Int.random(in: 0...4, using: &self.random)
        }

        private mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }

        mutating func facts() -> RouteFacts {
            RouteMachineTests.facts {
                $0.now = now
                $0.tunnels = chance(40) ? Int.random(in: 1...3, using: &random) : 0
                $0.plainTunnels = $0.tunnels
                $0.hasIdleData = chance(20)
                $0.dataConnections = $0.hasIdleData || chance(20) ? 1 : 0
                if chance(70) { $0.workers = chance(50) ? [] : [RouteMachineTests.entry(2, tunnels: chance(80) ? 1 : 0, hasData: true)] }
                $0.hasEndingWorkers = chance(10)
                $0.hasNodes = chance(30)
                $0.needsTunnelCount = $0.workers == nil && chance(30)
                $0.hasSeveralTunnels = chance(30)
                $0.lostAt = chance(30) ? now : nil
                $0.hasBody = chance(50)
                $0.canMove = chance(50)
                $0.isUnplaced = $0.canMove && attempts == 0
                $0.isDirect = chance(50)
                if agentsLeft > 0 { $0.target = .turn(chance(50) ? .here : .at(worker: 2, isDirect: $0.isDirect)) }
                $0.areUnhealthy = agentsLeft == 0 && chance(5)
                $0.isInCluster = true
                $0.areSilent = chance(5)
            }
        }

        /// What comes of the decision; nil: the request is over.
        mutating func carryOut(_ decision: RouteDecision) -> RouteEvent? {
            steps += 1
            guard steps < Self.stepsMax else { return nil }
            switch decision {
            case .stay, .followLogin:
                Issue.record("an event that had to come was ignored")
                return nil
            case .serveHere:
                if chance(20) { return .noStream(mayOpen: chance(50)) }
                if agentsLeft > 0, chance(40) {
                    agentsLeft -= 1
                    return .unreached
                }
                return attempt(.broke)
            case .relay:
                agentsLeft = max(0, agentsLeft - 1)
                if chance(10) { return .siblingUnreachable }
                return attempt(chance(50) ? .siblingDeclined : .broke)
            case .sendToNode:
                #expect(hop == .none, "two hops")
                nodesTried += 1
                if nodesTried > 5 { return .nodesExhausted }
                if chance(30) { return .nodeUnreachable }
                return attempt(.nodeDeclined)
            case .ask:
                now = now + .milliseconds(1)
                return chance(5) ? .questionRefused : chance(5) ? .timeOver : .routesKnown
            case .waitForStream:
                now = now + .seconds(1)
                return chance(20) ? .timeOver : .streamMayOpen
            case .waitForAgent(_, let until), .waitForListener(let until):
                #expect(until > now && until < .never, "a wait without an end")
                if chance(10) { return .waitRefused }
                if chance(50) { return .agentMayBeBack }
                now = until
                return .timeOver
            case .move:
                ends += 1
                return nil
            case .refuse:
                isRefused = true
                ends += 1
                return nil
            }
        }

        /// The request is served, or something breaks before the answer, at most as often as it may be sent.
        private mutating func attempt(_ failure: RouteEvent) -> RouteEvent? {
            attempts += 1
            if attempts < 3, chance(70) { return failure }
            ends += 1
            return nil
        }
    }
}
