// When an original agent's session is held and reset.

import PikoBase
import Testing

@testable import PikoWorker

@Suite struct ResetScheduleTests {
    @Test func holdsAreShortAndBecomeRare() {
        let start = Instant(nanoseconds: 1)
        var schedule = ResetSchedule(now: start)
        let rows: [(milliseconds: Int, isIdle: Bool, step: ResetSchedule.Step)] = [
            (0, false, .hold), (499, false, .hold), (500, false, .serve), (2_499, false, .serve), (2_500, false, .hold),
            (3_000, false, .serve), (6_999, false, .serve), (7_000, false, .hold), (7_500, false, .serve), (7_550, true, .reset),
        ]
        for row in rows { #expect(schedule.next(isIdle: row.isIdle, now: start + .milliseconds(row.milliseconds)) == row.step, "\(row)") }
    }
}
