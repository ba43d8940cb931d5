// When failed clients show that a service is down.

import PikoBase
import Testing

@testable import PikoTunnels

@Suite struct ServiceStateTests {
    @Test(
        arguments: [
            ([0], false), ([0, 1, 2, 29], false), ([86_400, 86_401], false),
            ([0, 30], true), ([0, 20, 40], true), ([0, 86_400], true), ([0, 86_400, 86_401], true),
        ] as [([UInt64], Bool)])
    func failuresMustOutlastARestart(_ seconds: [UInt64], _ isDown: Bool) {
        var state = ServiceState.reachable
        for second in seconds { state = state.afterFailedClient(at: Instant(nanoseconds: second * 1_000_000_000)) }
        #expect(state != .reachable)
        #expect((state == .down) == isDown)
    }
}
