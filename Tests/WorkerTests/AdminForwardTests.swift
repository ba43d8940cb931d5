// The answers of other nodes share a limit.

import PikoMemory
import PikoReactor
import PikoWire
import Testing

@testable import PikoWorker

/// Another node's admin port, and what became of the request to it.
private final class OtherNode: Channel {
    var status: Int?

    override func abort() { delegate = nil }

    func answer(_ count: Int, of length: Int) {
        let bytes = Array("HTTP/1.1 200 OK\r\nContent-Length: \(length)\r\n\r\n".utf8) + [UInt8](repeating: 0x20, count: count)
        var buffer = ByteBuffer()
        buffer.append(bytes.span)
        var span = buffer.mutableSpan
        delegate?.channel(self, received: &span)
    }
}

@Suite struct AdminForwardTests {
    @Test func longAnswersShareALimit() throws {
        let loop = try Loop(backend: .epoll)
        var forwards: [AdminForward] = []
        func ask(_ count: Int, of length: Int) -> Int? {
            let node = OtherNode()
            forwards.append(AdminForward(loop, node, path: "/status/node", fields: []) { answer in node.status = answer?.status })
            node.answer(count, of: length)
            return node.status
        }
        func closeAll() {
            for forward in forwards { forward.close() }
            forwards = []
        }
        // The limit is filled, released by abort, filled, released by success, and filled again.
        for isWhole in [false, true, false] {
            var statuses: [Int?] = []
            for _ in 0..<4 { statuses.append(ask(16 << 20, of: isWhole ? 16 << 20 : 17 << 20)) }
            statuses.append(ask(1 << 20, of: 2 << 20))
            statuses.append(ask(1_000, of: 1_000))
            closeAll()
            let expected: [Int?] = Array(repeating: isWhole ? 200 : nil, count: 4) + [503, 200]
            #expect(statuses == expected)
        }
    }
}
