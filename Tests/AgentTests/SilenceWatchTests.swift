// A server that owes an answer: gone, or only at the end of a slow path.

import PikoBase
import PikoReactor
import PikoTestKit
import Testing

@testable import PikoTunnels

@Suite struct SilenceWatchTests {
    /// What the server has taken each time when that is looked at; nil: nothing is under way. How often it is, until the server counts as gone.
    @Test(arguments: [([nil], 1), ([5, 5], 2), ([5, 6, 7, 7], 4), ([5, 6, nil], 3)] as [([UInt64?], Int)])
    func transfersThatGetOnAreALife(_ taken: [UInt64?], looks: Int) throws {
        let harness = try Harness()
        var looked = 0
        var isGone = false
        let watch = SilenceWatch(
            harness.loop, every: .milliseconds(1),
            progress: {
                looked += 1
                return taken[min(looked, taken.count) - 1]
            }, gone: { isGone = true })
        watch.begin()
        #expect(harness.loop.turn { isGone })
        #expect(looked == max(looks, 2))
    }

    @Test func anAnswerEndsIt() throws {
        let harness = try Harness()
        var isGone = false
        let watch = SilenceWatch(harness.loop, every: .milliseconds(1), progress: { nil }, gone: { isGone = true })
        watch.begin()
        watch.end()
        var isLater = false
        let timer = CallbackTimer(harness.loop) { isLater = true }
        timer.schedule(after: .milliseconds(20))
        #expect(harness.loop.turn { isLater })
        #expect(!isGone)
    }
}
