// Busy quotas on a virtual clock: how often workers write shared memory, and that the limits still hold.

import PikoBase
import Synchronization
import Testing

@testable import PikoMemory

/// Four workers that settle when they have asked to.
private final class Workers {
    let region = QuotaRegion(formatting: SharedRegion(privateBytes: QuotaRegion.byteCount(slots: 256, slabs: 4)), slots: 256, slabs: 4)
    private var accounts: [QuotaAccount] = []
    private var due: [Int: UInt64] = [:]
    private(set) var now: UInt64 = 1_000_000_000

    init() {
        accounts = (0..<4).map { region.account(slab: $0) }
        for slab in 0..<4 { accounts[slab].settleLater = { [unowned self] in due[slab] = now + $0.clampedNanoseconds } }
    }

    subscript(step: Int) -> QuotaAccount { accounts[step % 4] }

    func pass(microseconds: UInt64) {
        now += microseconds * 1_000
        for (slab, time) in due where time <= now {
            due[slab] = nil
            accounts[slab].settle()
        }
    }

    func draw(_ quota: Quota, at step: Int) -> QuotaHold? { try? self[step].draw([quota], now: now) }

    /// Requests that end at once. Returns how many were served.
    func serve(_ count: Int, _ quota: Quota, every microseconds: UInt64) -> Int {
        (0..<count).count { step in
            pass(microseconds: microseconds)
            guard var hold = draw(quota, at: step) else { return false }
            self[step].giveBack(&hold)
            return true
        }
    }

    func shared(_ quota: Quota) -> [UInt64] {
        guard let slot = region.find(quota.subject.key) else { return [] }
        return [region.openStreams(slot), region.arrival(slot) { $0.load(ordering: .relaxed) }]
    }
}

struct QuotaReserveTests {
    private let workers = Workers()

    private func quota(_ number: UInt64 = 1, streams: UInt32? = nil, rate: UInt32? = nil) -> Quota {
        Quota(subject: QuotaSubject(hash: 1 << 32 | number), limits: QuotaLimits(streams: streams, requestRate: rate))
    }

    @Test(arguments: [false, true]) func fewRequestsWriteSharedMemory(areRelayed: Bool) throws {
        let (requests, bytes) = (quota(streams: 1_000, rate: 200_000), quota(2))
        var writes = 0
        for step in 0..<5_000 {
            workers.pass(microseconds: 10)
            let before = [requests, bytes].map(workers.shared)
            var hold = try #require(workers.draw(requests, at: step))
            #expect(workers[step].charge(4_096, perSecond: 1 << 30, to: bytes.subject, now: workers.now) == 0)
            let during = [requests, bytes].map(workers.shared)
            workers[step].giveBack(&hold, withRate: areRelayed)
            if before != during || before != [requests, bytes].map(workers.shared) { writes += 1 }
        }
        #expect(writes < 500)
    }

    @Test(arguments: [1, 100, 256, 300, 2_000]) func neverMoreStreamsThanTheLimit(limit: Int) {
        let quota = quota(streams: UInt32(limit))
        #expect(workers.serve(200, quota, every: 1) == 200)
        let early = (0..<2 * limit).count { _ in workers.draw(quota, at: 0) != nil }
        #expect(early == (limit <= 256 ? limit : limit - 3))
        workers.pass(microseconds: 10_000)
        #expect(early + (0..<limit).count { workers.draw(quota, at: $0) != nil } == limit)
    }

    @Test func aLowerLimitCannotUseTheReserve() {
        for _ in 0..<5 { _ = workers.draw(quota(streams: 1_000), at: 0) }
        #expect(workers.serve(200, quota(streams: 1_000), every: 1) == 200)
        #expect(workers.serve(8, quota(streams: 5), every: 1) == 0)
    }

    @Test(arguments: [2, 20, 300, 20_000] as [UInt32]) func streamsOfDifferentLimitsDoNotPileUp(other: UInt32) throws {
        for _ in 0..<200 {
            let holds = try [other, 10_000].map { try #require(workers.draw(quota(streams: $0), at: 0)) }
            for var hold in holds { workers[0].giveBack(&hold) }
        }
        #expect(workers.region.openStreams(of: quota().subject) == 1)
    }

    @Test func everySubjectGetsItsReserveBack() {
        let quotas = (1...150).map { quota($0, streams: 1_000, rate: 1_000) }
        let start = workers.now
        for quota in quotas { #expect(workers.serve(44, quota, every: 0) == 44) }
        workers.pass(microseconds: 10_000)
        #expect(quotas.allSatisfy { workers.shared($0) == [0, start + 44_000_000] })
    }

    @Test(arguments: [10, 500, 5_000]) func aFloodGetsItsBurstAndItsRate(rate: Int) {
        let served = workers.serve(20_000, quota(rate: UInt32(rate)), every: 50)
        #expect((2 * rate - 1...2 * rate).contains(served))
    }

    @Test func aClientAtItsRateKeepsItsBurst() {
        let quota = quota(rate: 5_000)
        #expect(workers.serve(10_000, quota, every: 200) == 10_000)
        #expect((4_960...5_040).contains(workers.serve(6_000, quota, every: 0)))
    }

    @Test func everyByteIsCharged() {
        let subject = quota().subject
        for step in 0..<3_000 { _ = workers[step].charge(1_000, perSecond: 1_000_000, to: subject, now: workers.now) }
        workers.pass(microseconds: 10_000)
        #expect(workers[0].charge(0, perSecond: 1_000_000, to: subject, now: workers.now) == 1_990_000_000)
    }
}
