// Credit for transfers on a long path: the decisions as tables, and a session over a socket whose state the test sets.
import PikoBase
import PikoMemory
import PikoReactor
import PikoTestKit
import PikoWire
import Testing

@testable import PikoTransport

private func state(rtt: Int = 80, window: Int = 100_000, inFlight: Int = 100_000, unsent: Int = 0, peer: Int = 3_200_000) -> SendState {
    var state = SendState()
    state.roundTrip = .milliseconds(rtt)
    state.congestionWindow = window
    state.inFlight = inFlight
    state.unacknowledged = inFlight
    state.peerWindow = peer
    return state.adding(queued: unsent)
}

private let start = Instant(nanoseconds: 1)
private let full = state(unsent: 40_000)

private let grants: [(SendState?, Int)] = [
    (nil, .max),
    (state(rtt: 1, unsent: 500_000), .max),
    (state(), 32_768),
    (state(inFlight: 60_000), 72_768),
    (state(inFlight: 200_000), 32_768),
    (state(unsent: 30_000), 0),
    (state(window: 800_000, inFlight: 800_000), 100_000),
    (state(window: 8_000_000), 262_144),
    (state(window: 8_000_000, inFlight: 3_050_000), 50_000),
    (state(window: 8_000_000, inFlight: 3_100_000), 0),
    (state(rtt: 20, window: 8_000_000, inFlight: 3_100_000), 262_144),
    // The kernel probes a closed window only while it has something to send.
    (state(inFlight: 0, peer: 0), 32_768),
    (state(window: 0, inFlight: 0), 32_768),
]

/// A socket that reports a full queue, except for `grantsLeft` times.
private final class DistantSocket: Channel {
    let stream: PikoReactor.Stream
    var grantsLeft = 0

    init(_ stream: PikoReactor.Stream) { self.stream = stream }

    override var isWritable: Bool { stream.isWritable }
    override var sendState: SendState? {
        guard grantsLeft > 0 else { return full }
        grantsLeft -= 1
        return state()
    }

    override func write(_ bytes: Span<UInt8>) { stream.write(bytes) }
    override func resumeReading() {
        stream.delegate = delegate
        stream.resumeReading()
    }
}

private final class Readers: MuxSessionDelegate {
    var all: [RecordingDelegate] = []

    override func session(_ session: MuxSession, accepted channel: YamuxChannel) {
        all.append(RecordingDelegate())
        channel.delegate = all.last
        channel.resumeReading()
    }
}

@Suite struct SendCreditTests {
    private func spent() -> SendCredit {
        var credit = SendCredit()
        _ = credit.take(.max)
        return credit
    }

    @Test(arguments: grants) func grantsWhatWillBeSentSoon(_ state: SendState?, _ expected: Int) {
        var credit = spent()
        let wait = credit.renew(state, now: start)
        #expect(credit.take(.max) == expected)
        #expect((wait != nil) == (expected == 0))
    }

    @Test func smallMessagesCannotStarveTransfers() {
        var credit = spent()
        credit.noteSparse(10_000)
        #expect(credit.renew(full, now: start) == nil)
        #expect(credit.take(.max) == 10_000)
        #expect(credit.renew(full, now: start) != nil)
    }

    @Test func slowStartFindsItsNextWindowReady() {
        var (credit, starting) = (spent(), state())
        starting.isInSlowStart = true
        #expect(credit.renew(starting, now: start) == nil)
        #expect(credit.take(.max) >= 2 * starting.inFlight)
    }

    @Test(arguments: [full, state(inFlight: 64_000, peer: 64_000)]) func slowStartWithoutGrowthGetsNothingExtra(_ steady: SendState) {
        var (credit, steady) = (spent(), steady)
        steady.isInSlowStart = true
        #expect(credit.renew(steady, now: start) == nil)
        #expect(credit.renew(steady, now: start + .seconds(1)) != nil)
    }

    @Test(arguments: [1, 17, 600]) func idleTimeIsNoStall(_ seconds: Int) {
        var credit = spent()
        let first = credit.renew(full, now: start)
        #expect(credit.renew(state(), now: start) == nil)
        #expect(credit.renew(full, now: start + .seconds(seconds)) == first)
    }

    @Test func stalledConnectionIsPolledRarely() throws {
        var credit = spent()
        let waits = [0, 8, 600].compactMap { credit.renew(full, now: start + .seconds($0)) }
        #expect(waits[0] < .milliseconds(20))
        #expect(waits[1...] == [.milliseconds(500), .seconds(1)])
    }

    @Test func smallStreamOvertakesAndTransfersTakeTurns() throws {
        let loop = try Loop(backend: .epoll)
        let (left, right) = try streamPair(loop)
        let (socket, readers) = (DistantSocket(left), Readers())
        let server = MuxSession(loop, carrier: WebSocketChannel(loop, over: socket, role: .server), role: .server, delegate: Readers())
        let agent = MuxSession(loop, carrier: WebSocketChannel(loop, over: right, role: .client), role: .client, delegate: readers)
        defer { agent.close() }
        let bodies = [900_000, 900_001, 100].map { size in (0..<size).map { UInt8(($0 + size) % 251) } }
        for body in bodies {
            let channel = try #require(server.open())
            channel.write(body.span)
            channel.close()
        }
        try #require(loop.turn { readers.all.count == 3 && readers.all[2].hasEnded })
        #expect(server.bytesSent < 120_000)

        for _ in 0..<6 {
            socket.grantsLeft = 1
            #expect(loop.turn { socket.grantsLeft == 0 && agent.bytesReceived == server.bytesSent })
        }
        #expect(readers.all[..<2].allSatisfy { (100_000..<200_000).contains($0.bytes.count) })

        socket.grantsLeft = .max
        #expect(loop.turn { readers.all.allSatisfy(\.hasEnded) })
        #expect(readers.all.map(\.bytes) == bodies)
    }
}
