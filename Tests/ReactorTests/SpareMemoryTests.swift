// Memory that a loop keeps between uses.
import PikoMemory
import PikoReactor
import PikoTestKit
import Testing

@Suite struct SpareMemoryTests {
    @Test func outputChunksGoBackAfterABurst() throws {
        let loop = try Loop(backend: .epoll)
        let (left, right) = try streamPair(loop)
        let reader = RecordingDelegate()
        right.delegate = reader
        right.resumeReading()
        let burst = [UInt8](repeating: 7, count: 2_000_000)
        left.write(burst.span)
        #expect(loop.counters.outputChunks > 64)
        #expect(loop.turn { reader.bytes.count == burst.count && loop.counters.outputChunks == 16 })
    }

    @Test func nestedUsersDoNotShareTheScratchBuffer() throws {
        let loop = try Loop(backend: .epoll)
        var counts: [Int] = []
        for _ in 0..<2 {
            loop.withScratch { outer in
                outer.append("outer")
                loop.withScratch { counts.append($0.count) }
                counts.append(outer.count)
            }
        }
        #expect(counts == [0, 5, 0, 5])
    }
}
