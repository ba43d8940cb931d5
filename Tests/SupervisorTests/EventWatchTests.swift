// Which events and messages follow from routes, traffic, problems and tokens.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFleet
import PikoHelperJobs
import PikoJSON
import PikoTelemetry
import Testing

@testable import PikoEvents
@testable import PikoSupervisor

/// A recorder with its own clock. All endpoints have the same facts.
private final class World: EndpointDirectory {
    var agents = AgentPresence.present
    var lock: OutageCause?
    var holders = ["a"]
    var ignores = false
    var now = UnixTime(seconds: 1_000_000)
    let conditions = ConditionTable()
    lazy var outages = OutageWatch(conditions, facts: self)
    lazy var services = ServiceWatch(conditions, facts: self)
    lazy var history = ProblemHistory(conditions, facts: self)
    lazy var tokens = TokenWatch(conditions, facts: self)
    lazy var removals = RemovalWatch(conditions, facts: self)
    lazy var outbox = Outbox(conditions)

    init() {
        outbox.isFlapping = outages.isFlapping
        outbox.isIgnored = isIgnored
    }

    func presence(of endpoint: String) -> AgentPresence { agents }
    func share(of endpoint: String) -> String { "acme/" }
    func lockout(of endpoint: String) -> OutageCause? { lock }
    func isWatchedByWebhook(_ endpoint: String) -> Bool { lock == nil && !ignores }
    func isIgnored(_ endpoint: String) -> Bool { ignores }
    func nodes(of endpoint: String) -> [String] { holders }

    func pass(_ seconds: Int, eachRound: () -> Void = {}) {
        for _ in 0..<seconds {
            outages.step(at: now, isRecorder: true)
            now = now + .seconds(1)
            guard now.seconds % 5 == 0 else { continue }
            eachRound()
            outages.review(at: now, isRecorder: true)
            removals.review(at: now)
            services.review(at: now)
            history.review(at: now, absentNodes: [])
            outbox.review(at: now) { _ in true }
        }
    }

    func set(_ presence: AgentPresence, for seconds: Int) {
        agents = presence
        outages.check("web")
        pass(seconds)
    }

    var events: [EventDocument] {
        let stored = EventLines(bytes: conditions.newEvents.flatMap { $0 })
        return stored.lines.compactMap(stored.event)
    }

    var messages: String {
        let types = outbox.waiting.compactMap { JSONValue(document: Array($0.value.text.utf8))?.text("type") }
        return types.map { $0.dropFirst("trouble.".count) }.joined(separator: " ")
    }

    var words: String { events.map { $0.kind.rawValue }.joined(separator: " ") }
}

/// Visitors come to node v, and the agent is at node a.
@Suite struct PathEventTests {
    private static let good = TrafficSample(requests: 10, milliseconds: 350)
    private static let bad = TrafficSample(requests: 10, failures: 3, cause: .nodeUnreachable)

