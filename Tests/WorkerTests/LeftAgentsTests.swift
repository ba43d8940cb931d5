// The sessions that left a moment ago: known, and bounded.
import PikoBase
import Testing

@testable import PikoWorker

@Suite struct LeftAgentsTests {
    @Test func theOldestIsForgotten() {
        var left = LeftAgents()
        func agent(_ number: Int) -> [UInt8] { [UInt8(number >> 8), UInt8(number & 255)] }
        for number in 0..<LeftAgents.countMax {
            left.insert(agent(number), of: "e", at: Instant(nanoseconds: 0))
            left.insert(agent(number), of: "e", at: Instant(nanoseconds: 0))
        }
        #expect(left.contains(agent(0)) && left.contains(agent(LeftAgents.countMax - 1)) && !left.contains(agent(LeftAgents.countMax)))
        for number in LeftAgents.countMax..<LeftAgents.countMax * 5 / 2 { left.insert(agent(number), of: "e", at: Instant(nanoseconds: 0)) }
        for number in 0..<LeftAgents.countMax * 5 / 2 {
            #expect(left.contains(agent(number)) == (number >= LeftAgents.countMax * 3 / 2))
        }
    }

    @Test func newWorkersHearOfThoseThatLeftAMomentAgo() {
        var left = LeftAgents()
        left.insert([1], of: "a", at: Instant(nanoseconds: 0))
        left.insert([2], of: "b", at: Instant(nanoseconds: 3_000_000_000))
        #expect(left.recent(Instant(nanoseconds: 4_000_000_000)).map(\.endpoint) == ["a", "b"])
        #expect(left.recent(Instant(nanoseconds: 6_000_000_000)).map(\.endpoint) == ["b"])
        #expect(left.recent(Instant(nanoseconds: 60_000_000_000)).isEmpty)
    }
}
