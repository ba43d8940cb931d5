// When a socket is read. Each byte in a socket pair stands for a datagram, and the pause is so long that only skipped time ends it.

import Foundation
import PikoReactor
import PikoTestKit
import Testing

@testable import PikoDatagrams

private final class WatchedSocket {
    let loop: Loop
    private let near: OwnedDescriptor
    private let far: OwnedDescriptor
    private(set) var reader: BatchReader?
    private var unread = 0

    static let pauseSeconds = 1_000

    init(_ backend: BackendChoice) throws {
        loop = try Loop(backend: backend)
        var pair = try Sockets.pair(.stream)
        near = pair.takeFirst()
        far = pair.takeSecond()
        reader = try BatchReader(loop, watching: near.raw, pause: UInt64(Self.pauseSeconds) * second) { [unowned self] in
            var bytes = [UInt8](repeating: 0, count: DatagramBatch.countMax)
            let count = max(0, recv(near.raw, &bytes, bytes.count, Int32(MSG_DONTWAIT)))
            unread -= count
            return count
        }
    }

    deinit { reader?.close() }

    func send(_ count: Int) { unread += write(far.raw, [UInt8](repeating: 0, count: count), count) }

    func isRead() -> Bool { loop.turn { unread == 0 } }

    func staysUnread() -> Bool { !loop.turn(within: .milliseconds(5)) { unread == 0 } }

    /// Sends batches until two are close enough to begin a pause, and then a tail of one datagram.
    func burst() throws {
        for _ in 0..<1_000 where reader?.isScheduled == false {
            send(DatagramBatch.countMax / 2 - 1)
            try #require(isRead())
        }
        send(1)
        try #require(staysUnread())
    }
}

@Suite struct BatchReaderTests {
    private static let backends: [BackendChoice] = [.auto, .epoll]

    @Test(arguments: backends, [(1, 125), (8, 1_000), (DatagramBatch.countMax, 0)])
    func slowTrafficAndFullBatchesNeverWait(backend: BackendChoice, traffic: (count: Int, microseconds: Int)) throws {
        let socket = try WatchedSocket(backend)
        for _ in 0..<20 {
            socket.loop.advanceTime(by: .microseconds(traffic.microseconds))
            socket.send(traffic.count)
            try #require(socket.isRead())
        }
    }

    @Test(arguments: backends) func readsTheTailOfABurstAndThenStopsWaiting(backend: BackendChoice) throws {
        let socket = try WatchedSocket(backend)
        try socket.burst()
        socket.loop.advanceTime(by: .seconds(WatchedSocket.pauseSeconds))
        #expect(socket.isRead())
        socket.send(1)
        #expect(socket.isRead())
    }

    @Test(arguments: backends) func readsEarlyOnlyNearTheEndOfAPause(backend: BackendChoice) throws {
        let socket = try WatchedSocket(backend)
        try socket.burst()
        socket.reader?.readEarly()
        #expect(socket.staysUnread())
        socket.loop.advanceTime(by: .seconds(WatchedSocket.pauseSeconds * 4 / 5))
        #expect(socket.staysUnread())
        socket.reader?.readEarly()
        #expect(socket.isRead())
    }
}