    @Test(arguments: [(5, "", ""), (30, "failing recovered", ""), (120, "failing recovered", "started ended")])
    func aBadPath(seconds: Int, words: String, messages: String) {
        let world = World()
        world.pass(seconds) { world.services.add(Self.bad, of: "web", from: "v") }
        world.pass(60) { world.services.add(Self.good, of: "web", from: "v") }
        #expect(world.words == words)
        #expect(world.messages == messages)
        if let first = world.events.first { #expect(first.detail == "node v can't reach its agent at node a; 6 requests failed") }
    }

    @Test(arguments: [(9, "online"), (30, "online offline online")])
    func aFailoverIsNoBadPath(seconds: Int, words: String) {
        let world = World()
        world.set(.present, for: 13)
        world.set(.stranded(node: "a"), for: 0)
        world.pass(seconds) { world.services.add(Self.bad, of: "web", from: "v") }
        world.holders = ["b"]
        world.set(.present, for: 0)
        world.pass(5) { world.services.add(Self.bad, of: "web", from: "v") }
        world.pass(120) { world.services.add(Self.good, of: "web", from: "v") }
        #expect(world.words == words)
        #expect(world.messages.isEmpty)
    }

    @Test func aNodesAlertStandsForItsEndpoints() {
        let world = World()
        let problem = ProblemEntry(Problem(.nodeUnreachable, .critical, of: .node("a"), since: 0, "node v can't connect").json)
        world.pass(300) {
            world.history.note(problem, from: "v", at: world.now)
            for number in 0..<20 { world.services.add(Self.bad, of: "pump-\(number)", from: "v") }
        }
        #expect(world.conditions.openKeys(.failing).count == 20)
        let counts = world.outbox.waiting.compactMap { JSONValue(document: Array($0.value.text.utf8))?["data"]?.number("count") }
        #expect(counts == [1])
    }

    @Test func theNextRecorderGetsTheFailuresOnce() {
        let former = World()
        let next = World()
        for _ in 0..<2 {
            former.pass(5) { former.services.add(Self.bad, of: "web", from: "v") }
            for (name, sample) in former.services.handOver(at: former.now) {
                next.services.add(TrafficSample(json: sample.json(endpoint: name.text)), of: name.text, from: "former")
            }
            next.pass(5)
        }
        #expect(former.words.isEmpty)
        #expect(next.events.map(\.detail) == ["node v can't reach its agent at node a; 6 requests failed"])
    }

    /// The seconds at which node a is lost briefly. The question comes at second 100.
    @Test(arguments: [([80, 90], false), ([70, 80, 90], true), ([0, 50, 99], true), ([0, 10, 90], false), ([10, 20, 30], false)])
    func aFlappingPathIsAProblem(losses: [Int], isListed: Bool) {
        var watch = FlapWatch()
        for second in losses {
            let states: [Set<String>] = [["a", "gone"], ["a", "gone"], ["gone"]]
            for state in states { watch.note(unreachable: state, at: UnixTime(seconds: Int64(second))) }
        }
        #expect(watch.problems(reporter: "v", at: UnixTime(seconds: 100)).count == (isListed ? 1 : 0))
    }

    private static let returns: [(live: String, end: OutageCause?, seconds: Int, cause: String)] = [
        ("b", nil, 60, "node_unreachable"),
        ("a", nil, 20, "node_unreachable"),
        ("a", .broken, 20, "node_unreachable"),
        ("a", nil, 60, "no_agent"),
        ("a", .broken, 60, "link_closed"),
        ("a", .stopped, 5, "agent_stopped"),
    ]

    @Test(arguments: returns.indices) func aNodeReturnsWithoutTheAgent(index: Int) {
        let row = Self.returns[index]
        let world = World()
        let start = world.now
        world.set(.stranded(node: "a"), for: 100)
        world.set(.absent, for: 0)
        if let end = row.end { world.outages.note(AgentEnd(cause: end, time: world.now), of: "web") }
        world.pass(row.seconds) { world.outages.reviewLostNodes(live: ["v", row.live], isComplete: true, at: world.now) }
        #expect(world.events.last?.cause == row.cause)
        #expect(world.conditions[Condition.Key(.outage, "web")]?.since == start)
        #expect(world.messages == "started")
    }
}

@Suite struct EventWatchTests {
    private static let outages: [(seconds: Int, end: OutageCause, lock: OutageCause?, cause: String?, messages: Int)] = [
        (2, .stopped, nil, nil, 0),
        (55, .stopped, nil, "agent_stopped", 0),
        (70, .silent, nil, "link_silent", 2),
        (600, .expired, nil, "token_expired", 2),
        (600, .revoked, nil, "token_revoked", 0),
        (600, .disconnected, .suspended, "suspended", 0),
    ]

