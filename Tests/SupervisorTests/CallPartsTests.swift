// How the supervisor joins the parts of a long API call, and what it does with parts that don't fit.

import PikoControl
import Testing

@testable import PikoSupervisor

@Suite struct CallPartsTests {
    private final class Worker {}

    private static let partBytes = APICall.bodyBytesMax
    private static let limit = call(bytes: 0).bodyLimit

    private static func call(bytes: Int, to path: String = "settings") -> APICall {
        var call = APICall(method: "POST", target: APICall.root + path)
        call.body = Array(repeating: 0, count: bytes)
        for start in stride(from: 0, to: bytes, by: partBytes) { call.body[start] = UInt8(start / partBytes + 1) }
        return call
    }

    private static func parts(of call: APICall) -> [APICall] {
        stride(from: 0, to: max(call.body.count, 1), by: partBytes).map { start in
            var part = call
            part.offset = start
            part.body = Array(call.body[start...].prefix(partBytes))
            part.hasMore = start + partBytes < call.body.count
            return part
        }
    }

    /// All outcomes but `waiting`. A call must get exactly one.
    private func answers(to parts: [APICall]) -> [CallParts<Worker>.Outcome] {
        var joiner = CallParts<Worker>()
        let worker = Worker()
        return parts.map { joiner.add($0, number: 1, from: worker) }.filter { $0 != .waiting }
    }

    @Test func aCallUpToTheLimitArrivesWhole() {
        for bytes in [0, 1, Self.partBytes, Self.partBytes + 1, 2 * Self.partBytes, Self.limit] {
            let call = Self.call(bytes: bytes)
            let isWhole = answers(to: Self.parts(of: call)) == [.whole(call)]
            #expect(isWhole, "\(bytes) bytes")
        }
    }

    @Test func aCallOverItsLimitIsRefusedOnce() {
        let calls = [Self.call(bytes: Self.limit + 1), Self.call(bytes: 2 * Self.limit), Self.call(bytes: Self.partBytes + 1, to: "rules")]
        for call in calls {
            let isRefused = answers(to: Self.parts(of: call)) == [.broken]
            #expect(isRefused, "\(call.body.count) bytes")
        }
    }

    @Test(arguments: [[3], [1, 2, 3], [0, 2, 3], [0, 1, 3], [0, 2, 1, 3], [0, 1, 1, 2, 3]])
    func aMissingOrRepeatedPartBreaksTheCall(order: [Int]) {
        let parts = Self.parts(of: Self.call(bytes: 4 * Self.partBytes))
        let isRefused = answers(to: order.map { parts[$0] }) == [.broken]
        #expect(isRefused)
    }

    @Test(arguments: [Int.min, -1, Int.max])
    func anImpossibleOffsetDoesNotTrap(offset: Int) {
        var part = Self.call(bytes: 1)
        part.offset = offset
        #expect(answers(to: [part]) == [.broken])
    }

    @Test func partsOfOtherWorkersAndCallsDoNotMix() {
        let call = Self.call(bytes: Self.partBytes + 1)
        let parts = Self.parts(of: call)
        var joiner = CallParts<Worker>()
        let one = Worker()
        let other = Worker()
        let outcomes = [
            joiner.add(parts[0], number: 1, from: one), joiner.add(parts[1], number: 1, from: other),
            joiner.add(parts[0], number: 2, from: other), joiner.add(parts[1], number: 1, from: one),
            joiner.add(parts[1], number: 3, from: other),
        ]
        let areSeparate = outcomes == [.waiting, .broken, .waiting, .whole(call), .broken]
        #expect(areSeparate)
    }
}
