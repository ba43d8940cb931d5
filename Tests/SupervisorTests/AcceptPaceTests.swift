// When a port pauses for workers that are behind.

import PikoBase
import Testing

@testable import PikoSupervisor

@Suite struct AcceptPaceTests {
    private func pauses(every gap: Duration, backlogs: [Int]) -> Bool {
        var pace = AcceptPace()
        return (0..<200).contains { number in
            pace.mustPause(at: Instant(nanoseconds: 0) + gap * number) { AcceptPace.room(backlogs: backlogs) == 0 }
        }
    }

    @Test func onlyABusyPortPausesAndOnlyIfAllWorkersAreBehind() {
        #expect(pauses(every: .milliseconds(1), backlogs: [500, 500]))
        #expect(!pauses(every: .milliseconds(100), backlogs: [500, 500]))
        #expect(!pauses(every: .milliseconds(1), backlogs: [5_000, 0]))
        #expect(!pauses(every: .milliseconds(1), backlogs: []))
    }

    @Test func theKernelsQueueFollowsThePace() {
        var pace = AcceptPace()
        let ticks = [(0, 100), (400, 100), (500, 100), (1_000, 1), (1_500, 9_000)]
        let lengths = ticks.map { pace.queueLength(after: $0.1, at: Instant(nanoseconds: 0) + .milliseconds($0.0)) }
        #expect(lengths == [nil, nil, 300, 128, 4_096])
    }
}