    @Test(arguments: outages.indices) func anOutage(index: Int) {
        let row = Self.outages[index]
        let world = World()
        world.set(.present, for: 10)
        world.lock = row.lock
        world.outages.note(AgentEnd(cause: row.end, time: world.now), of: "web")
        world.set(.absent, for: row.seconds)
        world.set(.present, for: 60)
        #expect(world.words == (row.cause == nil ? "online" : "online offline online"))
        #expect(world.events.last?.cause == row.cause ?? "")
        #expect(world.outbox.waiting.count == row.messages)
    }

    private static let traffic: [(sample: TrafficSample, seconds: Int, words: String, messages: Int)] = [
        (TrafficSample(requests: 10, milliseconds: 9_000), 120, "", 0),
        (TrafficSample(requests: 10, milliseconds: 40_000), 120, "slow recovered", 0),
        (TrafficSample(requests: 1_000, failures: 5, cause: .serviceTimeout), 120, "", 0),
        (TrafficSample(requests: 9, failures: 9, cause: .serviceUnreachable), 30, "failing recovered", 0),
        (TrafficSample(requests: 9, failures: 9, cause: .serviceUnreachable), 120, "failing recovered", 2),
        (TrafficSample(requests: 9, failures: 9, cause: .serviceError), 120, "failing recovered", 0),
        (TrafficSample(requests: 19, failures: 1, cause: .serviceTimeout), 120, "", 0),
        (TrafficSample(requests: 10, failures: 1, cause: .serviceTimeout), 120, "failing recovered", 0),
        (TrafficSample(requests: 9, failures: 9, cause: .noAgent), 120, "", 0),
    ]

    @Test(arguments: traffic.indices) func aServicesTrouble(index: Int) {
        let row = Self.traffic[index]
        let world = World()
        let usual = TrafficSample(requests: 10, milliseconds: 350)
        for (sample, seconds) in [(usual, 120), (row.sample, row.seconds), (usual, 120)] {
            world.pass(seconds) { world.services.add(sample, of: "web", from: "a") }
        }
        #expect(world.words == row.words)
        #expect(world.outbox.waiting.count == row.messages)
    }

    @Test func aServiceThatAlwaysTakesLongIsNotSlow() {
        let world = World()
        world.pass(300) { world.services.add(TrafficSample(requests: 2, milliseconds: 60_000), of: "web", from: "a") }
        #expect(world.words.isEmpty)
    }

    @Test(arguments: [("certificate", 50, 0), ("certificate", 90, 2), ("log_dropped", 90, 0), ("webhook", 300, 0)])
    func aProblemWhoseTextChangesIsOneProblem(kind: String, seconds: Int, messages: Int) {
        let world = World()
        var problem = ProblemEntry()
        problem.kind = kind
        world.pass(seconds) {
            problem.text = "it ends in \(world.now.seconds) s"
            world.history.note(problem, from: "a", at: world.now)
        }
        world.pass(60)
        #expect(world.words == "problem solved")
        #expect(world.outbox.waiting.count == messages)
    }

    /// In days: when the agent connects with which expiry, and the first day with a warning.
    private static let lives: [(tokens: [(day: Int64, end: Int64)], warning: Int64?)] = [
        ([(0, 365)], 335),
        ([(0, 8)], 6),
        ([(0, 365), (330, 365)], 335),
        ([(0, 8), (4, 12)], nil),
        ([(0, 8), (9, 17)], 15),
        ([(0, 12), (0, 8), (4, 12)], 10),
        ([(0, 365), (300, 665)], 635),
    ]

    @Test(arguments: lives.indices) func aTokensWarning(index: Int) {
        let row = Self.lives[index]
        let world = World()
        for (day, end) in row.tokens {
            let agent = JSONValue(fields: ["name": .string("berlin@192.0.2.1"), "expires": (world.now + .days(end)).json])
            world.tokens.apply([.reset, .open(tunnel: 1, endpoint: "web", facts: agent)], from: 1, at: world.now + .days(day))
        }
        let first = (Int64(0)..<700).first { day in !world.tokens.problems(at: world.now + .days(day), user: { _ in nil }).isEmpty }
        #expect(first == row.warning)
    }

