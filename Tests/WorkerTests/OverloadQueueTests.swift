// The decisions of a worker that is short of CPU.

import PikoBase
import PikoWire
import Testing

@testable import PikoWorker

@Suite struct OverloadQueueTests {
    private let ada = QueueClass.endpoint("ada")
    private let bob = QueueClass.endpoint("bob")

    private func at(_ milliseconds: Int) -> Instant { Instant(nanoseconds: 0) + .milliseconds(milliseconds) }

    private func queue(ada first: Range<Int>, bob second: Range<Int> = 0..<0) -> FairQueue<Int> {
        var queue = FairQueue<Int>()
        for number in first { queue.append(number, of: ada, at: at(number)) }
        for number in second { queue.append(number, of: bob, at: at(number)) }
        return queue
    }

    private func order(_ full: FairQueue<Int>, at time: Int, skipping skipped: QueueClass? = nil) -> [Int] {
        var queue = full
        var taken: [Int] = []
        while let entry = queue.take(at: at(time), skipping: { $0 == skipped }) { taken.append(entry.element) }
        return taken
    }

    @Test func classesTakeTurns() {
        let queue = queue(ada: 0..<4, bob: 10..<12)
        #expect(order(queue, at: 20) == [0, 10, 1, 11, 2, 3])
        #expect(order(queue, at: 20, skipping: ada) == [10, 11])
        #expect(queue.longest == ada)
    }

    @Test func aLongQueuePrefersTheNewestAndStarvesNobody() {
        #expect(order(queue(ada: 0..<10), at: 5_000) == [9, 8, 7, 6, 5, 4, 3, 0, 2, 1])
        #expect(order(queue(ada: 0..<2, bob: 4_990..<4_992), at: 5_000) == [1, 4_990, 0, 4_991])
    }

    @Test func aShortWaitKeepsTheOrderOfAnyNumber() {
        #expect(order(queue(ada: 0..<5_000), at: 0) == Array(0..<5_000))
    }

    @Test func anEmptiedClassGetsNoSecondTurn() {
        var queue = queue(ada: 0..<2, bob: 10..<12)
        let removed = queue.takeOldest { $0.element < 10 }.map(\.element)
        for number in 20..<22 { queue.append(number, of: ada, at: at(number)) }
        #expect(removed == [0, 1])
        #expect(order(queue, at: 30) == [20, 10, 21, 11])
    }

    @Test func onlyALastingShortageIsOverload() {
        func counted(_ times: [Int], isHarm: Bool = false) -> [Int] {
            var spell = Spell()
            return times.filter { spell.note(at: at($0), isHarm: isHarm) }
        }
        #expect(counted([0, 1_000, 2_000]) == [])
        #expect(counted([0, 4_000, 8_000]) == [])
        #expect(counted([0, 2_000, 3_000, 3_500, 4_000]) == [3_000, 4_000])
        #expect(counted([0, 500], isHarm: true) == [0])
    }

    @Test func oneFreezeIsNoLateness() {
        var lateness = Lateness()
        lateness.add(.seconds(60), at: at(0))
        #expect(lateness.lateUntil == at(0))
        for _ in 0..<8 { lateness.add(.milliseconds(200), at: at(0)) }
        #expect(lateness.lateUntil > at(0) && lateness.lateUntil < at(1_000))
        for _ in 0..<40 { lateness.add(.milliseconds(1), at: at(0)) }
        #expect(lateness.lateUntil == at(0))
    }

    @Test func newConnectionsGetIdleTurnsAndABoundedShareOfBusyOnes() {
        // What 64 equal turns admit. `sorts`: how many connections are sorted for each admitted one.
        let rows: [(requests: Int, bytes: Int, isSecure: Bool, sorts: Int, admitted: Int)] = [
            (0, 0, true, 16, 64),
            (0, 0, false, 0, 256),
            (1, 0, true, 0, 3),
            (16, 0, true, 0, 48),
            (16, 0, true, 16, 12),
            (1 << 20, 0, true, 0, 256),
            // Requests or bytes count, whichever earns more.
            (16, 16 * 8_192, true, 0, 48),
            (1, 64 * 4_096, true, 0, 64),
            (0, 4_096, true, 0, 64),
            (0, 128 * 4_096, true, 0, 128),
            (1, .max, true, 0, 256),
        ]
        for row in rows {
            var share = IntakeShare()
            var admitted = 0
            for _ in 0..<64 {
                share.beginTurn(requests: row.requests, bytes: row.bytes)
                while share.hasCredit {
                    share.admitted(withHandshake: row.isSecure)
                    admitted += 1
                    for _ in 0..<row.sorts { share.sorted() }
                }
            }
            #expect(admitted == row.admitted, "\(row)")
        }
    }

    @Test func aTurnBetweenRequestsIsNotIdle() {
        var share = IntakeShare()
        let granted = [0, 1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1].map { requests in
            share.beginTurn(requests: requests, bytes: 0)
            defer { if share.hasCredit { share.admitted(withHandshake: true) } }
            return share.hasCredit
        }
        #expect(granted == [true, true, false, false, false, false, false, false, false, false, false, true, true, true])
    }

    @Test func firstBytesNameTheirTarget() {
        let header = "PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"
        let line = "GET / HTTP/1.1\r\nHost: Ada.example:80\r\n"
        let rows: [(String, FirstBytes)] = [
            ("", .incomplete),
            ("PROXY TCP4 19", .incomplete),
            (header, .incomplete),
            (line, .incomplete),
            ("\u{16}\u{03}\u{01}", .incomplete),
            ("\u{00}\u{01}\r\n\r\n", .other),
            (header + line + "\r\n", .request(host: "ada.example", endpoint: nil, isFromNode: false)),
            (
                line + "x-piko-endpoint: web\r\nx-piko-tenant-id: acme\r\nx-piko-forward: true\r\n\r\n",
                .request(host: "ada.example", endpoint: "acme/web", isFromNode: true)
            ),
        ]
        for (text, expected) in rows {
            let bytes = Array(text.utf8)
            let found = FirstBytes(bytes.span, isAnnounced: true)
            #expect(found == expected, "\(text)")
        }
    }
}
