// When a request that a full service has turned away gets its next try.

import PikoBase
import PikoReactor
import PikoTransport
import Testing

@testable import PikoAgent

/// A connection that the service has promised to close.
private final class ClosingChannel: Channel {
    private(set) var isClosed = false

    override func close() {
        isClosed = true
        delegate = nil
    }

    func end() { delegate?.channelEnded(self) }
}

/// A request that is turned away at once.
private final class Waiter {
    private(set) var hasSlot: Bool?

    init(in queue: SlotQueue) {
        let round = queue.enter()
        queue.wait(self) { [self] in hasSlot = $0 }
        queue.leave(enteredIn: round, freesSlot: false)
    }
}

@Suite struct SlotQueueTests {
    private let pool: UpstreamPool
    private let queue: SlotQueue

    init() throws {
        let loop = try Loop(backend: .epoll)
        pool = UpstreamPool(loop, idleMax: 8, idleTimeout: .seconds(60))
        queue = SlotQueue(loop, pool: pool)
    }

    @Test func aServiceWithOnlyAnIdleConnectionIsFullAndNotDead() {
        defer { pool.close() }
        let round = queue.enter()
        #expect(!queue.hasOthers)
        #expect(pool.add(HTTPUpstream(Channel(), pool: pool)))
        #expect(queue.hasOthers)
        queue.leave(enteredIn: round, freesSlot: false)
        #expect(Waiter(in: queue).hasSlot == true)
    }

    @Test(arguments: [true, false]) func aRequestThatLeavesNoConnectionPassesItsSlotOn(wasAccepted: Bool) {
        let round = queue.enter()
        let waiter = Waiter(in: queue)
        #expect(waiter.hasSlot == nil)
        queue.leave(enteredIn: round, freesSlot: wasAccepted)
        #expect(waiter.hasSlot == wasAccepted)
    }

    @Test func aClosingConnectionKeepsItsSlotUntilItEnds() {
        let (round, channel) = (queue.enter(), ClosingChannel())
        let waiter = Waiter(in: queue)
        queue.awaitClose(of: channel)
        queue.leave(enteredIn: round, freesSlot: true)
        #expect(waiter.hasSlot == nil)
        channel.end()
        #expect(waiter.hasSlot == true)
    }

    @Test func aServiceThatNeverClosesCannotUseUpTheDescriptors() {
        for _ in 0..<2 {
            let channels = (0..<1_000).map { _ in ClosingChannel() }
            for channel in channels { queue.awaitClose(of: channel) }
            let open = channels.filter { !$0.isClosed }
            #expect((1...256).contains(open.count))
            for channel in open { channel.end() }
            #expect(channels.allSatisfy { $0.isClosed })
        }
    }
}