    @Test func aMassOutageMakesFewMessages() {
        let world = World()
        world.agents = .absent
        for number in 0..<400 {
            world.outages.check("pump-\(number)")
            if number % 10 == 0 { world.pass(1) }
        }
        world.pass(120)
        let counts = world.outbox.waiting.compactMap { JSONValue(document: Array($0.value.text.utf8))?["data"]?.number("count") }
        #expect(counts.count <= 3)
        #expect(counts.reduce(0, +) == 400)
    }

    @Test func theQueueOfMessagesIsBounded() {
        let world = World()
        for _ in 0..<52 {
            world.set(.absent, for: 70)
            world.set(.present, for: 70)
        }
        #expect(world.outbox.waiting.count == Outbox.waitingMax)
        world.now = world.now + .days(2)
        world.pass(10)
        #expect(world.outbox.dropped == 100)
        #expect(world.outbox.waiting.count == 1)
    }

    /// Nodes a and b have agents, and nobody visits.
    private static let reports: [(nodes: [String], seconds: Int, during: String, messages: String)] = [
        (["a"], 120, "", ""),
        (["a", "b"], 5, "", ""),
        (["a", "b"], 30, "failing", ""),
        (["a", "b"], 2_000, "failing", "started ended"),
    ]

    @Test(arguments: reports.indices) func agentsReportADeadService(index: Int) {
        let row = Self.reports[index]
        let world = World()
        world.holders = ["a", "b"]
        world.pass(row.seconds) {
            for node in row.nodes { world.services.noteDown("web", cause: .serviceUnhealthy, from: node, at: world.now) }
        }
        // A moved session repeats its report within this time.
        world.pass(25)
        #expect(world.words == row.during)
        world.pass(15)
        #expect(world.words == (row.during.isEmpty ? "" : "failing recovered"))
        #expect(world.messages == row.messages)
    }

    @Test func anAgentWithoutReportsDoesNotRecoverByThem() {
        let world = World()
        world.pass(20) { world.services.add(TrafficSample(requests: 5, failures: 5, cause: .serviceError), of: "web", from: "a") }
        world.pass(600)
        #expect(world.words == "failing")
    }

    /// Each step lasts its seconds. Then comes the last event's detail.
    private static let losses: [(steps: [(Vantage, AgentPresence, Int)], detail: String, messages: String)] = [
        ([(.whole, .stranded(node: "b"), 70)], "its last agent was on node b, which became unreachable", "started"),
        ([(.whole, .stranded(node: "b"), 5), (.blind, .stranded(node: "b"), 60), (.blind, .absent, 600)], "an agent has connected", ""),
        ([(.blind, .absent, 100), (.whole, .absent, 10), (.whole, .present, 70)], "an agent has connected", ""),
        ([(.blind, .absent, 100), (.whole, .absent, 70)], "no node has an agent of it", "started"),
        (
            [(.blind, .stranded(node: "b"), 50), (.alone(node: "a"), .absent, 20)],
            "unreachable from node a, which has lost all other nodes", "started"
        ),
    ]

    @Test(arguments: losses.indices) func nodesAreLost(index: Int) {
        let row = Self.losses[index]
        let world = World()
        world.set(.present, for: 5)
        for (vantage, presence, seconds) in row.steps {
            world.outages.change(to: vantage, at: world.now)
            world.set(presence, for: seconds)
        }
        #expect(world.events.last?.detail == row.detail)
        #expect(world.messages == row.messages)
    }

    /// The peers are lost at second 100. The last tunnel may end at 150, and the question comes at 200.
    private static let vantages: [(heard: Int, end: OutageCause?, isBlind: Bool)] = [
        (99, nil, true), (99, .silent, true), (99, .expired, true), (99, .stopped, false),
        (110, nil, false), (110, .broken, false), (110, .silent, true), (190, nil, true),
    ]

