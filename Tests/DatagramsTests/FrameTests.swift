// Frames, and the window in which they are sent.

import Foundation
import PikoMemory
import PikoTestKit
import Testing

@testable import PikoDatagrams

@Suite struct FrameTests {
    @Test func keepsItsBytes() {
        var buffer = ByteBuffer()
        let payload: [UInt8] = [9]
        Frame.write(.datagram, 0x0102_0304_0506_0708, payload.span, into: &buffer)
        let bytes = [UInt8](copying: buffer.span)
        #expect(bytes == [2, 0, 0, 1, 1, 2, 3, 4, 5, 6, 7, 8, 9])
        #expect(Frame.Kind.allCases == [.open, .greeting, .datagram, .close, .acknowledge, .leave, .end])
    }

    @Test func readsTheCorpusAndItsMutations() throws {
        var random = SeededGenerator(seed: 1)
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("../Corpus/datagram_frame")
        for name in try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted() {
            let seed = [UInt8](try Data(contentsOf: folder.appendingPathComponent(name)))
            #expect(FrameFuzz.failure(of: seed) == nil, "\(name)")
            for _ in 0..<300 {
                var input = Array(seed.prefix(Int.random(in: 1...2 * seed.count, using: &random)))
                input[0] = UInt8.random(in: 0...30, using: &random)
                input[Int.random(in: input.indices, using: &random)] = UInt8.random(in: 0...255, using: &random)
                #expect(FrameFuzz.failure(of: input) == nil, "\(input)")
            }
        }
    }
}

@Suite struct SendWindowTests {
    /// Offers bytes each millisecond to a link with an endless buffer. Returns the rate and the longest queue of the last five seconds.
    private func simulate(offered: Int, link: Int, roundTrip: Int) -> (rate: Int, queue: Int) {
        var window = SendWindow(roundTrip: UInt64(roundTrip) * millisecond)
        var (sent, delivered, queue) = (0, [0], 0)
        for time in 1...15_000 {
            let now = UInt64(time) * millisecond
            if time > roundTrip, time % 20 == 0 { _ = window.acknowledge(UInt64(delivered[time - roundTrip]), at: now) }
            let count = min(offered, window.room(at: now))
            if count > 0 { window.noteSent(count, at: now) }
            sent += count
            delivered.append(min(sent, delivered[time - 1] + link))
            if time > 10_000 { queue = max(queue, (sent - delivered[time]) / link) }
        }
        return ((delivered[15_000] - delivered[10_000]) / 5_000, queue)
    }

    @Test(arguments: [(100, 1_000, 600), (12_000, 100_000, 100), (10_000, 1_250, 30), (50_000, 12_000, 100), (5_000, 250, 30)])
    func usesThePathAndKeepsItsQueueShort(offered: Int, link: Int, roundTrip: Int) {
        let (rate, queue) = simulate(offered: offered, link: link, roundTrip: roundTrip)
        #expect(rate * 10 >= min(offered, link) * 9 && queue <= 250, "\(rate) bytes a millisecond, \(queue) ms")
    }

    @Test func closesWhileThePeerIsSilentAndRefusesImpossibleTotals() {
        var window = SendWindow(roundTrip: 10 * millisecond)
        window.noteSent(20, at: second)
        #expect(window.room(at: second + 189 * millisecond) > 0 && window.room(at: second + 190 * millisecond) == 0)
        #expect([21, 20, 19].map { window.acknowledge($0, at: 2 * second) } == [false, true, false])
        #expect(window.room(at: 2 * second) > 0)
    }
}
