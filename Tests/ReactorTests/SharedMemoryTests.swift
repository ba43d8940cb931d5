// Reading a table in shared memory finds every row, and allocates no page that nobody wrote.

import Glibc
import PikoReactor
import PikoTestKit
import Testing

@testable import PikoMemory

@Suite struct SharedMemoryTests {
    private func blocks(_ memory: SharedMemory) -> Int {
        var status = stat()
        return fstat(memory.descriptor, &status) == 0 ? Int(status.st_blocks) : -1
    }

    @Test(arguments: 1...40) func eachWrittenRowIsFoundOnce(seed: Int) throws {
        var random = SeededGenerator(seed: UInt64(seed))
        let (first, rowWords) = (Int.random(in: 0...2_000, using: &random), Int.random(in: 1...1_500, using: &random))
        let count = 60_000 / rowWords
        let memory = try SharedMemory(name: "test", size: 65_000 * 8)
        let other = try SharedMemory(adopting: OwnedDescriptor(dup(memory.descriptor)), size: memory.size)
        let words = (1..<seed).map { _ in Int.random(in: 0..<65_000, using: &random) }
        for word in words { other.base.storeBytes(of: 1, toByteOffset: word * 8, as: UInt64.self) }
        let found = Array(memory.region.touchedRows(from: first, rowWords: rowWords, count: count).joined())
        let table = first..<first + count * rowWords
        let written = words.filter(table.contains).map { ($0 - first) / rowWords }
        #expect(Set(written).isSubset(of: found))
        #expect(found == Set(found).intersection(0..<count).sorted())
    }

    @Test func emptyTablesStayWithoutPages() throws {
        let usage = try SharedMemory(name: "test", size: TrafficRegion.byteCount(slots: 8_192))
        let agents = try SharedMemory(name: "test", size: AgentRegion.byteCount(slabs: 2))
        let (traffic, region) = (
            TrafficRegion(formatting: usage.region, at: 0, slots: 8_192), AgentRegion(formatting: agents.region, slabs: 2)
        )
        let page = blocks(usage)
        #expect(traffic.read().isEmpty)
        region.clear(slab: 1, worker: 1)
        // Besides the header: the next page, into which a row reaches, and the row of all others.
        #expect(page > 0 && blocks(usage) <= 3 * page && blocks(agents) <= 2 * page)
    }
}
