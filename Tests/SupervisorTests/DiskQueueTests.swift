// Jobs that hang: which ones a queue gives up, and which ones count as a hung state folder.

import Dispatch
import PikoBase
import PikoReactor
import PikoTelemetry
import PikoTestKit
import Testing

@testable import PikoFeatureSeam
@testable import PikoSupervisor

private final class NoSink: LogSink {
    override func write(_ line: Span<UInt8>) -> Bool { true }
}

@Suite final class DiskQueueTests {
    private let loop: Loop
    private let state: StateFolder
    private let queue: DiskQueue
    /// Each signal lets one hung job go on.
    private let mount = DispatchSemaphore(value: 0)
    private var results: [String] = []

    init() throws {
        loop = try Loop(backend: .epoll)
        state = StateFolder(loop, log: Logger(settings: LogSettings(), clock: { 0 }, sink: NoSink()))
        state.path = { "/state" }
        state.disk.mayWait = false
        queue = DiskQueue(state.disk)
    }

    private func hangInRead(at path: String) {
        queue.read(from: path, { [mount] _ in mount.wait() }, then: { [unowned self] in results.append(path) })
    }

    private func pass(seconds: Int) {
        let end = loop.now + .seconds(seconds)
        #expect(loop.skip(upTo: .seconds(seconds + 2)) { loop.now >= end })
    }

    @Test func aReadOfAnUnusedPathIsAbandoned() {
        hangInRead(at: "/old")
        pass(seconds: 6)
        queue.abandonRead(unlessAt: ["/old", "/new"])
        #expect(!queue.isIdle && state.disk.problems.count == 1)
        queue.abandonRead(unlessAt: ["/new"])
        #expect(queue.isIdle && state.disk.problems.isEmpty)
        queue.run(at: "/new", { "/new" }, then: { [unowned self] in results.append($0) })
        mount.signal()
        #expect(loop.turn { queue.isIdle && state.disk.abandoned.isEmpty })
        #expect(results == ["/new"])
    }

    @Test func writesKeepTheirOrder() {
        queue.run(at: "/old", { [mount] in mount.wait() }, then: { [unowned self] in results.append("first") })
        queue.run(at: "/new", {}, then: { [unowned self] in results.append("second") })
        #expect(!queue.abandonRead())
        mount.signal()
        #expect(loop.turn { queue.isIdle })
        #expect(results == ["first", "second"])
    }

    @Test func abandonedThreadsHaveABound() {
        for _ in 0..<2 {
            for count in 0...Disk.abandonedMax {
                hangInRead(at: "/old")
                #expect(queue.abandonRead() == (count < Disk.abandonedMax))
            }
            for _ in 0...Disk.abandonedMax { mount.signal() }
            #expect(loop.turn { queue.isIdle && state.disk.abandoned.isEmpty })
        }
        #expect(results.count == 2)
    }

    @Test(arguments: [("/state", true), ("/state/records", true), ("/state/records.guarded", true), ("/state/leases", false)])
    func someHungPathsCountForTheWholeFolder(path: String, counts: Bool) {
        hangInRead(at: path)
        pass(seconds: 6)
        #expect((state.stall != nil) == counts)
        mount.signal()
        #expect(loop.turn { queue.isIdle } && state.stall == nil)
    }

    /// At a second for each sync, the records and their mark together take almost as long as a stall.
    @Test func aJobThatMovesOnIsNotStalled() {
        queue.run(from: "/state/records") { [mount] progress in
            mount.wait()
            progress.reach("/state/records.guarded")
            mount.wait()
        } then: { _ in
        }
        pass(seconds: 3)
        mount.signal()
        #expect(loop.turn { queue.path == "/state/records.guarded" })
        pass(seconds: 3)
        #expect(state.stall == nil)
        mount.signal()
        #expect(loop.turn { queue.isIdle })
    }
}
