// Windows that grow on long paths: when they do, when they don't, and that what they took of the shared bound comes back.

import PikoBase
import PikoMemory
import Testing

@testable import PikoWire

@Suite struct YamuxWindowTests {
    private static let first = 262_144

    /// A session whose peer answers after `roundTrip`, and which has one stream.
    private static func harness(_ budget: ByteBudget, roundTrip: Duration) -> YamuxHarness {
        var limits = YamuxLimits()
        limits.growth = budget
        let harness = YamuxHarness(.server, limits: limits)
        harness.consumesAtOnce = true
        harness.open()
        harness.now = harness.now + roundTrip
        harness.feed(yamuxFrame(1, yamuxACK, 2, 0))
        _ = harness.takeOutput()
        return harness
    }

    /// Sends so many bytes within the time, and returns what the window updates gave.
    private static func send(_ bytes: Int, within time: Duration, to harness: YamuxHarness) -> Int {
        var granted = 0
        for _ in 0..<bytes / 16_384 {
            harness.now = harness.now + time / (bytes / 16_384)
            harness.feed(yamuxData(2, [UInt8](repeating: 1, count: 16_384)))
            let output = harness.takeOutput()
            for start in stride(from: 0, to: output.count, by: 12) where output[start + 1] == 1 {
                granted += output[start + 8..<start + 12].reduce(0) { $0 << 8 | Int($1) }
            }
        }
        return granted
    }

    @Test func doublesWhileThePeerUsesItUpWithinARoundTrip() {
        let budget = ByteBudget(bytes: 64 * Self.first)
        let harness = Self.harness(budget, roundTrip: .milliseconds(80))
        var window = Self.first
        while window < YamuxLimits.grownWindowBytesMax {
            #expect(Self.send(window, within: .milliseconds(90), to: harness) == 2 * window)
            window *= 2
        }
        #expect(Self.send(window, within: .milliseconds(90), to: harness) == window, "no further")
        #expect(budget.remaining == 65 * Self.first - YamuxLimits.grownWindowBytesMax)
        harness.session.reset(harness.names[2]!)
        harness.now = harness.now + .seconds(30)
        _ = harness.session.tick(now: harness.now)
        #expect(budget.remaining == 64 * Self.first)
    }

    @Test(arguments: [(1, true), (64, false)]) func grownWindowIsScarceWhenTheBudgetIsLow(_ windows: Int, _ isScarce: Bool) throws {
        let harness = Self.harness(ByteBudget(bytes: windows * Self.first), roundTrip: .milliseconds(80))
        let id = try #require(harness.names[2])
        let before = harness.session.holdsScarceWindow(id)
        _ = Self.send(Self.first, within: .milliseconds(90), to: harness)
        #expect([before, harness.session.holdsScarceWindow(id)] == [false, isScarce])
    }

    @Test(arguments: [["reset"], ["peer resets"], ["finish", "peer finishes"], ["peer finishes", "finish"]])
    func everyEndReturnsTheGrowthAtOnce(_ steps: [String]) throws {
        let budget = ByteBudget(bytes: Self.first)
        let harness = Self.harness(budget, roundTrip: .milliseconds(80))
        let id = try #require(harness.names[2])
        _ = Self.send(Self.first, within: .milliseconds(90), to: harness)
        for step in steps {
            #expect(budget.remaining == 0)
            switch step {
            case "reset": harness.session.reset(id)
            case "finish": harness.session.finish(id)
            default: harness.feed(yamuxFrame(1, step == "peer resets" ? yamuxRST : yamuxFIN, 2, 0))
            }
        }
        withExtendedLifetime(harness) { #expect(budget.remaining == Self.first) }
    }

    @Test func doublesDuringSlowStart() {
        let harness = Self.harness(ByteBudget(bytes: 64 * Self.first), roundTrip: .milliseconds(80))
        var granted: Int = 0
        for frames in [1, 2, 4, 8, 1] {
            granted += Self.send(frames * 16_384, within: .milliseconds(1), to: harness)
            harness.now = harness.now + .milliseconds(80)
        }
        #expect(granted == 2 * Self.first)
    }

    @Test(arguments: [
        (Duration.milliseconds(1), Duration.milliseconds(1), 64), (.milliseconds(80), .milliseconds(400), 64),
        (.milliseconds(80), .milliseconds(80), 0),
    ])
    func staysAsItIs(_ roundTrip: Duration, _ time: Duration, _ windows: Int) {
        let harness = Self.harness(ByteBudget(bytes: windows * Self.first), roundTrip: roundTrip)
        for _ in 0..<4 { #expect(Self.send(Self.first, within: time, to: harness) == Self.first) }
    }

    @Test func anotherProcessKnowsHowFarItHasGrown() throws {
        let budget = ByteBudget(bytes: 64 * Self.first)
        let harness = Self.harness(budget, roundTrip: .milliseconds(80))
        _ = Self.send(Self.first, within: .milliseconds(80), to: harness)
        // In the middle of a frame.
        harness.feed(Array(yamuxData(2, [UInt8](repeating: 1, count: 100_000))[..<50_000]))
        var writer = StateWriter()
        harness.session.write(into: &writer)
        let other = ByteBudget(bytes: 0)
        var limits = YamuxLimits()
        limits.growth = other
        do {
            var reader = StateReader()
            var session = try YamuxSession(reading: &reader, writer.bytes.span, role: .server, limits: limits)
            #expect(other.remaining == -Self.first)
            session.reset(harness.names[2]!)
        }
        #expect(other.remaining == 0)
    }
}
