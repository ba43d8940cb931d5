// The traffic of the last hour, and the endpoints without an agent: both in bounded memory.

import PikoBase
import PikoJSON
import PikoMemory
import PikoTelemetry
import Testing

@testable import PikoSupervisor

@Suite struct LoadHistoryTests {
    private func totals(requests: UInt64, errors: UInt64) -> NodeTotals {
        var totals = NodeTotals(CounterSnapshot(fixed: [], rows: []))
        totals.requests[1] = requests - errors
        totals.requests[4] = errors
        // Another node sent some of them and counts them, too.
        totals.fromNodes = 2
        totals.errorsFromNodes = 1
        return totals
    }

    @Test func keepsAnHourOfDifferences() throws {
        var history = LoadHistory()
        var now = Instant(nanoseconds: 1_000_000_000)
        for minute in 0..<100 as Range<UInt64> {
            #expect(history.isDue(now))
            history.note(totals(requests: 10 + minute * 60, errors: 5 + minute), at: now, minute * 60_000_000_000)
            #expect(!history.isDue(now + .seconds(59)))
            now = now + .seconds(60)
        }
        let samples = try #require(history.report(node: "n")["samples"]?.array)
        #expect(samples.count == 60)
        #expect(samples.allSatisfy { $0["requests"]?.integer == 60 && $0["errors"]?.integer == 1 && $0["seconds"] == .number(60) })
        #expect(samples.last?["end"]?.string == Timestamp.text(unixNanoseconds: 99 * 60_000_000_000))
    }

    @Test func anEndpointThatComesAndGoesPushesNobodyOut() {
        var losses: LossList = LossList()
        _ = losses.add("shop", at: Instant(nanoseconds: 0), countMax: 3, time: .seconds(60))
        for time: UInt64 in 1...100 {
            #expect(losses.add("flapping", at: Instant(nanoseconds: time), countMax: 3, time: .seconds(60)).isEmpty)
            losses.remove("flapping")
        }
        #expect(losses.endpoints.keys.map(\.text) == ["shop"])
    }

    @Test func forgetsTheOldestLossFirst() {
        var losses = LossList()
        var forgotten: [String] = []
        var now = Instant(nanoseconds: 0)
        for number in 0..<5 {
            forgotten += losses.add("e\(number)", at: now, countMax: 3, time: .seconds(60))
            now = now + .seconds(1)
        }
        #expect(forgotten == ["e0", "e1"] && losses["e0"] == nil && losses["e4"] != nil)
        // One that came back and left again counts from its last loss.
        losses.remove("e2")
        #expect(losses["e2"] == nil)
        forgotten = losses.add("e2", at: now + .seconds(30), countMax: 3, time: .seconds(60))
        #expect(forgotten.isEmpty && losses["e2"] == now + .seconds(30))
        #expect(losses.add("late", at: now + .seconds(80), countMax: 3, time: .seconds(60)).sorted() == ["e3", "e4"])
        #expect(Set(losses.endpoints.keys.map(\.text)) == ["e2", "late"])
    }
}
