// How an agent's buffers follow its memory.

import Testing

@testable import PikoTunnels

@Suite struct MemoryPlanTests {
    /// MiB of memory, open sockets, and KiB of the next one's buffer.
    static let buffers: [(Int, Int, UInt32?)] = [
        (64, 10, 128), (64, 1_000, 8), (512, 10, nil), (512, 32, 1_024), (512, 10_000, 128), (16_384, 500, nil), (16_384, 2_048, 512),
    ]

    @Test(arguments: buffers)
    func receiveBuffers(mebibytes: Int, sockets: Int, kibibytes: UInt32?) {
        #expect(MemoryPlan(bytes: mebibytes << 20).unreadBytesMax(besideSockets: sockets) == kibibytes.map { $0 << 10 })
    }

    @Test func theLibraryLeavesBuffersToTheKernel() { #expect(MemoryPlan().unreadBytesMax(besideSockets: 1_000_000) == nil) }
}
