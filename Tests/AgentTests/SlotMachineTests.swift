// Clients, a pool and a service with a listen queue, in simulated time.

import PikoBase
import Testing

@testable import PikoAgent

private func instant(_ milliseconds: Int) -> Instant { Instant(nanoseconds: UInt64(milliseconds) * 1_000_000) }

/// All times are milliseconds.
private struct Simulation {
    private struct Request {
        let started: Int
        var ticket: SlotMachine.Ticket?
    }

    static let step = 10

    var slots = Int.max
    var closesIdle = true
    /// Whether a port forwarder swaps neighbours in the listen queue.
    var reorders = false
    /// Each response takes one of these.
    var responseTimes = [10]
    private(set) var now = 0
    private(set) var dials = 0
    private var machine = SlotMachine()
    private var idleSince: [Int] = []
    private var queue: [Request] = []
    private var requestsByEnd: [Int: [Request]] = [:]
    private var accepted = 0
    private var open = 0
    private var random: UInt64 = 1

    /// Returns how long the requests took together.
    mutating func burst(of count: Int) -> Int {
        let started = now
        for _ in 0..<count { request() }
        while open > 0, now - started < 100_000 { advance() }
        return now - started
    }

    /// Each client sends its next request soon after its answer.
    mutating func serve(clients: Int, until end: Int) {
        while now < end {
            if open < clients { request() }
            advance()
        }
    }

    private mutating func request() {
        open += 1
        if idleSince.popLast() != nil { return start(Request(started: now)) }
        dials += 1
        queue.append(Request(started: now, ticket: machine.begin(now: instant(now))))
        if reorders, queue.count.isMultiple(of: 2) { queue.swapAt(queue.count - 1, queue.count - 2) }
    }

    private mutating func start(_ request: Request) {
        random = random &* 6_364_136_223_846_793_005 &+ 1
        requestsByEnd[now + responseTimes[Int(random >> 33) % responseTimes.count], default: []].append(request)
    }

    private mutating func advance() {
        while accepted < slots, !queue.isEmpty {
            accepted += 1
            start(queue.removeFirst())
        }
        now += Self.step
        for request in requestsByEnd.removeValue(forKey: now) ?? [] {
            open -= 1
            machine.noteAnswer(after: .milliseconds(now - request.started))
            if let ticket = request.ticket { machine.accept(ticket, now: instant(now)) }
            idleSince.append(now)
            check()
        }
        check()
    }

    private mutating func check() {
        while closesIdle, machine.mayClose, let since = idleSince.first {
            guard machine.decide(idleSince: instant(since), now: instant(now)) == .close else { return }
            idleSince.removeFirst()
            accepted -= 1
        }
    }
}

@Suite struct SlotMachineTests {
    @Test(arguments: [(1, 20), (5, 60), (98, 150), (150, 600)], [false, true])
    func everyBurstGetsThroughSoon(load: (slots: Int, requests: Int), reorders: Bool) {
        var simulation = Simulation()
        simulation.slots = load.slots
        simulation.reorders = reorders
        for _ in 0..<4 {
            let time = simulation.burst(of: load.requests)
            #expect(time <= load.requests / load.slots * Simulation.step + 200)
        }
    }

    @Test(
        arguments: [[50], [200], [2_000], [50, 500, 2_000], Array(stride(from: 50, through: 2_000, by: 50)), [25_000], [10, 10, 25_000]],
        [false, true])
    func slowResponsesAndLongPollsAtMostDoubleTheDials(responseTimes: [Int], inBursts: Bool) {
        func dials(closesIdle: Bool) -> Int {
            var simulation = Simulation()
            simulation.closesIdle = closesIdle
            simulation.responseTimes = responseTimes
            if inBursts {
                while simulation.now < 120_000 { _ = simulation.burst(of: 50) }
            } else {
                simulation.serve(clients: 50, until: 120_000)
            }
            return simulation.dials
        }
        #expect(dials(closesIdle: true) <= 2 * dials(closesIdle: false))
    }

    @Test func anOvertakenConnectionGetsOneSlotLater() {
        var machine = SlotMachine()
        _ = machine.begin(now: instant(0))
        let later = machine.begin(now: instant(0))
        machine.accept(later, now: instant(0))
        let decisions = [2_400, 2_500, 60_000].map { machine.decide(idleSince: instant(0), now: instant($0)) }
        #expect(decisions == [.keep, .close, .keep])
        #expect(!machine.mayClose)
    }

    /// The service has one slot, and takes every `stride`th of the waiting connections.
    @Test(arguments: 1...12)
    func noOrderOfAcceptingStrandsAConnection(stride: Int) {
        var machine = SlotMachine()
        var waiting = (0..<20).map { machine.begin(now: instant($0 * 20)) }
        var idleSince: Instant?
        var index = 0
        for step in 40..<1_000 where !waiting.isEmpty {
            let now = instant(step * 10)
            if let since = idleSince {
                if machine.mayClose, machine.decide(idleSince: since, now: now) == .close { idleSince = nil }
            } else {
                index = (index + stride) % waiting.count
                machine.accept(waiting.remove(at: index), now: now)
                idleSince = now
            }
        }
        #expect(waiting.isEmpty)
    }

    @Test func aDistantServiceGetsTimeForItsHandshake() {
        var machine = SlotMachine()
        _ = machine.begin(now: instant(0))
        let decisions = [500, 550].map { machine.decide(idleSince: instant(0), fastest: .milliseconds(300), now: instant($0)) }
        #expect(decisions == [.keep, .close])
    }

    @Test func closesAreRateLimited() {
        var machine = SlotMachine()
        for _ in 0..<10_000 { _ = machine.begin(now: instant(0)) }
        var closes = 0
        for second in 1...61 {
            while machine.decide(idleSince: instant(0), now: instant(second * 1_000)) == .close { closes += 1 }
        }
        #expect(closes == 5_000)
    }
}
