// Which events and messages follow from routes, traffic, problems and tokens.

import PikoBase
import PikoControl
import PikoDocuments
import PikoFleet
import PikoHelperJobs
import PikoJSON
import PikoTelemetry
import Testing

@testable import PikoSupervisor

/// A recorder with its own clock. All endpoints have the same facts.
private final class World: EndpointDirectory {
    var agents = AgentPresence.present
    var lock: OutageCause?
    var now = UnixTime(seconds: 1_000_000)
    let book = ConditionBook()
    lazy var outages = OutageWatch(book, facts: self)
    lazy var services = ServiceWatch(book, facts: self)
    lazy var history = ProblemHistory(book, facts: self)
    lazy var tokens = TokenWatch(book, facts: self)
    lazy var outbox = Outbox(book)

    func presence(of endpoint: String) -> AgentPresence { agents }
    func share(of endpoint: String) -> String { "acme/" }
    func lockout(of endpoint: String) -> OutageCause? { lock }
    func isWatchedByWebhook(_ endpoint: String) -> Bool { lock == nil }

    func pass(_ seconds: Int, eachRound: () -> Void = {}) {
        for _ in 0..<seconds {
            outages.step(at: now, isRecorder: true)
            now = now + .seconds(1)
            guard now.seconds % 5 == 0 else { continue }
            eachRound()
            outages.review(at: now, isRecorder: true)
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
        let stored = EventLines(bytes: book.newEvents.flatMap { $0 })
        return stored.lines.compactMap(stored.event)
    }

    var words: String { events.map { $0.kind.rawValue }.joined(separator: " ") }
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
        (TrafficSample(cause: .serviceUnhealthy), 120, "failing recovered", 2),
        (TrafficSample(requests: 9, failures: 9, cause: .noAgent), 120, "", 0),
    ]

    @Test(arguments: traffic.indices) func aServicesTrouble(index: Int) {
        let row = Self.traffic[index]
        let world = World()
        let usual = TrafficSample(requests: 10, milliseconds: 350)
        for (sample, seconds) in [(usual, 120), (row.sample, row.seconds), (usual, 120)] {
            world.pass(seconds) { world.services.add(sample, of: "web") }
        }
        #expect(world.words == row.words)
        #expect(world.outbox.waiting.count == row.messages)
    }

    @Test func aServiceThatAlwaysTakesLongIsNotSlow() {
        let world = World()
        world.pass(300) { world.services.add(TrafficSample(requests: 2, milliseconds: 60_000), of: "web") }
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
            world.set(.present, for: 10)
        }
        #expect(world.outbox.waiting.count == Outbox.waitingMax)
        world.now = world.now + .days(2)
        world.pass(10)
        #expect(world.outbox.dropped == 100)
        #expect(world.outbox.waiting.count == 1)
    }

    @Test(arguments: [(false, "online offline"), (true, "online")])
    func aLostNodesEndpointsAreOfflineUnlessThisNodeIsCutOff(isCutOff: Bool, words: String) {
        let world = World()
        world.set(.present, for: 5)
        world.outages.isCutOff = isCutOff
        world.set(.stranded(node: "b"), for: 60)
        world.set(.absent, for: 60)
        #expect(world.words == words)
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
