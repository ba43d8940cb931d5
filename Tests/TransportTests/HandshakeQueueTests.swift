// The order of handshakes.

import Testing

@testable import PikoTransport

@Suite struct HandshakeQueueTests {
    private func drain(_ queue: inout HandshakeQueue<Int>) -> [Int] {
        var order: [Int] = []
        while let next = queue.take() { order.append(next) }
        return order
    }

    @Test func begunOnesGoFirstButStarveNobody() {
        var queue = HandshakeQueue<Int>()
        for number in [100, 101] { queue.append(number, hasBegun: false) }
        for number in 0..<10 { queue.append(number, hasBegun: true) }
        let order = drain(&queue)
        #expect(order == [0, 1, 2, 3, 4, 5, 6, 7, 100, 8, 9, 101])
        #expect(queue.isEmpty)
    }

    @Test func longQueueServesTheNewestFirst() {
        var queue = HandshakeQueue<Int>()
        for number in 0..<3_000 { queue.append(number, hasBegun: false) }
        queue.dropOldest { $0 < 1_500 }
        let order = drain(&queue)
        #expect(order == Array((2_524..<3_000).reversed()) + Array(1_500..<2_524))
    }
}
