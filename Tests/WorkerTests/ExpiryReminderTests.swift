// When an agent is asked to reconnect before its token expires.

import Testing

@testable import PikoWorker

@Suite struct ExpiryReminderTests {
    @Test func followsTheTimeThatIsLeft() {
        let rows: [(since: UInt64, now: UInt64, time: UInt64?)] = [
            (0, 0, 990), (980, 980, 990), (983, 983, 992), (987, 987, 994),
            (988, 988, nil), (990, 990, nil), (990, 995, nil), (0, 1_000, nil), (2_000, 0, nil),
        ]
        for row in rows { #expect(ExpiryReminder.time(expiry: 1_000, since: row.since, now: row.now) == row.time, "\(row)") }
    }

    @Test func aTunnelThatMovesAtAnyTimeIsReminded() throws {
        for now: UInt64 in 900..<999 {
            let time: UInt64 = try #require(ExpiryReminder.time(expiry: 1_000, since: 900, now: now))
            #expect(time > now && time >= 990 && time < 1_000)
        }
    }
}
