// How many sessions connect at a time.

import PikoReactor
import PikoTestKit
import Testing

@testable import PikoTunnels

@Suite struct DialQueueTests {
    /// The times of answers in milliseconds, and the window after them.
    @Test(arguments: [([], 32), ([10, 20, 900], 35), ([2_000, 2_100, 3_900], 35), ([10, 10, 10, 1_500], 32)] as [([Int], Int)])
    func windowFollowsTheAnswers(times: [Int], size: Int) {
        var window = DialWindow()
        for time in times { window.answered(after: .milliseconds(time)) }
        #expect(window.size == size)
    }

    @Test func attemptsTakeTurnsAndShareAnUnreachableServer() throws {
        let loop = try Loop(backend: .epoll)
        let queue = DialQueue(loop)
        var (begun, failed) = (0, 0)
        let turns = (0..<100).map { _ in queue.enter { if $0 == nil { begun += 1 } else { failed += 1 } } }
        #expect(begun == 32)
        queue.cancel(turns[32])
        queue.cancel(turns[0])
        #expect(loop.turn { begun == 33 })
        queue.finish(turns[1], .failure(ConnectError(status: nil, description: "timeout")))
        #expect(loop.turn { failed == 66 })
        #expect(begun == 33)
    }
}
