// Which listeners a node refuses after rebalancing has sent them away.

import PikoBase
import Testing

@testable import PikoWorker

@Suite struct ShedListenersTests {
    private let start = Instant(nanoseconds: 0)

    @Test func onlyThatListenerIsRefusedAndOnlyOnce() {
        var shed = ShedListeners()
        _ = shed.insert(1, of: "web", now: start)
        let attempts: [(UInt32, String)] = [(2, "web"), (1, "acme/web"), (1, "web"), (1, "web")]
        let refusals = attempts.map { shed.remove($0.0, of: $0.1, now: start) }
        #expect(refusals == [false, false, true, false])
    }

    @Test func shedListenersAreBoundedAndExpire() {
        var shed = ShedListeners()
        let kept = (0...ShedListeners.countMax).count { shed.insert(UInt32($0), of: "web", now: start) }
        #expect(kept == ShedListeners.countMax)
        let later = start + ShedListeners.lifetime
        let hasRoom = shed.insert(1, of: "other", now: later)
        let isRefused = shed.remove(1, of: "other", now: later + ShedListeners.lifetime)
        #expect(hasRoom && !isRefused)
    }
}