    @Test(arguments: vantages.indices) func onlyAnAgentsBytesProveTheNetwork(index: Int) {
        let row = Self.vantages[index]
        func second(_ count: Int) -> Instant { Instant(nanoseconds: 0) + .seconds(count) }
        var watch = VantageWatch()
        watch.notePeers(areLost: true, at: second(100))
        watch.noteHeard(at: second(row.heard))
        if let end = row.end { watch.noteEnd(end, tunnelsLeft: 0, at: second(150)) }
        #expect(watch.vantage(of: "a", at: second(200)) == (row.isBlind ? .blind : .alone(node: "a")))
        watch.notePeers(areLost: false, at: second(201))
        watch.noteEnd(.silent, tunnelsLeft: 0, at: second(202))
        #expect(watch.vantage(of: "a", at: second(203)) == .whole)
    }

    /// Seconds offline and online, in turn.
    private static let flaps: [(times: [Int], messages: String)] = [
        ([40, 100], ""),
        ([40, 65, 40, 65], ""),
        ([70, 10], "started ended"),
        ([30, 3, 30, 3, 30, 3, 30, 50], "started"),
        ([30, 3, 30, 3, 30, 3, 30, 70], "started ended"),
    ]

    @Test(arguments: flaps.indices) func offlineTimeAddsUp(index: Int) {
        let row = Self.flaps[index]
        let world = World()
        for (step, seconds) in row.times.enumerated() { world.set(step % 2 == 0 ? .absent : .present, for: seconds) }
        #expect(world.events.count == row.times.count)
        #expect(world.messages == row.messages)
    }

    @Test(arguments: [false, true]) func anIgnoredEndpointHasOnlyAHistory(wasDue: Bool) {
        let world = World()
        world.ignores = true
        world.set(.absent, for: 70)
        if wasDue { world.conditions.raise(Condition.Key(.outage, "web"), at: world.now) }
        world.pass(10)
        world.set(.present, for: 70)
        #expect(world.words == "offline online")
        #expect(world.messages.isEmpty)
    }

    /// `deviceLeft`: seconds before the outage began, or nil for a removed owner.
    private static let removals: [(after: Int, deviceLeft: Int?, words: String, messages: String)] = [
        (7_200, nil, "offline solved", "started ended"),
        (100, 0, "offline solved", "started ended"),
        (1, 0, "offline", ""),
        (100, 3_600, "offline", "started"),
    ]

    @Test(arguments: removals.indices) func aRemovalEndsItsAlarm(index: Int) {
        let row = Self.removals[index]
        let world = World()
        let start = world.now
        world.set(.absent, for: row.after)
        if let left = row.deviceLeft {
            world.removals.noteRemovedDevice(of: "web", lastServed: start - .seconds(left), at: world.now)
        } else {
            world.lock = .revoked
        }
        world.pass(120)
        #expect(world.words == row.words)
        #expect(world.messages == row.messages)
    }

    @Test(arguments: [1, 5_000]) func aChatGetsOnlyAShortText(length: Int) throws {
        var event = EventDocument()
        event.detail = String(repeating: "😀", count: length)
        let body = WebhookMessage.body(.started, events: [event], counts: [.offline: 1], domain: "piko.test", at: .zero)
        let json = try #require(JSONValue(document: Array(WebhookMessage.textBody(from: body).utf8)))
        let text = json.text("text")
        #expect(json.allMembers.count == 1 && text.utf16.count <= 2_000)
        #expect(text.hasPrefix("Piko: 1 offline (piko.test)\n```") && text.hasSuffix("\n```"))
    }

    @Test(arguments: [(600, 0), (700, 1)]) func aResumedAgentGetsTimeToReturn(seconds: Int, messages: Int) {
        let world = World()
        world.lock = .suspended
        world.set(.absent, for: 100)
        world.lock = nil
        world.pass(seconds)
        #expect(world.outbox.waiting.count == messages)
    }

    @Test func namesMentionNobody() {
        #expect(WebhookMessage.inert("<!channel> @all ```\n&") == "‹!channel› @\u{200B}all ''' &")
    }
}
