// The rules of merging, expiry and limits.

import Testing

@testable import PikoRecords

func key(_ name: String) -> RecordKey { RecordKey(RecordKind("test"), name) }

extension RecordMap {
    /// The map after these writes by one node.
    func after(_ changes: [RecordChange], by run: UInt64 = 1) throws -> RecordMap {
        var map = self
        for change in changes { try map.apply([change], as: RecordAuthor(node: "n\(run)", run: run)) }
        return map
    }

    func joined(_ other: RecordMap) -> RecordMap {
        var map = self
        map.insert(other.all)
        return map
    }
}

private let ada = key("ada")

@Suite struct RecordMapTests {
    static let concurrent: [([RecordChange], [RecordChange], [UInt8]?)] = [
        ([.set(ada, [1])], [.set(ada, [2])], [2]),
        ([.set(ada, [1]), .set(ada, [3])], [.set(ada, [2])], [3]),
        ([.set(ada, [1])], [.delete(ada)], nil),
        ([.restrict(ada, [1])], [.set(ada, [2]), .set(ada, [3])], [1]),
        ([.restrict(ada, nil)], [.set(ada, [2]), .set(ada, [3])], nil),
        ([.restrict(ada, [1])], [.restrict(ada, [2]), .set(ada, [3])], [1]),
        ([.restrict(ada, [1]), .set(ada, [3])], [.set(ada, [2])], [3]),
        ([.end(ada)], [.restrict(ada, [2]), .set(ada, [3])], nil),
    ]

    @Test(arguments: concurrent)
    func concurrentWrites(_ first: [RecordChange], _ second: [RecordChange], _ value: [UInt8]?) throws {
        let base = try RecordMap().after([.set(ada, [0])])
        let (left, right) = (try base.after(first, by: 1), try base.after(second, by: 2))
        #expect(left.joined(right).value(ada) == value)
        #expect(left.joined(right).digest == right.joined(left).joined(base).digest)
    }

    @Test func liftedRestrictionsDoNotReturnFromOldCopies() throws {
        var copies = [RecordMap()]
        for run in 1...40 { copies.append(try copies[run - 1].after([.restrict(ada, [1])], by: UInt64(run))) }
        let lifted = try copies[40].after([.set(ada, [2])])
        #expect(copies.reduce(lifted) { $0.joined($1) }.digest == lifted.digest)
        #expect(lifted.value(ada) == [2] && lifted[ada]?.restrictions.count == RecordLimits.restrictionsMax)
    }

    @Test(arguments: [true, false])
    func aPullMergesNoHalfOfABatch(_ isWiped: Bool) throws {
        var peer = try RecordMap().after([.set(ada, [1]), .set(key("bob"), [1])])
        peer.limits.bytesMax = 1_280
        var (own, pull, answers) = (RecordMap(), RecordPull(), 0)
        var step = RecordPull.Step.ask(.compare(own.bucketDigests))
        while case .ask(let request) = step {
            if answers == 2 { peer = isWiped ? RecordMap() : try peer.after([.set(ada, [2]), .set(key("bob"), [2])]) }
            var answer = RecordMessage.hashes(peer.hashes(differingFrom: own.bucketDigests), clock: 0)
            if case .fetch(let hashes) = request { answer = RecordPull.page(hashes, of: peer) }
            step = pull.next(after: answer, map: own)
            answers += 1
        }
        own.insert(pull.records)
        #expect(answers > 3 && own.digest == peer.digest)
    }

    @Test func namesDifferByTheirBytes() throws {
        #expect(try RecordMap().after([.set(key("\u{e9}"), []), .set(key("e\u{301}"), [])]).count == 2)
    }

    @Test func noClockRemovesAGuard() throws {
        let keys = ["deleted", "ended", "restricted", "set"].map(key)
        let old = try RecordMap().after(keys.map { .set($0, [], expires: 10) })
        var map = try old.after([.delete(keys[0]), .end(keys[1]), .restrict(keys[2], nil)])
        #expect(map.expire(now: 9) == [])
        #expect(map.expire(now: .max) == [keys[0], keys[3]])
        #expect(map.merge(old.all, now: 10).changed == [])
    }

    @Test func eachRecordExpiresAtItsOwnTime() throws {
        let ends: [UInt64] = [30, 10, 40, 20]
        var map = RecordMap()
        for start: UInt64 in [0, 50] {
            map = try map.after(ends.map { .set(key("\($0)"), [], expires: start + $0) })
            for time: UInt64 in 0..<50 {
                let expired = map.expire(now: start + time)
                let expected: [RecordKey] = ends.contains(time) ? [key("\(time)")] : []
                #expect(expired == expected)
            }
            #expect(map.isEmpty && map.digest == 0)
        }
    }

    static let refused: [[RecordChange]] = [
        [.set(ada, [])], [.set(key(String(repeating: "x", count: 1_025)), [])], [.set(RecordKey(RecordKind(""), "x"), [])],
        [.end(key("x"), note: Array(repeating: 0, count: 4_097))], [.set(key("x"), Array(repeating: 0, count: 1 << 20 + 1))],
        (0..<8).map { .set(key("\($0)"), Array(repeating: 0, count: 1 << 20)) },
    ]

    @Test(arguments: refused.indices)
    func aRefusedBatchChangesNothing(_ index: Int) throws {
        var map = try RecordMap().after([.end(ada)])
        let before = map.digest
        #expect(throws: RecordRefusal.self) { try map.apply([.set(key("new"), [])] + Self.refused[index], as: .init(node: "n", run: 1)) }
        #expect(map.digest == before)
    }

    @Test(arguments: [(4, 1 << 20), (100, 1_100)])
    func aFullMapHasRoomForTombstones(_ recordsMax: Int, _ bytesMax: Int) throws {
        var map = RecordMap()
        (map.limits.recordsMax, map.limits.bytesMax) = (recordsMax, bytesMax)
        map = try map.after((0..<4).map { .set(key("\($0)"), [0]) })
        #expect(throws: RecordRefusal.full) { try map.after([.set(ada, [])]) }
        #expect(try map.after([.set(key("0"), [1]), .end(ada), .restrict(key("1"), [1])])[ada]?.isEnded == true)
    }

    @Test func otherNodesCannotFillTheReserve() throws {
        var map = RecordMap()
        map.limits.bytesMax = 2_000
        #expect(map.merge(try RecordMap().after((0..<20).map { .set(key("\($0)"), []) }).all, now: 0).refused == 9)
        #expect(map.merge(try RecordMap().after([.end(ada)]).all, now: 0).refused == 0)
    }

    /// Otherwise every user who has ever left would count towards the limit.
    @Test func tombstonesFreeRoom() throws {
        var map = RecordMap()
        map.limits.recordsMax = 1
        #expect(try map.after([.set(ada, []), .end(ada), .set(key("bob"), [])]).count == 1)
    }
}
