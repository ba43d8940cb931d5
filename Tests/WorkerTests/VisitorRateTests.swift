// The table of `max_visitor_rate`.

import PikoMemory
import Testing

@Suite struct VisitorRateTests {
    private static let second: UInt64 = 1_000_000_000

    private func table() throws -> VisitorRateTable {
        try #require(VisitorRateTable(SharedRegion(privateBytes: VisitorRateTable.byteCount)))
    }

    @Test func aBurstPassesAndThenTheRate() throws {
        let table = try table()
        func draw(at seconds: UInt64) -> UInt64? { table.draw(77, perMinute: 2, now: seconds * Self.second) }
        #expect([100, 100, 100, 129, 130, 130, 500, 500, 500].map(draw) == [nil, nil, 30, 1, nil, 30, nil, nil, 30])
    }

    @Test func aMillionStrangersAllPassAndFreeNoDebtor() throws {
        let table = try table()
        let now = 100 * Self.second
        for _ in 0..<6 { _ = table.draw(77, perMinute: 6, now: now) }
        var refused = 0
        for visitor in UInt64(1)...1_000_000 where table.draw(visitor &* 0x9e37_79b9_7f4a_7c15, perMinute: 6, now: now + visitor) != nil {
            refused += 1
        }
        #expect(refused == 0 && VisitorRateTable.byteCount <= 8 << 20)
        #expect(table.draw(77, perMinute: 6, now: now + Self.second) != nil)
    }
}
