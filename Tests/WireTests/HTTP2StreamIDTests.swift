// A connection to a service stops taking requests before its stream IDs run out.

import PikoBase
import PikoMemory
import Testing

@testable import PikoWire

@Suite struct HTTP2StreamIDTests {
    /// A request gets its ID only with its head, so several may be admitted before the first takes one.
    @Test(arguments: [1, 7, 100]) func everyAdmittedRequestGetsAValidID(together: Int) {
        let session = HTTP2Session(role: .client, limits: HTTP2Limits(), now: Instant(nanoseconds: 1))
        session.lastOpened = HTTP2Frame.numberMax - 1_000
        for _ in 0..<500 {
            let slots = (0..<together).compactMap { _ in session.open() }
            for slot in slots {
                session.sendFields(slot, isEnd: true) { _ in }
                session.release(slot, .cancel)
            }
        }
        #expect(session.phase == .closing)
        #expect((0...202).contains(HTTP2Frame.numberMax - session.lastOpened))
    }
}
